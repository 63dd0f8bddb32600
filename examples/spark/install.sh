#!/bin/sh
# Puts PySpark and its Kafka connector into build/. It needs Java 17, Maven and Python.
set -e
python3 -m venv build/venv
build/venv/bin/python -m pip install --quiet pyspark==4.3.0
for artifact in \
    org.apache.spark:spark-sql-kafka-0-10_2.13:4.3.0 \
    org.apache.spark:spark-token-provider-kafka-0-10_2.13:4.3.0 \
    org.apache.kafka:kafka-clients:4.3.1 \
    org.apache.commons:commons-pool2:2.12.1
do
    mvn -q -B dependency:copy -Dartifact=$artifact -DoutputDirectory=build/jars
done
