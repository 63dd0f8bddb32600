# The functions that the rows of command_lines.toml can call.

# Runs the release that PYTHONPATH names. Early releases have no `python -m kcluster`.
kcluster() { "$PYTHON" -P -m kcluster.cli.main "$@"; }

# pairs COUNT: prints lines of the form KEY:VALUE.
pairs() { seq "$1" | awk '{ print "key-" $1 % 97 ":value-" $1 }'; }

# exported COUNT PARTITIONS: prints records as `consume -o jsonl` does, one partition after another.
exported() {
    seq 0 $(($1 - 1)) | awk -v count="$1" -v partitions="$2" -v seconds="$EARLIER_S" '{
        printf "{\"key\": \"key-%d\", \"value\": \"value-%d\", ", $1, $1
        printf "\"partition\": %d, ", $1 * partitions / count
        printf "\"timestamp\": %d000}\n", seconds + $1
    }'
}

# avro FIELD...: prints the schema of a record with these integer fields.
avro() {
    local fields
    fields=$(printf '{"name": "%s", "type": "int"},' "$@")
    echo "{\"type\": \"record\", \"name\": \"Order\", \"fields\": [${fields%,}]}"
}

# quoted TEXT: prints one line of text as a JSON string.
quoted() { echo "\"$1\"" | sed 's/"/\\"/g; s/^\\//; s/\\"$/"/'; }

# request METHOD PATH [BODY]: prints the HTTP status and the body of the registry's response.
request() {
    curl -q -sS --noproxy '*' -X "$1" -H 'Content-Type: application/json' ${3:+-d "$3"} \
        -o response -w '{"status": %{http_code}, "body": ' "${SCHEMA_REGISTRY_URL:?}$2"
    echo "$(cat response)}"
}

# register SUBJECT SCHEMA [MORE_FIELDS]
register() { request POST "/subjects/$1/versions" "{\"schema\": $(quoted "$2")${3:+, $3}}"; }
