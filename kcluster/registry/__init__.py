"""A schema registry with the REST interface of Confluent's, and a client for any such registry.

Server

Client
"""
