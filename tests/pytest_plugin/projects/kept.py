"""A consumer runs during all tests, which find the cluster repaired and with its records."""

import pytest


@pytest.fixture(scope="module")
def service(kcluster_session):
    kcluster_session.topic("kept", num_partitions=1).send("first")
    return kcluster_session


@pytest.mark.parametrize("case", [1, 2])
def test_each_case_leaves_a_dead_broker_and_a_fault(service, case):
    assert service.fault.active() == []
    service.fault.link(1, 2, delay=0.001)
    service.kill(leader_of="kept-0")


def test_the_next_test_finds_the_records_and_no_fault(service):
    assert service.fault.active() == []
    assert service.start() == []
    assert [record.value for record in service.topic("kept").records()] == [b"first"]


@pytest.mark.kcluster(brokers=5)
def test_a_mark_cannot_change_it(service):
    pytest.fail("the mark was ignored")


def test_a_failed_test_has_the_report(service):
    service.kill(2)
    pytest.fail("on purpose")
