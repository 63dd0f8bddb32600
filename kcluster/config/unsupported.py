"""The broker settings of Apache Kafka 4.4 that have no effect in kcluster, with the reasons.

The settings in `_WITHOUT_EFFECT` are accepted, stored and shown. Many configuration files have
them, and a cluster does not behave differently without them. The settings in `_REFUSED` are refused
with a text that says what to use instead, because ignoring them would surprise the user. Their
default values are accepted.

Each row has a setting: name, type, default (`null` for none, `''` for empty), allowed values
(`0..9`, `1..` or `a|b`; `~` means that upper and lower case are the same), `dynamic` if clients can
change it in Kafka while the broker is running, and `internal` if DescribeConfigs returns it only
when it is set. Source: `AbstractKafkaConfig.CONFIG_DEF` and `DynamicBrokerConfig`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from kcluster.config.definition import ConfigKey, Refusal
from kcluster.config.values import ConfigType

ONLY_STICKY: Final = "Streams groups always have the assignor `sticky`, without warm-up tasks."

_REFUSED: Final = {
    Refusal("The data of a cluster is in one directory: use `{}`.", ("--dir",)): """
        log.dir list /tmp/kafka-logs
        metadata.log.dir string null
        cordoned.log.dirs list '' dynamic
    """,
    Refusal("kcluster starts the brokers and their coordinator itself."): """
        controller.quorum.voters list ''
        controller.quorum.bootstrap.servers list ''
        controller.quorum.auto.join.enable boolean false
    """,
    Refusal("`{}` makes the certificates of a cluster.", ("--tls",)): """
        ssl.engine.factory.class class null dynamic
        ssl.key.password password null dynamic
        ssl.keystore.certificate.chain password null dynamic
        ssl.keystore.key password null dynamic
        ssl.keystore.location string null dynamic
        ssl.keystore.password password null dynamic
        ssl.truststore.certificates password null dynamic
        ssl.truststore.location string null dynamic
        ssl.truststore.password password null dynamic
    """,
    Refusal("kcluster has no delegation tokens."): """
        delegation.token.secret.key password null
    """,
    Refusal("`{}` sets the mechanisms, and `kcluster user` the users.", ("--auth",)): """
        sasl.enabled.mechanisms list GSSAPI dynamic
        sasl.jaas.config password null dynamic
    """,
    Refusal("The brokers of kcluster talk to each other over ZeroMQ."): """
        security.inter.broker.protocol string PLAINTEXT PLAINTEXT|SSL|SASL_PLAINTEXT|SASL_SSL
    """,
    Refusal("`{}` switches ACLs on.", ("--acls",)): """
        authorizer.class.name string ''
    """,
    Refusal("kcluster loads no Java classes."): """
        alter.config.policy.class.name class null
        client.quota.callback.class class null
        config.providers list '' dynamic
        create.topic.policy.class.name class null
        principal.builder.class class org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder dynamic
    """,  # noqa: E501 - one row a setting
    Refusal("kcluster has no tiered storage."): """
        remote.log.storage.system.enable boolean false
    """,
}

_WITHOUT_EFFECT: Final = {
    "A kcluster broker is one thread and one event loop.": """
        background.threads int 10 1.. dynamic
        group.coordinator.background.threads int 2 1..
        group.coordinator.threads int 4 1..
        log.cleaner.threads int 1 0.. dynamic
        num.io.threads int 8 1.. dynamic
        num.network.threads int 3 1.. dynamic
        num.recovery.threads.per.data.dir int 2 1.. dynamic
        num.replica.alter.log.dirs.threads int null
        num.replica.fetchers int 1 1.. dynamic
        queued.max.requests int 500 1..
        share.coordinator.threads int 1 1..
    """,
    "kcluster compacts in a separate process, with memory of log.cleaner.dedupe.buffer.size.": """
        log.cleaner.io.buffer.load.factor double 0.9 dynamic
        log.cleaner.io.buffer.size int 524288 0.. dynamic
        log.cleaner.io.max.bytes.per.second double 1.7976931348623157E308 dynamic
    """,
    "A kcluster broker removes waiting requests from memory as soon as it responds to them.": """
        delete.records.purgatory.purge.interval.requests int 1
        fetch.purgatory.purge.interval.requests int 1000
        producer.purgatory.purge.interval.requests int 1000
        share.fetch.purgatory.purge.interval.requests int 1000
    """,
    "In kcluster, the transaction coordinator lets a broker wait until it can respond.": """
        add.partitions.to.txn.retry.backoff.max.ms int 100 0..
        add.partitions.to.txn.retry.backoff.ms int 20 1..
    """,
    "kcluster has no two-phase commit of transactions (KIP-939).": """
        transaction.two.phase.commit.enable boolean false
    """,
    "A transaction coordinator of kcluster reads its log in parts of 256 KiB.": """
        transaction.state.log.load.buffer.size int 5242880 1..
    """,
    "Share groups of kcluster always have the assignor `simple`.": """
        group.share.assignors list simple
    """,
    "A share coordinator of kcluster writes only snapshots, at once, to a compacted topic.": """
        share.coordinator.append.linger.ms int -1 -1..
        share.coordinator.cached.buffer.max.bytes int 1048588 524288.. dynamic
        share.coordinator.load.buffer.size int 5242880 1..
        share.coordinator.snapshot.update.records.per.snapshot int 500 0..500
        share.coordinator.state.topic.compression.codec int 0
    """,
    ONLY_STICKY: """
        group.streams.assignors list sticky
        group.streams.max.warmup.replicas int 20 0.. internal
        group.streams.num.warmup.replicas int 2 0.. internal
    """,
    "kcluster has no plugin that stores descriptions of topologies (KIP-1331).": """
        group.streams.topology.description.plugin.class class null
    """,
    "Without an expected issuer, kcluster always accepts any, as Kafka does before 4.4.": """
        sasl.oauthbearer.allow.unverified.issuer boolean false
    """,
    "kcluster has no tiered storage.": """
        follower.fetch.last.tiered.offset.enable boolean false dynamic
        remote.fetch.max.wait.ms int 500 1.. dynamic
        remote.list.offsets.request.timeout.ms long 30000 1.. dynamic
        remote.log.index.file.cache.total.size.bytes long 1073741824 1.. dynamic
        remote.log.manager.copier.thread.pool.size int 10 1.. dynamic
        remote.log.manager.copy.max.bytes.per.second long 9223372036854775807 1.. dynamic
        remote.log.manager.copy.quota.window.num int 11 1..
        remote.log.manager.copy.quota.window.size.seconds int 1 1..
        remote.log.manager.expiration.thread.pool.size int 10 1.. dynamic
        remote.log.manager.fetch.max.bytes.per.second long 9223372036854775807 1.. dynamic
        remote.log.manager.fetch.quota.window.num int 11 1..
        remote.log.manager.fetch.quota.window.size.seconds int 1 1..
        remote.log.manager.follower.thread.pool.size int 2 1.. dynamic
        remote.log.manager.task.interval.ms long 30000 1..
        remote.log.manager.thread.pool.size int 2 1..
        remote.log.metadata.custom.metadata.max.bytes int 128 0..
        remote.log.metadata.manager.class.name string org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager
        remote.log.metadata.manager.class.path string null
        remote.log.metadata.manager.impl.prefix string rlmm.config.
        remote.log.metadata.manager.listener.name string null
        remote.log.reader.max.pending.tasks int 100 1..
        remote.log.reader.threads int 10 1.. dynamic
        remote.log.storage.manager.class.name string null
        remote.log.storage.manager.class.path string null
        remote.log.storage.manager.impl.prefix string rsm.config.
    """,  # noqa: E501 - one row a setting
    "kcluster has its own metrics: see `kcluster metrics`.": """
        kafka.metrics.polling.interval.secs int 10 1..
        kafka.metrics.reporters list ''
        metric.reporters list org.apache.kafka.common.metrics.JmxReporter dynamic
        metrics.num.samples int 2 1..
        metrics.recording.level string INFO
        metrics.sample.window.ms long 30000 1..
        telemetry.max.bytes int 1048576 1..
    """,
    "`kcluster up --tls` makes the certificates of a cluster, and uses TLS 1.2 and 1.3.": """
        ssl.allow.dn.changes boolean false
        ssl.allow.san.changes boolean false
        ssl.cipher.suites list '' dynamic
        ssl.enabled.protocols list TLSv1.2,TLSv1.3 dynamic
        ssl.endpoint.identification.algorithm string https dynamic
        ssl.keymanager.algorithm string SunX509 dynamic
        ssl.keystore.type string JKS dynamic
        ssl.protocol string TLSv1.3 dynamic
        ssl.provider string null dynamic
        ssl.secure.random.implementation string null dynamic
        ssl.trustmanager.algorithm string PKIX dynamic
        ssl.truststore.type string JKS dynamic
    """,
    "kcluster's brokers are never SASL clients, and have no Kerberos or delegation tokens.": """
        delegation.token.expiry.check.interval.ms long 3600000 1..
        delegation.token.expiry.time.ms long 86400000 1..
        delegation.token.max.lifetime.ms long 604800000 1..
        sasl.client.callback.handler.class class null
        sasl.kerberos.kinit.cmd string /usr/bin/kinit dynamic
        sasl.kerberos.min.time.before.relogin long 60000 dynamic
        sasl.kerberos.principal.to.local.rules list DEFAULT dynamic
        sasl.kerberos.service.name string null dynamic
        sasl.kerberos.ticket.renew.jitter double 0.05 dynamic
        sasl.kerberos.ticket.renew.window.factor double 0.8 dynamic
        sasl.login.callback.handler.class class null
        sasl.login.class class null
        sasl.login.connect.timeout.ms int null
        sasl.login.read.timeout.ms int null
        sasl.login.refresh.buffer.seconds short 300 dynamic
        sasl.login.refresh.min.period.seconds short 60 dynamic
        sasl.login.refresh.window.factor double 0.8 dynamic
        sasl.login.refresh.window.jitter double 0.05 dynamic
        sasl.login.retry.backoff.max.ms long 10000
        sasl.login.retry.backoff.ms long 100
        sasl.mechanism.controller.protocol string GSSAPI
        sasl.mechanism.inter.broker.protocol string GSSAPI dynamic
        sasl.oauthbearer.assertion.algorithm string RS256 ~ES256|RS256
        sasl.oauthbearer.assertion.claim.aud string null
        sasl.oauthbearer.assertion.claim.exp.seconds int 300 0..86400
        sasl.oauthbearer.assertion.claim.iss string null
        sasl.oauthbearer.assertion.claim.jti.include boolean false
        sasl.oauthbearer.assertion.claim.nbf.seconds int 60 0..3600
        sasl.oauthbearer.assertion.claim.sub string null
        sasl.oauthbearer.assertion.file string null
        sasl.oauthbearer.assertion.private.key.file string null
        sasl.oauthbearer.assertion.private.key.passphrase password null
        sasl.oauthbearer.assertion.template.file string null
        sasl.oauthbearer.client.credentials.client.id string null
        sasl.oauthbearer.client.credentials.client.secret password null
        sasl.oauthbearer.jwks.endpoint.refresh.ms long 3600000
        sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms long 10000
        sasl.oauthbearer.jwks.endpoint.retry.backoff.ms long 100
        sasl.oauthbearer.jwt.retriever.class class org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever
        sasl.oauthbearer.jwt.validator.class class org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator
        sasl.oauthbearer.scope string null
        sasl.oauthbearer.token.endpoint.url string null
        sasl.server.callback.handler.class class null
        security.providers string null
    """,  # noqa: E501 - one row a setting
    "The coordinator of kcluster is a single process, without a quorum.": """
        controlled.shutdown.enable boolean true
        controller.listener.names list null
        controller.quorum.append.linger.ms int 25 0..
        controller.quorum.election.backoff.max.ms int 1000 0..
        controller.quorum.election.timeout.ms int 1000 0..
        controller.quorum.fetch.max.bytes int 1048576 1..
        controller.quorum.fetch.snapshot.max.bytes int 1048576 1..
        controller.quorum.fetch.timeout.ms int 2000 0..
        controller.quorum.request.timeout.ms int 2000 0..
        controller.quorum.retry.backoff.ms int 20 0..
        controller.quota.window.num int 11 1..
        controller.quota.window.size.seconds int 1 1..
        controller.socket.timeout.ms int 30000
        early.start.listeners list null
        initial.broker.registration.timeout.ms int 60000
        inter.broker.listener.name string null
        metadata.log.max.record.bytes.between.snapshots long 20971520 1..
        metadata.log.max.snapshot.interval.ms long 3600000 0..
        metadata.log.segment.bytes int 1073741824 8388608..
        metadata.log.segment.ms long 604800000
        metadata.max.idle.interval.ms int 500 0..
        metadata.max.retention.bytes long 104857600
        metadata.max.retention.ms long 604800000
    """,
    "In kcluster, leaders push records to followers over ZeroMQ; followers do not fetch.": """
        alter.log.dirs.replication.quota.window.num int 11 1..
        alter.log.dirs.replication.quota.window.size.seconds int 1 1..
        replica.fetch.min.bytes int 1
        replica.fetch.response.max.bytes int 10485760 0..
        replica.fetch.wait.max.ms int 500
        replica.socket.receive.buffer.bytes int 65536
        replica.socket.timeout.ms int 30000
        replication.quota.window.num int 11 1..
        replication.quota.window.size.seconds int 1 1..
        request.timeout.ms int 30000
        socket.connection.setup.timeout.max.ms long 30000
        socket.connection.setup.timeout.ms long 10000
    """,
    "kcluster uses the system's defaults for sockets, and limits all connections together.": """
        max.connection.creation.rate int 2147483647 0.. dynamic
        max.connections.per.ip int 2147483647 0.. dynamic
        max.connections.per.ip.overrides string '' dynamic
        socket.listen.backlog.size int 50 1..
        socket.receive.buffer.bytes int 102400
        socket.send.buffer.bytes int 102400
    """,
    "A group coordinator of kcluster writes and assigns at once, with every protocol it has.": """
        group.consumer.assignment.interval.ms int 1000 0.. dynamic
        group.consumer.assignor.offload.enable boolean true dynamic internal
        group.consumer.max.assignment.interval.ms int 15000 0..
        group.consumer.min.assignment.interval.ms int 0 0..
        group.coordinator.append.linger.ms int -1 -1..
        group.coordinator.cached.buffer.max.bytes int 1048588 524288.. dynamic
        group.coordinator.rebalance.protocols list classic,consumer,streams consumer|classic|share|streams
        group.share.assignment.interval.ms int 1000 0.. dynamic
        group.share.assignor.offload.enable boolean true dynamic internal
        group.share.max.assignment.interval.ms int 15000 0..
        group.share.min.assignment.interval.ms int 0 0..
        group.streams.assignment.interval.ms int 1000 0.. dynamic
        group.streams.assignor.offload.enable boolean true dynamic internal
        group.streams.max.assignment.interval.ms int 15000 0..
        group.streams.min.assignment.interval.ms int 0 0..
        offsets.load.buffer.size int 5242880 1..
        offsets.topic.compression.codec int 0
    """,  # noqa: E501 - one row a setting
    "A kcluster broker reports a failed disk and stores log start offsets at once.": """
        log.dir.failure.timeout.ms long 30000 1..
        log.flush.start.offset.checkpoint.interval.ms int 60000 0..
    """,
}

_INTERNAL: Final = (
    "controller.performance.always.log.threshold.ms", "controller.performance.sample.period.ms",
    "group.consumer.regex.refresh.interval.ms", "group.share.initialize.retry.interval.ms",
    "group.share.persister.class.name", "internal.metadata.delete.delay.millis",
    "internal.metadata.log.segment.bytes", "internal.metadata.max.batch.size.in.bytes",
    "group.share.dlq.manager.class.name", "log.initial.task.delay.ms",
    "remote.log.index.file.cache.ttl.ms", "remote.log.manager.task.retry.backoff.max.ms",
    "remote.log.manager.task.retry.backoff.ms", "remote.log.manager.task.retry.jitter",
    "server.max.startup.time.ms", "share.coordinator.cold.partition.snapshot.interval.ms",
    "share.coordinator.state.topic.prune.interval.ms", "unclean.leader.election.interval.ms",
    "unstable.api.versions.enable", "unstable.feature.versions.enable",
)  # fmt: skip
"""Internal settings of Kafka, which DescribeConfigs never returns."""


def ignored_settings() -> Iterator[ConfigKey]:
    """Yield the definitions of the settings that are accepted and have no effect."""
    for reason, rows in _WITHOUT_EFFECT.items():
        for row in rows.strip().splitlines():
            yield _parse_row(row, no_effect=reason)
    for name in _INTERNAL:
        reason = "This setting belongs to Apache Kafka's own code."
        yield ConfigKey(name, ConfigType.STRING, None, no_effect=reason, is_listed=False)


def refused_settings() -> Iterator[ConfigKey]:
    """Yield the definitions of the settings that are refused unless they have their default
    value."""
    for reason, rows in _REFUSED.items():
        for row in rows.strip().splitlines():
            yield _parse_row(row, refused=reason)


def _parse_row(row: str, *, no_effect: str = "", refused: Refusal | None = None) -> ConfigKey:
    name, kind, default, *rest = row.split()
    allowed = next((word for word in rest if word not in ("dynamic", "internal")), "")
    low, has_range, high = allowed.partition("..")
    return ConfigKey(
        name,
        ConfigType[kind.upper()],
        {"null": None, "''": ""}.get(default, default),
        low=int(low) if has_range else None,
        high=int(high) if high else None,
        choices=() if has_range or not allowed else tuple(allowed.lstrip("~").split("|")),
        ignores_case=allowed.startswith("~"),
        is_dynamic="dynamic" in rest,
        is_listed="internal" not in rest,
        no_effect=no_effect,
        refused=refused,
    )
