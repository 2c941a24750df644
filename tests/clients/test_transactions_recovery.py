"""Transactional producers in a cluster that was recovered from logs of different moments."""

import os
import shutil

import pytest

from harness.disks import simulate_reboot
from harness.recovery import ottla, recover
from harness.transactions import COMMIT, Client
from harness.wire import create_topic

pytestmark = [pytest.mark.ottla_only("ottla recover"), pytest.mark.own_security("the CLI connects in plaintext")]


def commit_each(broker, *values):
    with Client(broker.bootstrap) as client:
        producer = client.producer("x")
        for value in values:
            producer.write("t", value)
            producer.finish(COMMIT)
        return client.read("t")


def test_a_producer_is_not_fenced_by_a_partition_that_is_newer_than_its_coordinator(start_broker, tmp_path):
    broker, older = start_broker({"transaction.state.log.num.partitions": 1}), tmp_path / "older"
    with broker.wire() as wire:
        create_topic(wire, "t")
    commit_each(broker, "a")
    broker.stop()
    shutil.copytree(broker.data_dirs[0], older)
    commit_each(broker.restart(), "b", "c", "d")
    broker.stop()
    shutil.rmtree(older / "t-0")
    shutil.move(broker.partition_dir("t"), older / "t-0")
    broker.data_dirs = [older]
    broker.write_config()
    recover(broker, "--execute")
    assert commit_each(broker.restart(), "e") == list("abcde")


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_a_cut_transaction_log_gives_no_producer_epoch_twice(start_broker, end):
    broker = start_broker({"transaction.state.log.num.partitions": 1})
    with broker.wire() as wire:
        create_topic(wire, "t")
    commit_each(broker, "a")
    broker.stop()
    (segment,) = broker.segments("__transaction_state")
    intact_bytes = segment.stat().st_size
    commit_each(broker.restart(), "b")
    getattr(broker, end)()
    content = bytearray(segment.read_bytes())
    content[intact_bytes + 70] ^= 1
    segment.write_bytes(content)
    assert recover(broker, "--keep-intact-prefix", "__transaction_state-0", "--execute")["mode"] == "repair"
    assert commit_each(broker.restart(), "c") == list("abc")


def test_each_power_loss_gives_a_new_producer_id_and_a_restart_does_not(start_broker):
    def producer_id():
        with broker.wire() as wire:
            return wire.call("DescribeTransactions", TransactionalIds=["x"])["TransactionStates"][0]["ProducerId"]

    broker = start_broker({"transaction.state.log.num.partitions": 1})
    with broker.wire() as wire:
        create_topic(wire, "t")
    expected = commit_each(broker, "a")
    for before, after in ("bc", "de"):
        known = producer_id()
        broker.stop()
        (segment,) = broker.segments("__transaction_state")
        synced_bytes = segment.stat().st_size
        commit_each(broker.restart(), before)
        assert producer_id() == known
        broker.kill()
        simulate_reboot(broker)
        os.truncate(segment, synced_bytes)
        expected += [before, after]
        assert commit_each(broker.restart(), after) == expected
        assert producer_id() > known


def test_a_transaction_that_a_power_loss_took_from_its_coordinator_can_be_aborted(start_broker):
    broker = start_broker({"transaction.state.log.num.partitions": 1})
    with broker.wire() as wire:
        create_topic(wire, "t")
    commit_each(broker, "a")
    broker.stop()
    (segment,) = broker.segments("__transaction_state")
    synced_bytes = segment.stat().st_size
    with Client(broker.restart().bootstrap) as client:
        client.producer("x").write("t", "forgotten")
    broker.kill()
    simulate_reboot(broker)
    os.truncate(segment, synced_bytes)
    with Client(broker.restart().bootstrap) as client:
        client.producer("x")
        assert not client.is_stable("t", 0)
    with broker.wire() as wire:
        (topic,) = wire.call("DescribeProducers", Topics=[{"Name": "t", "PartitionIndexes": [0]}])["Topics"]
    start = topic["Partitions"][0]["ActiveProducers"][0]["CurrentTxnStartOffset"]
    ottla("transaction", "abort", "--topic", "t", "--partition", 0, "--start-offset", start, "-b", broker.bootstrap)
    assert commit_each(broker, "b") == ["a", "b"]
