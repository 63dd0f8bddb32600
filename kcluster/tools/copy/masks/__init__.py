"""This package replaces personal data in records, for `--mask` of `kcluster copy` and `consume`.

masking          checks the rules against the topics, and applies them: begin here
rules            reads the rule file
records          decodes and encodes the key, the value and the headers of a record
fields           replaces the fields that rules name
field_search     finds the field of a rule in records of any shape
repeats          finds a masked value where a record repeats it without a rule
similar_names    finds the name that a rule was meant to have
schema_versions  reads the fields of schema versions, and finds those that were renamed
sampling         reads the records on which the plan tries the rules
pseudonyms       has the secret, and replaces a single value
"""
