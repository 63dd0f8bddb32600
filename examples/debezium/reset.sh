#!/bin/sh
# Creates the database kcluster_shop anew. Dropping it also drops its replication slot. The script
# marks the database with a comment, and drops no database without that mark.
set -e
mark='created by examples/debezium/reset.sh of kcluster'
foreign=$(psql -At postgres -c "select count(*) from pg_database where datname = 'kcluster_shop'
    and shobj_description(oid, 'pg_database') is distinct from '$mark'")
if [ "$foreign" != 0 ]; then
    echo "this script has not created the database kcluster_shop; if it may go: dropdb kcluster_shop" >&2
    exit 1
fi
psql -q postgres -c "select pg_terminate_backend(pid, 5000) from pg_stat_activity
    where datname = 'kcluster_shop'" > /dev/null
dropdb --if-exists kcluster_shop
createdb kcluster_shop "$mark"
psql -q kcluster_shop -c 'create table orders (id int primary key, amount int)'
