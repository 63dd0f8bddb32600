"""A broker that outlives an unclean election gives out no producer id that the election fences."""

from __future__ import annotations

from msgspec.structs import replace

from kcluster.basics.process_ids import COORDINATOR
from kcluster.core.broker.producer_ids import ASK_AGAIN_MS
from kcluster.core.metadata.records import UncleanElection
from kcluster.wire.bus import servers as bus
from tests.support.core.broker.transactions_harness import STATE, Transactions, initialize


def elect_uncleanly(transactions):
    state = transactions.harness[1].core.state.image.partition(STATE)
    election = UncleanElection(leader_epoch=1, next_producer_id=2000)
    transactions.harness.commit_metadata(
        replace(state, leader_epoch=1, partition_epoch=1, last_unclean_election=election)
    )
    transactions.settle()
    transactions.first_producer_id = 2000


def test_the_rest_of_an_earlier_block_is_skipped():
    transactions = Transactions()
    assert transactions.begin().id == 1000
    elect_uncleanly(transactions)
    assert transactions.begin().id == 2000


def test_an_earlier_block_that_arrives_late_is_skipped():
    transactions = Transactions()
    broker = transactions.harness[1]
    broker.send_request(replace(initialize(), transactional_id=None), 5)
    [first] = broker.take_messages(bus.AllocateProducerIds)
    elect_uncleanly(transactions)
    broker.receive(COORDINATOR, bus.ProducerIdBlock(first.request, 1000, 10))
    transactions.harness.wait(2 * ASK_AGAIN_MS)
    second = broker.take_messages(bus.AllocateProducerIds)[0]
    broker.receive(COORDINATOR, bus.ProducerIdBlock(second.request, 2000, 10))
    assert broker.answer().producer_id == 2000
