"""Transactional producers in a cluster that was recovered from logs of different moments."""

import json
import os
import shutil
import subprocess

import pytest

from harness.disks import simulate_reboot
from harness.recovery import ottla, recover
from harness.transactions import ABORT, COMMIT, TV1, TV2, Client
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
        broker.lose_flush_journal()
        os.truncate(segment, synced_bytes)
        expected += [before, after]
        assert commit_each(broker.restart(), after) == expected
        assert producer_id() > known


def lose_power_in_transaction(broker, client, protocol, forgets=True):
    """Returns a producer that has committed "a" to t, and has written "open" there in its next transaction."""
    with broker.wire() as wire:
        create_topic(wire, "t")
        create_topic(wire, "u")
    producer = client.producer("x", protocol)
    producer.write("t", "a")
    producer.finish(COMMIT)
    client.producer("another id, whose record follows the completion")
    broker.stop()
    (segment,) = broker.segments("__transaction_state")
    synced_bytes = segment.stat().st_size
    broker.restart()
    producer.write("t", "open")
    broker.kill()
    simulate_reboot(broker)
    if forgets:
        broker.lose_flush_journal()
        os.truncate(segment, synced_bytes)
    broker.restart()
    return producer


def problems(broker):
    command = [os.environ["OTTLA_BIN"], "cluster", "health", "-o", "json", "-b", broker.bootstrap]
    return json.loads(subprocess.run(command, capture_output=True, timeout=60, check=False).stdout)["problems"]


@pytest.mark.parametrize("protocol", [TV1, TV2], ids=["KIP-98", "KIP-890"])
def test_a_forgotten_transaction_never_commits_and_health_tells_how_to_abort_it(start_broker, protocol):
    broker = start_broker({"transaction.state.log.num.partitions": 1})
    with Client(broker.bootstrap) as client:
        producer = lose_power_in_transaction(broker, client, protocol)
        if protocol.is_tv2:
            assert producer.produce("u", "open") == "TRANSACTION_ABORTABLE"
            assert producer.end(COMMIT) == "INVALID_TXN_STATE"
            producer.finish(ABORT)
        else:
            assert producer.add(("u", 0)) == {("u", 0): "INVALID_PRODUCER_ID_MAPPING"}
            assert producer.end(COMMIT) == "PRODUCER_FENCED"
            assert producer.init() == "NONE"
        producer.write("t", "b")
        producer.finish(COMMIT)
        assert client.read("t") == ["a"]
        (problem,) = problems(broker)
        assert problem["summary"] == "partition t-0 has a hanging transaction"
        ottla(*problem["next"].strip("`").split()[1:], "-b", broker.bootstrap)
        assert (client.read("t"), problems(broker)) == (["a", "b"], [])


@pytest.mark.parametrize("protocol", [TV1, TV2], ids=["KIP-98", "KIP-890"])
def test_a_transaction_that_survives_a_power_loss_can_commit(start_broker, protocol):
    broker = start_broker({"transaction.state.log.num.partitions": 1})
    with Client(broker.bootstrap) as client:
        producer = lose_power_in_transaction(broker, client, protocol, forgets=False)
        producer.wait_for("Ongoing")
        assert problems(broker) == []
        producer.write("t", "more")
        producer.finish(COMMIT)
        assert client.read("t") == ["a", "open", "more"]
