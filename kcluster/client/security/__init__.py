"""This package has the settings with which a client encrypts its connections and authenticates.

settings             ClientSecurity, the public class with these settings: begin here
connection_security  applies the settings to a connection: the TLS handshake and SASL
properties           reads the settings from the properties file of a Java client
jaas                 reads the value of `sasl.jaas.config`
key_stores           reads certificates and keys from Java's trust stores and key stores
pkcs12_trust         finds out whether Java would trust a certificate of a PKCS12 file
local_user           finds the settings for a user of a local cluster
"""
