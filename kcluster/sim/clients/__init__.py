"""The simulated clients send real Kafka frames, and record a history for the checks.

sim_client              connections, retries and a simple producer: begin here
consumer                reads one partition without a group
fetch_session_consumer  reads several partitions with fetch sessions
admin                   the requests of an administrator
application             runs a state machine of kcluster's own client
writer                  writes records with such a state machine
transactions            transactional ids; `transactional_producer` writes with one of them
group_members           members of a classic consumer group
consumer_groups, consumer_group_members, consumer_group_plan
                        a group of the consumer protocol, its members, and its random properties
share_groups            share groups and their administrator; `share_members` has the members
streams_groups          an application of Kafka Streams; `streams_members` has its members
"""
