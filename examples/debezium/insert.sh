#!/bin/sh
# Inserts the orders on standard input, which are lines of JSON. It first waits until Debezium
# streams, because earlier rows would come from its snapshot, and not as inserts.
set -e
is_streaming="select count(*) from pg_replication_slots join pg_stat_replication on pid = active_pid
    where slot_name = 'kcluster_shop' and state = 'streaming'"
attempts=0
until [ "$(psql -At kcluster_shop -c "$is_streaming")" = 1 ]; do
    attempts=$((attempts + 1))
    if [ $attempts -gt 180 ]; then
        echo "Debezium does not stream after 3 minutes; see the output of run.sh" >&2
        exit 1
    fi
    sleep 1
done
psql -q -v ON_ERROR_STOP=1 -v orders="[$(paste -s -d , -)]" kcluster_shop <<'END'
insert into orders select * from json_populate_recordset(null::orders, :'orders')
END
