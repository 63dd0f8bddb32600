"""A broker serves Kafka clients, replicates partitions, and coordinates groups and transactions.

Begin with `broker.py`: `BrokerCore` passes events on to the parts that `wiring.py` builds. A file
uses only files of lower layers (see the contract "inside a broker" in `pyproject.toml`).

    membership                           the registration, and which processes have died
    admission, requests                  requests of clients: served now or later, and decoded
    metadata_updates                     metadata from the controller, for all parts
    periodic_tasks, compactions, shutdown
                                         periodic tasks, log compaction, a clean exit
    clock_jump                           what is due when the clock was moved
    log_cleanup                          deletes and compacts when a client requests it
    status, traffic                      the state and counters that `kcluster status` shows
    transaction_status                   the open transactions in that state
    first_fetch_events                   events about clients that begin to read
    fetch_sessions                       which partitions each consumer reads, and which changed
    authentication                       authenticates clients with SASL
    request_faults                       requests that fail on demand
    authorization/                       refuses what ACLs do not allow
    fast_path/                           the fast path for requests that a connection repeats
    apis/, context                       one file for each API, and what they all may use
    transactional_produce, transactional_requests, transaction_verification
                                         requests of transactional producers
    shares/                              gives records to the members of share groups
    groups, transactions, coordinator_topic
                                         coordinators that keep their state in a topic
    forwarding, replica_lookup, advertised_addresses, combined_response, delayed_responses,
    permitted_operations, producer_ids, refused_first_batches, topic_creation
                                         what several APIs need
    roles, replicas, checkpoints         the partitions that this broker leads or follows
    replication_quotas                   limits for replicas that are not in sync
    confirmation_wait                    holds back events after a stall, for the controller's reply
    controller_channel                   registration, heartbeats and ISR changes
    inter_broker_client                  requests to other brokers
    peer_liveness, liveness_probes       which other processes are running
    connections, connection, quotas/     clients: their open requests and their quotas
    client_usage                         how each client produces and fetches
    read_positions                       how far each client has fetched
    skipped_records                      clients that go to the end of a log with unread records
    request_outcomes                     which APIs were served, and which requests refused
    pending_work                         what a turn has changed, until its end
    log_portions                         trims, truncates or flushes many logs over several turns
    state                                the state of the broker; all other files may use it
"""
