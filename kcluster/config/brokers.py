"""The settings of brokers: all settings of Apache Kafka 4.4, and a few of kcluster.

A setting has Kafka's default, unless its `doc` says that Kafka has another default. The settings
that have no effect in kcluster are in `unsupported.py`.
"""

from __future__ import annotations

from typing import Final

from kcluster.config import unsupported
from kcluster.config.definition import ConfigKey, Refusal, index_by_name, set_by
from kcluster.config.releases import LIKE_KAFKA
from kcluster.config.topics import TOPIC_SETTINGS
from kcluster.config.values import INT_MAX, LONG_MAX, ConfigType

_B = ConfigType.BOOLEAN
_S = ConfigType.STRING
_I = ConfigType.INT
_L = ConfigType.LONG
_D = ConfigType.DOUBLE
_LIST = ConfigType.LIST

LEADER_SELECTOR: Final = "org.apache.kafka.common.replica.LeaderSelector"
RACK_AWARE_SELECTOR: Final = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
"""Values of `replica.selector.class`, by Kafka's names (KIP-392)."""

SYNONYMS: Final = {
    "log.flush.interval.ms": {"log.flush.scheduler.interval.ms": 1},
    "log.retention.ms": {"log.retention.minutes": 60_000, "log.retention.hours": 3_600_000},
    "log.roll.jitter.ms": {"log.roll.jitter.hours": 3_600_000},
    "log.roll.ms": {"log.roll.hours": 3_600_000},
}
"""Other names of a setting, with the length of their unit in ms. If several are given, the setting
itself takes precedence, then the first of the other names (as in
`KafkaConfig.getLogRetentionTimeMillis`)."""

_TOPIC_DEFAULTS: Final = tuple(
    ConfigKey(
        name=of_topic.synonym,
        kind=of_topic.kind,
        default=None if of_topic.synonym in SYNONYMS else of_topic.default,
        doc=f"{of_topic.doc} This is the default of {of_topic.name} for all topics.",
        low=None if of_topic.name == "retention.ms" else of_topic.low,  # negative: no limit
        high=of_topic.high,
        choices=of_topic.choices,
        besides=of_topic.besides,
        is_dynamic=True,
        no_effect=of_topic.no_effect,
    )
    for of_topic in TOPIC_SETTINGS.values()
    if of_topic.synonym
)

_IDENTITY: Final = (
    ConfigKey("advertised.listeners", _LIST, None, refused=set_by("--advertise"),
         doc="The addresses that this broker gives to clients."),
    ConfigKey("broker.id", _I, "-1", refused=set_by("--first-id"),
         doc="The id of this broker."),
    ConfigKey("broker.rack", _S, None, refused=set_by("--racks"),
         doc="The rack of this broker."),
    ConfigKey(LIKE_KAFKA, _S, None, is_listed=False, refused=set_by("--like-kafka"),
         doc="The release of Apache Kafka that the cluster imitates (kcluster only)."),
    ConfigKey("listener.security.protocol.map", _S,
         "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
         is_dynamic=True,
         no_effect="All listeners of a cluster have the same protocol: see `kcluster up --tls`.",
         doc="The security protocols of listeners."),
    ConfigKey("listeners", _LIST, "PLAINTEXT://:9092", is_dynamic=True,
         refused=Refusal("`{}`, `{}` and `{}` set it.", ("--port", "--host", "--listen")),
         doc="The addresses at which this broker listens."),
    ConfigKey("log.dirs", _LIST, None, refused=set_by("--dir"),
         doc="The directory in which this broker keeps its logs."),
    ConfigKey("node.id", _I, None, low=0, refused=set_by("--first-id"),
         doc="The id of this broker."),
    ConfigKey("process.roles", _LIST, None, choices=("broker", "controller"),
         refused=Refusal("kcluster starts the brokers and their coordinator itself."),
         doc="Whether this process is a broker, a controller or both."),
)  # fmt: skip
"""Settings that kcluster sets itself for each broker. Clients can read them."""


def _group_bound_key(
    name: str, default: str, *, low: int = 1, high: int | None = None, kafka_default: str = ""
) -> ConfigKey:
    """Define `group.TYPE.min.NAME` or `group.TYPE.max.NAME`, which bounds the setting `TYPE.NAME`
    of groups. `kafka_default` is Kafka's default, if it differs from kcluster's default."""
    _, group_type, bound, rest = name.split(".", 3)
    extreme = "lowest" if bound == "min" else "highest"
    remark = f" (Kafka: {kafka_default})" if kafka_default else ""
    doc = f"The {extreme} value of {group_type}.{rest} for a group{remark}."
    return ConfigKey(name=name, kind=_I, default=default, doc=doc, low=low, high=high)


BROKER_SETTINGS: Final = index_by_name(
    *_TOPIC_DEFAULTS,
    ConfigKey(
        "log.flush.scheduler.interval.ms",
        _L,
        str(LONG_MAX),
        doc="Another name of log.flush.interval.ms.",
    ),
    ConfigKey("log.retention.hours", _I, "168", doc="log.retention.ms, in hours."),
    ConfigKey("log.retention.minutes", _I, None, doc="log.retention.ms, in minutes."),
    ConfigKey("log.roll.hours", _I, "168", low=1, doc="log.roll.ms, in hours."),
    ConfigKey("log.roll.jitter.hours", _I, "0", low=0, doc="log.roll.jitter.ms, in hours."),
    ConfigKey(
        "auto.create.topics.enable",
        _B,
        "true",
        doc="Whether a topic that does not exist is created when a client requests its metadata.",
    ),
    ConfigKey(
        "auto.leader.rebalance.enable",
        _B,
        "true",
        doc="Whether the coordinator gives the leadership back to preferred leaders.",
    ),
    ConfigKey(
        "leader.imbalance.check.interval.seconds",
        _L,
        "300",
        low=1,
        doc="How often the coordinator checks whether partitions have their preferred leader.",
    ),
    ConfigKey(
        "default.replication.factor",
        _I,
        "-1",
        low=-1,
        high=INT_MAX,
        doc="The replication factor of a topic that is created without one; -1 for three, or the "
        "number of brokers if that is lower (Kafka: 1).",
    ),
    ConfigKey(
        "num.partitions",
        _I,
        "1",
        low=1,
        doc="The number of partitions of a topic that is created without one.",
    ),
    ConfigKey(
        "broker.session.timeout.ms",
        _I,
        "3000",
        low=100,
        doc="The coordinator fences a broker that has sent no heartbeat for this time "
        "(Kafka: 9000).",
    ),
    ConfigKey(
        "broker.heartbeat.interval.ms",
        _I,
        "1000",
        low=10,
        doc="How often a broker sends a heartbeat to the coordinator; at most a third of the "
        "session timeout (Kafka: 2000).",
    ),
    ConfigKey(
        "replica.lag.time.max.ms",
        _L,
        "30000",
        low=1,
        doc="A follower that has not caught up for this time is removed from the ISR.",
    ),
    ConfigKey(
        "leader.replication.throttled.rate",
        _L,
        str(LONG_MAX),
        low=0,
        is_dynamic=True,
        is_listed=False,
        doc="The bytes per second that a broker sends to throttled replicas that are not in sync.",
    ),
    ConfigKey(
        "follower.replication.throttled.rate",
        _L,
        str(LONG_MAX),
        low=0,
        is_dynamic=True,
        is_listed=False,
        doc="The bytes per second that a broker receives for its throttled replicas.",
    ),
    ConfigKey(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        _L,
        str(LONG_MAX),
        low=0,
        is_dynamic=True,
        is_listed=False,
        no_effect="A kcluster broker has one log directory.",
    ),
    ConfigKey(
        "replica.fetch.backoff.ms",
        _I,
        "200",
        low=0,
        doc="How long a follower waits before it repeats a request that its leader has refused "
        "(Kafka: 1000).",
    ),
    ConfigKey(
        "replica.fetch.max.bytes",
        _I,
        "1048576",
        low=0,
        doc="The bytes that a leader reads at a time from the log of one partition, to send them "
        "to a follower.",
    ),
    ConfigKey(
        "socket.request.max.bytes",
        _I,
        "104857600",
        low=1,
        doc="The size of the largest request that a broker accepts.",
    ),
    ConfigKey(
        "queued.max.request.bytes",
        _L,
        "268435456",
        doc="A broker reads no more requests while those in memory have this size; 0 or less for "
        "no limit (Kafka: -1).",
    ),
    ConfigKey(
        "max.connections",
        _I,
        "4000",
        low=0,
        is_dynamic=True,
        doc="The largest number of connections of a broker (Kafka: 2147483647).",
    ),
    ConfigKey(
        "connections.max.idle.ms",
        _L,
        "600000",
        doc="A connection without requests is closed after this time; never if negative.",
    ),
    ConfigKey(
        "ssl.client.auth",
        _S,
        "none",
        choices=("required", "requested", "none"),
        doc="Whether clients present a certificate, which names their user, in a cluster with TLS "
        "and without SASL.",
    ),
    ConfigKey(
        "ssl.principal.mapping.rules",
        _S,
        "DEFAULT",
        doc="Rules that turn the subject of a client's certificate into the name of a user "
        "(KIP-371).",
    ),
    ConfigKey(
        "connection.failed.authentication.delay.ms",
        _I,
        "100",
        low=0,
        doc="A client that could not authenticate is told so after this time.",
    ),
    ConfigKey(
        "connections.max.reauth.ms",
        _L,
        "0",
        doc="A client has to authenticate again after this time, on the same connection; never if "
        "it is 0.",
    ),
    ConfigKey(
        "sasl.server.max.receive.size",
        _I,
        "524288",
        doc="The size of the largest request with which a client authenticates.",
    ),
    ConfigKey(
        "sasl.oauthbearer.jwks.endpoint.url",
        _S,
        None,
        doc="The file with the keys that sign the tokens of OAUTHBEARER, such as "
        "file:///home/me/keys.json. It is a JSON web key set.",
    ),
    ConfigKey(
        "sasl.oauthbearer.expected.issuer", _S, None, doc="The issuer that signed tokens must have."
    ),
    ConfigKey(
        "sasl.oauthbearer.expected.audience",
        _LIST,
        "",
        doc="Signed tokens must be for one of these audiences. If there is none, they must name "
        "no audience.",
    ),
    ConfigKey(
        "sasl.oauthbearer.allow.unverified.audience",
        _B,
        "false",
        doc="Whether signed tokens may name any audience if none is expected.",
    ),
    ConfigKey(
        "sasl.oauthbearer.sub.claim.name",
        _S,
        "sub",
        doc="The claim of a token that names the user.",
    ),
    ConfigKey(
        "sasl.oauthbearer.scope.claim.name",
        _S,
        "scope",
        doc="The claim of a signed token that has its scopes. None may be empty or repeated.",
    ),
    ConfigKey(
        "sasl.oauthbearer.clock.skew.seconds",
        _I,
        "30",
        doc="By how much the clock of a token's issuer may differ from that of the broker.",
    ),
    ConfigKey(
        "sasl.oauthbearer.unsigned.tokens.enable",
        _B,
        "false",
        is_listed=False,
        doc="Whether tokens without a signature are accepted, which anybody can make (kcluster "
        "only).",
    ),
    ConfigKey(
        "schema.registry.allowed.hosts",
        _LIST,
        "",
        is_listed=False,
        doc="Further host names under which a browser may use the schema registry on a loopback "
        "address (kcluster only).",
    ),
    ConfigKey(
        "producer.id.expiration.ms",
        _I,
        "86400000",
        low=1,
        is_dynamic=True,
        doc="How long a broker keeps the sequence numbers of a producer that writes nothing.",
    ),
    ConfigKey(
        "producer.id.expiration.check.interval.ms",
        _I,
        "600000",
        low=1,
        is_listed=False,
        doc="How often a broker checks whether producer ids have expired.",
    ),
    ConfigKey(
        "log.retention.check.interval.ms",
        _L,
        "300000",
        low=1,
        doc="How often a broker checks whether segments are due for deletion.",
    ),
    ConfigKey("log.cleaner.enable", _B, "true", doc="Whether logs are compacted."),
    ConfigKey(
        "log.cleaner.backoff.ms",
        _L,
        "15000",
        low=0,
        is_dynamic=True,
        doc="When no log is due for compaction, a broker checks again after this time.",
    ),
    ConfigKey(
        "log.cleaner.dedupe.buffer.size",
        _L,
        "134217728",
        low=1024,
        is_dynamic=True,
        doc="The memory for the keys of one compaction. A log with more keys needs several.",
    ),
    ConfigKey(
        "log.flush.offset.checkpoint.interval.ms",
        _I,
        "60000",
        low=0,
        doc="How often a broker stores the offsets from which its logs are recovered after a "
        "crash. 0 stands for the default.",
    ),
    ConfigKey(
        "replica.high.watermark.checkpoint.interval.ms",
        _L,
        "5000",
        doc="How often a broker stores the high watermarks of its partitions. 0 or less stands "
        "for the default.",
    ),
    ConfigKey(
        "super.users",
        _S,
        "",
        is_listed=False,
        doc="Users who may do everything in a cluster with ACLs, as in User:bob;User:carol. The "
        "user admin always may.",
    ),
    ConfigKey(
        "allow.everyone.if.no.acl.found",
        _B,
        "false",
        is_listed=False,
        doc="Whether everybody may use a topic, group or other resource that has no ACL.",
    ),
    ConfigKey(
        "fault.injection.enable",
        _B,
        "true",
        is_listed=False,
        doc="Whether the disks of the servers can be made to fail (kcluster only).",
    ),
    ConfigKey(
        "fetch.max.bytes", _I, "57671680", low=1024, doc="The size of the largest Fetch response."
    ),
    ConfigKey(
        "max.incremental.fetch.session.cache.slots",
        _I,
        "1000",
        low=0,
        doc="How many fetch sessions a broker keeps. Further consumers read without one.",
    ),
    ConfigKey(
        "max.request.partition.size.limit",
        _I,
        "2000",
        low=1,
        doc="The largest number of partitions in one DescribeTopicPartitions response.",
    ),
    ConfigKey("delete.topic.enable", _B, "true", doc="Whether clients may delete topics."),
    ConfigKey(
        "group.min.session.timeout.ms",
        _I,
        "6000",
        doc="The shortest session timeout that a member of a classic group may have.",
    ),
    ConfigKey(
        "group.max.session.timeout.ms",
        _I,
        "1800000",
        doc="The longest session timeout that a member of a classic group may have.",
    ),
    ConfigKey(
        "group.initial.rebalance.delay.ms",
        _I,
        "0",
        doc="How long a new classic group waits for more members before its first rebalance "
        "(Kafka: 3000).",
    ),
    ConfigKey(
        "group.max.size",
        _I,
        str(INT_MAX),
        low=1,
        doc="The largest number of members of a classic group.",
    ),
    ConfigKey(
        "group.consumer.session.timeout.ms",
        _I,
        "45000",
        low=1,
        doc="A member of a consumer group (KIP-848) that has sent no heartbeat for this time is "
        "removed.",
    ),
    _group_bound_key("group.consumer.min.session.timeout.ms", "6000", kafka_default="45000"),
    _group_bound_key("group.consumer.max.session.timeout.ms", "60000"),
    ConfigKey(
        "group.consumer.heartbeat.interval.ms",
        _I,
        "5000",
        low=1,
        doc="How often members of consumer groups (KIP-848) send a heartbeat.",
    ),
    _group_bound_key("group.consumer.min.heartbeat.interval.ms", "500", kafka_default="5000"),
    _group_bound_key("group.consumer.max.heartbeat.interval.ms", "15000"),
    ConfigKey(
        "group.consumer.max.size",
        _I,
        str(INT_MAX),
        low=1,
        doc="The largest number of members of a consumer group (KIP-848).",
    ),
    ConfigKey(
        "group.consumer.assignors",
        _LIST,
        "uniform,range",
        choices=("uniform", "range"),
        may_be_empty=False,
        doc="The assignors that consumer groups (KIP-848) can use. The first is the default.",
    ),
    ConfigKey(
        "group.consumer.migration.policy",
        _S,
        "bidirectional",
        ignores_case=True,
        choices=("disabled", "downgrade", "upgrade", "bidirectional"),
        doc="Which groups with members may change between the classic and the consumer "
        "protocol. With disabled, classic members cannot join a consumer group that has members.",
    ),
    ConfigKey(
        "group.share.session.timeout.ms",
        _I,
        "45000",
        low=1,
        doc="A member of a share group that has sent no heartbeat for this time is removed.",
    ),
    _group_bound_key("group.share.min.session.timeout.ms", "45000"),
    _group_bound_key("group.share.max.session.timeout.ms", "60000"),
    ConfigKey(
        "group.share.heartbeat.interval.ms",
        _I,
        "5000",
        low=1,
        doc="How often members of share groups send a heartbeat.",
    ),
    _group_bound_key("group.share.min.heartbeat.interval.ms", "5000"),
    _group_bound_key("group.share.max.heartbeat.interval.ms", "15000"),
    ConfigKey(
        "group.share.record.lock.duration.ms",
        _I,
        "30000",
        low=1000,
        high=3_600_000,
        doc="How long a member of a share group holds a record before it is delivered again.",
    ),
    _group_bound_key("group.share.min.record.lock.duration.ms", "15000", low=1000, high=30_000),
    _group_bound_key(
        "group.share.max.record.lock.duration.ms", "60000", low=30_000, high=3_600_000
    ),
    ConfigKey(
        "group.share.delivery.count.limit",
        _I,
        "5",
        low=2,
        high=10,
        doc="A record that was delivered to a share group this often, and not accepted, is "
        "archived.",
    ),
    _group_bound_key("group.share.min.delivery.count.limit", "2", low=2, high=5),
    _group_bound_key("group.share.max.delivery.count.limit", "10", low=5, high=25),
    ConfigKey(
        "group.share.partition.max.record.locks",
        _I,
        "2000",
        low=100,
        high=10_000,
        doc="The largest number of records of one partition that a share group has in flight.",
    ),
    _group_bound_key("group.share.min.partition.max.record.locks", "100", low=100, high=2000),
    _group_bound_key("group.share.max.partition.max.record.locks", "4000", low=2000, high=10_000),
    ConfigKey(
        "group.share.max.size",
        _I,
        "200",
        low=1,
        high=1000,
        doc="The largest number of members of a share group.",
    ),
    ConfigKey(
        "group.share.max.share.sessions",
        _I,
        "2000",
        low=1,
        doc="The largest number of share sessions of a broker. Each member of a share group has "
        "one with each broker that it fetches from.",
    ),
    ConfigKey(
        "errors.deadletterqueue.auto.create.topics.enable",
        _B,
        "false",
        is_dynamic=True,
        doc="Whether the dead-letter topic of a share group is created if it is missing.",
    ),
    ConfigKey(
        "errors.deadletterqueue.topic.name.prefix",
        _S,
        "dlq.",
        is_dynamic=True,
        doc="The name of each dead-letter topic must begin with this text.",
    ),
    ConfigKey(
        "group.streams.session.timeout.ms",
        _I,
        "45000",
        low=1,
        doc="A member of a streams group that has sent no heartbeat for this time is removed.",
    ),
    _group_bound_key("group.streams.min.session.timeout.ms", "6000", kafka_default="45000"),
    _group_bound_key("group.streams.max.session.timeout.ms", "60000"),
    ConfigKey(
        "group.streams.heartbeat.interval.ms",
        _I,
        "5000",
        low=1,
        doc="How often members of streams groups send a heartbeat.",
    ),
    _group_bound_key("group.streams.min.heartbeat.interval.ms", "500", kafka_default="5000"),
    _group_bound_key("group.streams.max.heartbeat.interval.ms", "15000"),
    ConfigKey(
        "group.streams.initial.rebalance.delay.ms",
        _I,
        "0",
        low=0,
        doc="How long a new streams group waits for more members before it assigns tasks "
        "(Kafka: 3000).",
    ),
    ConfigKey(
        "group.streams.max.size",
        _I,
        str(INT_MAX),
        low=1,
        doc="The largest number of members of a streams group.",
    ),
    ConfigKey(
        "group.streams.num.standby.replicas",
        _I,
        "0",
        low=0,
        doc="The number of standby tasks for each stateful task of a streams group.",
    ),
    ConfigKey(
        "group.streams.max.standby.replicas",
        _I,
        "2",
        low=0,
        doc="The highest value of streams.num.standby.replicas for a group.",
    ),
    ConfigKey(
        "group.streams.rack.aware.assignment.tags",
        _LIST,
        "",
        doc="The client tags that members of streams groups are asked to have.",
    ),
    ConfigKey(
        "group.streams.acceptable.recovery.lag",
        _L,
        "10000",
        low=0,
        is_listed=False,
        doc="The lag, in offsets, up to which members count a task as caught up.",
    ),
    ConfigKey(
        "group.streams.task.offset.interval.ms",
        _I,
        "60000",
        low=1,
        is_listed=False,
        doc="How often members of streams groups report the offsets of their tasks.",
    ),
    ConfigKey(
        "group.streams.min.task.offset.interval.ms",
        _I,
        "15000",
        low=1,
        is_listed=False,
        doc="The lowest value of streams.task.offset.interval.ms for a group.",
    ),
    ConfigKey(
        "share.coordinator.state.topic.min.isr",
        ConfigType.SHORT,
        "2",
        low=1,
        doc="The min.insync.replicas of __share_group_state.",
    ),
    ConfigKey(
        "share.coordinator.state.topic.num.partitions",
        _I,
        "12",
        low=1,
        doc="The number of partitions of __share_group_state (Kafka: 50).",
    ),
    ConfigKey(
        "share.coordinator.state.topic.replication.factor",
        ConfigType.SHORT,
        "3",
        low=1,
        doc="The replication factor of __share_group_state. With fewer brokers, it is their "
        "number.",
    ),
    ConfigKey(
        "share.coordinator.state.topic.segment.bytes",
        _I,
        "8388608",
        low=1,
        doc="The segment.bytes of __share_group_state (Kafka: 104857600). A value below 1 MiB "
        "counts as 1 MiB.",
    ),
    ConfigKey(
        "share.coordinator.write.timeout.ms",
        _I,
        "5000",
        low=1,
        doc="How long a change of the state of a share group waits until the in-sync replicas "
        "have stored it.",
    ),
    ConfigKey(
        "offset.metadata.max.bytes",
        _I,
        "4096",
        doc="The largest size of the metadata that a consumer commits with an offset.",
    ),
    ConfigKey(
        "offsets.commit.timeout.ms",
        _I,
        "5000",
        low=1,
        doc="How long a commit of offsets waits until the in-sync replicas have stored it.",
    ),
    ConfigKey(
        "offsets.retention.minutes",
        _I,
        "10080",
        low=1,
        doc="How long the committed offsets of a group without members are kept.",
    ),
    ConfigKey(
        "offsets.retention.check.interval.ms",
        _L,
        "600000",
        low=1,
        doc="How often a broker checks whether committed offsets have expired.",
    ),
    ConfigKey(
        "offsets.topic.num.partitions",
        _I,
        "12",
        low=1,
        doc="The number of partitions of __consumer_offsets (Kafka: 50).",
    ),
    ConfigKey(
        "offsets.topic.replication.factor",
        ConfigType.SHORT,
        "3",
        low=1,
        doc="The replication factor of __consumer_offsets. With fewer brokers, it is their number.",
    ),
    ConfigKey(
        "offsets.topic.segment.bytes",
        _I,
        "8388608",
        low=1048576,
        doc="The segment.bytes of __consumer_offsets (Kafka: 104857600). Only complete segments "
        "are compacted, and a new group coordinator reads the whole log, about 10 MiB in 0.2 s.",
    ),
    ConfigKey(
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        _I,
        "10000",
        low=1,
        doc="How often a transaction coordinator looks for transactions to abort, because they "
        "have lasted for longer than their producer's transaction.timeout.ms.",
    ),
    ConfigKey(
        "transaction.max.timeout.ms",
        _I,
        "900000",
        low=1,
        doc="The highest transaction.timeout.ms that a producer may have.",
    ),
    ConfigKey(
        "transaction.partition.verification.enable",
        _B,
        "true",
        is_dynamic=True,
        doc="Whether the leader of a partition asks the transaction coordinator if the partition "
        "is in a transaction, before it appends the first records of the transaction.",
    ),
    ConfigKey(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        _I,
        "3600000",
        low=1,
        doc="How often a transaction coordinator looks for transactional ids to delete.",
    ),
    ConfigKey(
        "transaction.state.log.min.isr",
        _I,
        "2",
        low=1,
        doc="The min.insync.replicas of __transaction_state.",
    ),
    ConfigKey(
        "transaction.state.log.num.partitions",
        _I,
        "12",
        low=1,
        doc="The number of partitions of __transaction_state (Kafka: 50).",
    ),
    ConfigKey(
        "transaction.state.log.replication.factor",
        ConfigType.SHORT,
        "3",
        low=1,
        doc="The replication factor of __transaction_state. With fewer brokers, it is their "
        "number.",
    ),
    ConfigKey(
        "transaction.state.log.segment.bytes",
        _I,
        "8388608",
        low=1048576,
        doc="The segment.bytes of __transaction_state (Kafka: 104857600).",
    ),
    ConfigKey(
        "transactional.id.expiration.ms",
        _I,
        "604800000",
        low=1,
        doc="How long a transactional id is kept that no producer uses.",
    ),
    ConfigKey(
        "replica.selector.class",
        _S,
        None,
        choices=(LEADER_SELECTOR, RACK_AWARE_SELECTOR, ""),
        doc="Whether consumers read from the leader or from a replica in their own rack.",
    ),
    ConfigKey(
        "quota.window.num",
        _I,
        "11",
        low=1,
        doc="The number of time windows over which the rate of a client with a quota is measured.",
    ),
    ConfigKey(
        "quota.window.size.seconds",
        _I,
        "1",
        low=1,
        doc="The length of each window of quota.window.num.",
    ),
    *_IDENTITY,
    *unsupported.ignored_settings(),
    *unsupported.refused_settings(),
)


def synonyms_of(name: str) -> tuple[str, ...]:
    """Return all names of a setting, in order of precedence
    (`DynamicBrokerConfig.brokerConfigSynonyms`)."""
    for first, others in SYNONYMS.items():
        is_synonym = name in others and name != "log.flush.scheduler.interval.ms"
        if name == first or is_synonym:
            return first, *others
    return (name,)
