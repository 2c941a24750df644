"""Known limits of docs/concepts/guarantees.md that need a wrong clock or a changed file."""

import json
import sys

import pytest
from test_cluster_durability import create, kill, on_leader, write
from test_storage_faults import flip, with_records
from world import clock

from harness.cluster import Cluster
from harness.security import Profile
from harness.tools import run
from harness.waiting import eventually
from harness.wire import list_offset

pytestmark = pytest.mark.ottla_only("the clock and the files of a broker")

EIGHT_DAYS_SECONDS = 8 * 24 * 3600
# After a wrong checksum, librdkafka reads on in the middle of the batch and resets its offset. Closing the consumer
# during that reset can block forever, so this process ends without closing it.
PRINT_FIRST_MESSAGE = """
import json, os, sys
from confluent_kafka import Consumer, TopicPartition
consumer = Consumer(json.loads(sys.argv[1]))
consumer.assign([TopicPartition("t", 0, 0)])
message = consumer.poll(30)
print(message.error().name() if message.error() else message.value().decode(), flush=True)
os._exit(0)
"""


def test_a_follower_whose_clock_runs_ahead_expires_records_and_can_still_lead(tmp_path):
    def start_offset():
        return on_leader(cluster, lambda wire: list_offset(wire, "t", -2))["Offset"]

    cluster = Cluster(3, {"log.retention.check.interval.ms": 50})
    follower, wrong = cluster.brokers[2], clock.Clock(clock.build(tmp_path), tmp_path / "clock")
    follower.environment |= wrong.environment()
    with cluster:
        create(cluster, [1, 2, 3])
        write(cluster, 5)
        wrong.set(EIGHT_DAYS_SECONDS)
        eventually(lambda: int(follower.segments("t")[0].stem) == 5, 30)
        wrong.set(0)
        assert cluster.is_whole("t") and start_offset() == 0
        kill(cluster, 1)
        assert (start_offset(), cluster.leader("t")) == (5, 2)


def test_a_changed_byte_reaches_only_consumers_that_check_no_checksum(start_broker):
    def first_message(checks):
        settings = {"bootstrap.servers": broker.bootstrap, "group.id": "g", "check.crcs": checks}
        settings |= Profile.of_suite().librdkafka()
        return run([sys.executable, "-c", PRINT_FIRST_MESSAGE, json.dumps(settings)]).strip()

    broker = with_records(start_broker({"ottla.scrub.enable": "false"}), count=1)
    flip(broker.segments("t")[0])
    assert "y" in first_message(checks="false")
    assert first_message(checks="true") == "_BAD_MSG"
