#!/bin/sh
# Puts Kafka Connect and Debezium's connector into build/. It needs Java 17 and Maven.
set -e
version=3.7.1.Final
mvn -q -B dependency:copy-dependencies -DoutputDirectory=build/jars
mvn -q -B dependency:copy -DoutputDirectory=build \
    -Dartifact=io.debezium:debezium-connector-postgres:$version:tar.gz:plugin
mkdir -p build/plugins
tar -xzf build/debezium-connector-postgres-$version-plugin.tar.gz -C build/plugins
