"""This package parses and compares schemas of Avro, JSON Schema and Protobuf, and encodes values.

The package does no I/O, except that it runs protoc. The libraries of a format are imported with its
first schema.

schema           what all formats have in common, and `parse`, which reads a schema of any format
cache            keeps what was used last, up to a size

Avro
avro_schema         the class, and the canonical text
avro_types          reads the text into a graph of types
avro_compatibility  whether one schema can read the data of another
avro_values         values as bytes and as JSON
avro_logical_types  decimals, dates and times as text

JSON Schema
json_schema      the class
json_text        reads and writes JSON without changing numbers
json_patterns    regular expressions that match in linear time
json_nodes       checks a schema of any draft, and resolves its `$ref`
json_compatibility
                 whether one schema allows the values of another
json_validation  whether a value fits a schema

Protobuf
protobuf_schema         a `.proto` file with its imports
protobuf_values         values as bytes and as JSON
protobuf_compiler       runs protoc, which turns text into a descriptor
protoc                  the process in which protoc runs
protobuf_text           prints a descriptor as text
protobuf_compatibility  the changes that are refused
"""
