"""Transactional producers in a cluster that was recovered from logs of different moments."""

import shutil

import pytest

from harness.recovery import recover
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


def test_a_cut_transaction_log_gives_no_producer_epoch_twice(start_broker):
    broker = start_broker({"transaction.state.log.num.partitions": 1})
    with broker.wire() as wire:
        create_topic(wire, "t")
    commit_each(broker, "a")
    broker.stop()
    (segment,) = broker.segments("__transaction_state")
    intact_bytes = segment.stat().st_size
    commit_each(broker.restart(), "b")
    broker.stop()
    content = bytearray(segment.read_bytes())
    content[intact_bytes + 70] ^= 1
    segment.write_bytes(content)
    assert recover(broker, "--keep-intact-prefix", "__transaction_state-0", "--execute")["mode"] == "new-quorum"
    assert commit_each(broker.restart(), "c") == list("abc")
