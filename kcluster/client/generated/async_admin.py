"""The methods of AsyncAdmin that wait. `tests.programs.generate` writes this file."""

# The arguments are converted before a method passes them on, which mypy cannot know.
# mypy: disable-error-code="arg-type"

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from kcluster.basics.partitions import TopicPartition
from kcluster.client.admin_base import AdminBase
from kcluster.client.runners.asyncio import AsyncRunner
from kcluster.client.runners.interrupts import checked_and_shielded
from kcluster.client_core import operations, results
from kcluster.client_core.argument_types import (
    BrokerLike,
    Brokers,
    ByPartition,
    Configs,
    GroupLike,
    Groups,
    IsolationLevel,
    PartitionLike,
    Partitions,
    ResourceName,
    TopicLike,
    Topics,
)
from kcluster.client_core.operations import (
    LATEST,
    ORDER_MS,
)
from kcluster.errors import ApiError
from kcluster.wire.acl import Acl, AclFilter


class AsyncAdminMethods(AdminBase, AsyncRunner):
    @checked_and_shielded
    async def upsert_user_scram_credentials(self, user: str, password: str) -> None:
        """Create a user or change its password, for SCRAM-SHA-256 and SCRAM-SHA-512.

        Raises ApiError when the name or the password is refused. The mechanisms are changed one
        after the other, so after a timeout only the first may have the new password."""
        return await self._run(self._impl_upsert_user_scram_credentials(user, password))

    @checked_and_shielded
    async def cluster(self) -> results.Cluster:
        """The id of the cluster, its running brokers and the controller id."""
        return await self._run(self._run_operation(operations.cluster()))

    @checked_and_shielded
    async def topics(
        self, names: Topics | None = None, *, internal: bool = False
    ) -> list[results.Topic]:
        """Describe all topics, or the topics with these names, sorted by name.

        Raises ApiError when one of `names` does not exist. `internal` includes internal topics such
        as `__consumer_offsets` when `names` is None."""
        return await self._run(self._run_operation(operations.topics(names, internal=internal)))

    @checked_and_shielded
    async def create_topic(
        self,
        name: TopicLike,
        num_partitions: int = -1,
        replication_factor: int = -1,
        configs: Configs | None = None,
    ) -> results.CreatedTopic:
        """Create a topic. -1 stands for the cluster's default.

        Raises ApiError, with TOPIC_ALREADY_EXISTS if a topic has this name already."""
        return await self._run(
            self._run_operation(
                operations.create_topic(name, num_partitions, replication_factor, configs)
            )
        )

    @checked_and_shielded
    async def create_topics(
        self, topics: Sequence[results.NewTopic], *, validate_only: bool = False
    ) -> list[results.CreatedTopic]:
        """Create topics with one request. With `validate_only`, the cluster only checks them.

        Raises ApiError for the first topic that is refused; others may have been created."""
        return await self._run(
            self._run_operation(operations.create_topics(topics, validate_only=validate_only))
        )

    @checked_and_shielded
    async def delete_topics(self, *names: Topics) -> None:
        """Delete topics with all their records.

        Raises ApiError for the first topic that could not be deleted; others may have been
        deleted."""
        return await self._run(self._run_operation(operations.delete_topics(*names)))

    @checked_and_shielded
    async def add_partitions(
        self,
        name: TopicLike,
        count: int,
        *,
        assignments: Sequence[Sequence[BrokerLike]] | None = None,
    ) -> None:
        """Raise the number of partitions of a topic to `count`. It can never be lowered.

        `assignments` has the broker ids of each new partition; by default the cluster chooses
        them."""
        return await self._run(
            self._run_operation(operations.add_partitions(name, count, assignments=assignments))
        )

    @checked_and_shielded
    async def elect_leaders(
        self,
        partitions: Partitions | None = None,
        *,
        unclean: bool = False,
        timeout_ms: int = ORDER_MS,
        timeout: float | None = None,
    ) -> list[results.Election]:
        """Elect the preferred replicas as leaders of these partitions, or of all.

        With `unclean`, elect any running replica in partitions without a leader. Records that this
        replica does not have are lost. The timeout is how long the election may take."""
        return await self._run(
            self._run_operation(
                operations.elect_leaders(partitions, unclean=unclean, timeout_ms=timeout_ms)
            )
        )

    @checked_and_shielded
    async def configs(
        self, name: ResourceName, kind: str = "topic", *, with_synonyms: bool = False
    ) -> list[results.Config]:
        """The configs of a topic, or of a broker (`kind="broker"`, `name` is its id) or a group.

        `with_synonyms` adds to each config the values at all levels, such as the broker's
        default."""
        return await self._run(
            self._run_operation(operations.configs(name, kind, with_synonyms=with_synonyms))
        )

    @checked_and_shielded
    async def alter_configs(
        self,
        name: ResourceName,
        changes: Configs | None = None,
        removed: Sequence[str] = (),
        kind: str = "topic",
        *,
        validate_only: bool = False,
    ) -> None:
        """Set the configs in `changes`, and reset those in `removed` to their defaults.

        `name` and `kind` are as for `configs`; the broker "" stands for all brokers. Other configs
        stay as they are. With `validate_only`, the cluster only checks the changes. Raises ApiError
        when a change is refused; then no config is changed."""
        return await self._run(
            self._run_operation(
                operations.alter_configs(name, changes, removed, kind, validate_only=validate_only)
            )
        )

    @checked_and_shielded
    async def partitions_with_leader(self, partitions: Partitions) -> list[TopicPartition]:
        """Return the given partitions that exist and have a leader, sorted."""
        return await self._run(self._run_operation(operations.partitions_with_leader(partitions)))

    @checked_and_shielded
    async def offsets(
        self,
        partitions: Partitions,
        at: int = LATEST,
        isolation_level: IsolationLevel = "read_uncommitted",
    ) -> dict[TopicPartition, results.Offset]:
        """Look up an offset in each of these partitions.

        `at` is a time in ms, for the first record at or after it, or one of the constants LATEST
        (the end of the log), EARLIEST (its start) and MAX_TIMESTAMP (the record with the largest
        timestamp). With the isolation level `read_committed`, the log ends before the first open
        transaction. Raises ApiError when a partition does not exist or has no leader."""
        return await self._run(
            self._run_operation(operations.offsets(partitions, at, isolation_level))
        )

    @checked_and_shielded
    async def delete_records(
        self, before: ByPartition[int], timeout_ms: int = ORDER_MS, *, timeout: float | None = None
    ) -> dict[TopicPartition, results.Offset | ApiError]:
        """Delete the records before these offsets.

        Returns for each partition its new log start offset, or an ApiError if it was refused there.
        So some partitions can succeed while others fail."""
        return await self._run(self._run_operation(operations.delete_records(before, timeout_ms)))

    @checked_and_shielded
    async def groups(self) -> list[results.GroupListing]:
        """List all groups with their types, sorted by name.

        Raises ApiError when the list would be incomplete, because some groups have no group
        coordinator or a broker does not respond until the operation times out."""
        from kcluster.client_core import group_operations  # noqa: PLC0415

        return await self._run(self._run_operation(group_operations.groups()))

    @checked_and_shielded
    async def describe_group(self, group_id: GroupLike) -> results.Group:
        """The state and members of a group. A group that does not exist has the state Dead, as in
        Kafka."""
        from kcluster.client_core import group_operations  # noqa: PLC0415

        return await self._run(self._run_operation(group_operations.describe_group(group_id)))

    @checked_and_shielded
    async def describe_groups(
        self, names: Groups | None = None, *, with_offsets: bool = True
    ) -> list[results.Group]:
        """Describe all groups, sorted by name, or the groups in `names` that exist, in that order.

        `with_offsets` adds the committed offsets, or the start offsets of a share group, with the
        lag and the start and end of the logs. If a leader does not report these within a few
        seconds, they are None for its partitions."""
        from kcluster.client_core import group_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(group_operations.describe_groups(names, with_offsets=with_offsets))
        )

    @checked_and_shielded
    async def delete_group(self, group_id: GroupLike) -> None:
        """Delete a group and its committed offsets.

        Raises ApiError: NON_EMPTY_GROUP while it has members, GROUP_ID_NOT_FOUND if it does not
        exist."""
        from kcluster.client_core import group_operations  # noqa: PLC0415

        return await self._run(self._run_operation(group_operations.delete_group(group_id)))

    @checked_and_shielded
    async def committed(
        self,
        group_id: GroupLike,
        partitions: Partitions | None = None,
        *,
        require_stable: bool = False,
    ) -> dict[TopicPartition, int]:
        """The offsets that a group has committed, for these partitions or for all.

        Each is the next offset to read; for a share group, its start offset. Partitions without an
        offset are left out. With `require_stable`, which only consumer groups have, wait for the
        end of open transactions that commit offsets of the partitions (KIP-447). Raises ApiError
        when the group coordinator refuses the group or one of the partitions."""
        from kcluster.client_core import group_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(
                group_operations.committed(group_id, partitions, require_stable=require_stable)
            )
        )

    @checked_and_shielded
    async def commit(
        self,
        group_id: GroupLike,
        offsets: ByPartition[int],
        *,
        share: bool | None = None,
        metadata: ByPartition[str] | None = None,
    ) -> None:
        """Commit offsets for a group that has no members. Each is the next offset to read.

        A share group gets them as start offsets, and forgets its records in flight. `share` says
        whether the group must be a share group; with None it may have any type. A group that does
        not exist is created: as a share group if `share` is True. `metadata` has the texts that are
        stored with offsets; share groups have none. Raises ApiError when the group has members."""
        from kcluster.client_core import group_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(
                group_operations.commit(group_id, offsets, share=share, metadata=metadata)
            )
        )

    @checked_and_shielded
    async def delete_offsets(self, group_id: GroupLike, partitions: Partitions) -> None:
        """Delete the committed offsets of these partitions.

        Raises ApiError when members of the group are subscribed to their topics. A share group must
        have no members, and `partitions` must have all partitions of their topics."""
        from kcluster.client_core import group_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(group_operations.delete_offsets(group_id, partitions))
        )

    @checked_and_shielded
    async def coordinator(self, group_id: GroupLike) -> int:
        """The id of the broker that coordinates this group. The group need not exist."""
        from kcluster.client_core import group_operations  # noqa: PLC0415

        return await self._run(self._run_operation(group_operations.coordinator(group_id)))

    @checked_and_shielded
    async def remove_members(
        self, group_id: GroupLike, members: Iterable[str] | None = None, reason: str = ""
    ) -> list[str]:
        """Remove members from a group without waiting for their sessions to end, and return their
        member ids. A member that still runs joins again.

        `members` has member ids, instance ids, or processes of a streams group; None stands for all
        members. Raises ApiError with UNKNOWN_MEMBER_ID, and removes no member, when the group lacks
        one of them."""
        from kcluster.client_core import member_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(member_operations.remove_members(group_id, members, reason))
        )

    @checked_and_shielded
    async def transactions(self) -> list[results.TransactionListing]:
        """List all transactional ids, sorted.

        The list is always complete. Raises ApiError when some ids have no transaction coordinator
        until the operation times out, and with MESSAGE_TOO_LARGE when a broker of kcluster has more
        than 20,000."""
        from kcluster.client_core import transaction_operations  # noqa: PLC0415

        return await self._run(self._run_operation(transaction_operations.transactions()))

    @checked_and_shielded
    async def describe_transactions(
        self, ids: Iterable[str] | None = None
    ) -> list[results.Transaction]:
        """Describe all transactional ids, or the ids in `ids` that exist, sorted."""
        from kcluster.client_core import transaction_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(transaction_operations.describe_transactions(ids))
        )

    @checked_and_shielded
    async def open_transactions(
        self, partitions: Partitions | None = None
    ) -> list[results.OpenTransaction]:
        """The transactions that are open in the logs of these partitions, or of all that have a
        leader. They are sorted by partition and offset."""
        from kcluster.client_core import transaction_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(transaction_operations.open_transactions(partitions))
        )

    @checked_and_shielded
    async def fence_producer(self, transactional_id: str) -> None:
        """Fence the producer of a transactional id, and abort its open transaction.

        When this returns, consumers read past the transaction. A new producer can use the id at
        once. An id that does not exist is created, as in Kafka.

        A program with two-phase commit, such as Flink, may still finish the transaction when it is
        restarted. Aborting it loses the records that the program has checkpointed."""
        from kcluster.client_core import transaction_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(transaction_operations.fence_producer(transactional_id))
        )

    @checked_and_shielded
    async def abort_transaction(self, partition: PartitionLike, first_offset: int) -> None:
        """End a hanging transaction: write an abort marker for it into the log of the partition.

        Raises ApiError with INVALID_TXN_STATE when no transaction begins at this offset, and when
        its transaction coordinator will still end it. `fence_producer` aborts such a transaction in
        all of its partitions."""
        from kcluster.client_core import transaction_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(transaction_operations.abort_transaction(partition, first_offset))
        )

    @checked_and_shielded
    async def list_partition_reassignments(
        self,
    ) -> dict[TopicPartition, results.PartitionReassignment]:
        """The reassignments that are in progress, by partition."""
        from kcluster.client_core import replica_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(replica_operations.list_partition_reassignments())
        )

    @checked_and_shielded
    async def alter_partition_reassignments(
        self, targets: ByPartition[Sequence[BrokerLike] | None]
    ) -> None:
        """Start to move each partition to these brokers, of which the first is the preferred
        leader. None in place of the brokers cancels the reassignment of a partition.

        This returns before the records are copied; `list_partition_reassignments` shows what is
        still in progress. Raises ApiError for the first partition that is refused; others may have
        been accepted."""
        from kcluster.client_core import replica_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(replica_operations.alter_partition_reassignments(targets))
        )

    @checked_and_shielded
    async def unregister_broker(self, broker: BrokerLike) -> None:
        """Remove a broker that has stopped from the metadata of the cluster.

        Raises ApiError with BROKER_ID_NOT_REGISTERED if the cluster has no such broker. A kcluster
        cluster responds with INVALID_REQUEST while the broker runs or has replicas."""
        from kcluster.client_core import replica_operations  # noqa: PLC0415

        return await self._run(self._run_operation(replica_operations.unregister_broker(broker)))

    @checked_and_shielded
    async def describe_log_dirs(self, brokers: Brokers | None = None) -> list[results.LogDir]:
        """The log directories of these brokers, or of all that run, with the sizes of their
        replicas.

        After a broker was killed, this waits until the cluster no longer lists it, and leaves it
        out. Raises ApiError with BROKER_NOT_AVAILABLE when one of `brokers` does not run."""
        from kcluster.client_core import replica_operations  # noqa: PLC0415

        return await self._run(self._run_operation(replica_operations.describe_log_dirs(brokers)))

    @checked_and_shielded
    async def describe_acls(self, matching: AclFilter | None = None) -> list[Acl]:
        """All ACLs, or those that match a filter, sorted.

        Raises ApiError with SECURITY_DISABLED when the cluster has no authorizer."""
        from kcluster.client_core import security_operations  # noqa: PLC0415

        return await self._run(self._run_operation(security_operations.describe_acls(matching)))

    @checked_and_shielded
    async def create_acls(self, acls: Sequence[Acl]) -> None:
        """Create ACLs. An ACL that exists already is no error.

        Raises ApiError for the first ACL that is refused; others may have been created."""
        from kcluster.client_core import security_operations  # noqa: PLC0415

        return await self._run(self._run_operation(security_operations.create_acls(acls)))

    @checked_and_shielded
    async def delete_acls(self, filters: Sequence[AclFilter | Acl]) -> list[Acl]:
        """Delete these ACLs, or those that match these filters, and return them. `AclFilter()`
        matches all.

        Raises ApiError for the first filter or ACL that is refused; others may have been
        deleted."""
        from kcluster.client_core import security_operations  # noqa: PLC0415

        return await self._run(self._run_operation(security_operations.delete_acls(filters)))

    @checked_and_shielded
    async def describe_user_scram_credentials(self) -> dict[str, list[results.ScramCredentialInfo]]:
        """The users that have a SCRAM password, each with its mechanisms. No request reveals the
        passwords."""
        from kcluster.client_core import security_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(security_operations.describe_user_scram_credentials())
        )

    @checked_and_shielded
    async def delete_user_scram_credentials(self, user: str) -> None:
        """Delete the passwords of a user for all SCRAM mechanisms. Its connections stay open.

        Raises ApiError with RESOURCE_NOT_FOUND when the user has none."""
        from kcluster.client_core import security_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(security_operations.delete_user_scram_credentials(user))
        )

    @checked_and_shielded
    async def describe_client_quotas(
        self, entity: Mapping[str, str | None] | None = None
    ) -> list[results.ClientQuota]:
        """All quotas, or those whose entity has these parts, such as `{"user": "alice"}`. The name
        None stands for the default of its type."""
        from kcluster.client_core import security_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(security_operations.describe_client_quotas(entity))
        )

    @checked_and_shielded
    async def alter_client_quotas(
        self,
        entity: Mapping[str, str | None],
        changes: Mapping[str, float] | None = None,
        removed: Sequence[str] = (),
    ) -> None:
        """Set the quotas in `changes`, such as `producer_byte_rate`, and remove those in `removed`.

        `entity` has the key `user`, `client-id` or both; the name None stands for the default.
        Other quotas stay as they are. Raises ApiError when a change is refused; then no quota is
        changed."""
        from kcluster.client_core import security_operations  # noqa: PLC0415

        return await self._run(
            self._run_operation(security_operations.alter_client_quotas(entity, changes, removed))
        )
