"""This package reads and writes the text that users bring and get: records, and TOML files.

record_json      keys, values and headers of records as JSON fields
jsonl            parses records from JSON lines, for `produce`
record_file      a whole file of records, for `test-app` and kcluster.toml
record_checks    the usual mistakes in such a file, and in the input of `produce`
ambiguous_lines  the JSON lines that can be read as a whole record or as a value
record_template  records as text, in the format of `consume -f`
record_lines     splits the input of `produce`, and files of records, into lines
toml_keys        the keys of a TOML file, and their lines
"""
