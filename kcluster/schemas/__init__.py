"""Schemas of Avro, JSON Schema and Protobuf: their canonical text, compatibility, and values.

The package does no I/O. The libraries of a format are imported with its first schema.

schema           what all formats have in common, and `parse`, which reads a schema of any format

Avro

JSON Schema

Protobuf
"""
