"""Every replica of a mirror partition can lead, including one that missed a truncation or a deletion."""

import pytest
from confluent_kafka import Consumer, TopicPartition

from harness import batches
from harness import partitions as at
from harness.mirror import Mirror, Refused, offset_range, read_batches
from harness.transactions import Client
from harness.waiting import eventually
from harness.wire import list_offset

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")


def wait_for_identical_replicas(cluster, topic):
    def stored(broker):
        return [batch.data for path in broker.segments(topic) for batch in batches.parse(path.read_bytes())]

    served = [batch.data for batch in read_batches(cluster, topic)]
    eventually(lambda: all(stored(broker) == served for broker in cluster.brokers.values()), 60)


@pytest.fixture
def mirror(start_source, start_mirror):
    """Has copied the records a, b and c of producer 0 to three brokers."""
    source = start_source()
    source.create("t")
    for sequence, value in enumerate("abc"):
        at.write(source, "t", value, producer=(0, 0, sequence))
    item = start_mirror(source, "t", size=3)
    item.wait_copied("t")
    return item


def test_a_position_from_list_offsets_stays_valid_under_a_new_leader(mirror):
    target = mirror.target
    at.elect_next(target, "t")
    with Client(target.bootstrap) as client:
        end = client.request(lambda: list_offset(client.leader("t"), "t", -1))
        at.elect_next(target, "t")
        asked = {"Topics": [{"Topic": "t", "Partitions": [{"Partition": 0, "LeaderEpoch": end["LeaderEpoch"]}]}]}
        found = client.request(
            lambda: client.leader("t").call("OffsetForLeaderEpoch", asked)["Topics"][0]["Partitions"][0]
        )
    assert found["EndOffset"] == end["Offset"] == 3
    consumer = Consumer({"bootstrap.servers": target.bootstrap, "group.id": "g", "auto.offset.reset": "error"})
    consumer.assign([TopicPartition("t", 0, end["Offset"], leader_epoch=end["LeaderEpoch"])])
    for value in "de":
        at.elect_next(target, "t")
        at.write(mirror.source, "t", value)
        assert consumer.poll(60).value() == value.encode()
    consumer.close()


def test_a_follower_forgets_the_producers_of_the_source(mirror):
    mirror.promote("t")
    at.elect_next(mirror.target, "t")
    at.write(mirror.target, "t", "d", producer=(0, 0, 0))
    assert at.text(mirror.target, "t") == "abcd"


def test_a_replica_that_missed_the_deletion_of_a_mirror_topic_discards_its_log(mirror):
    source, target = mirror.source, mirror.target
    target.brokers[3].stop()
    at.delete_topic(source, "t")
    source.create("t")
    at.write(source, "t", "vwxyz")
    at.delete_topic(target, "t")
    target.brokers[3].restart()
    mirror.wait_copied("t")
    at.elect(target, "t", 3)
    assert at.text(target, "t") == "vwxyz"
    wait_for_identical_replicas(target, "t")


def test_a_replica_that_was_down_crosses_offsets_that_the_source_deleted(mirror):
    source, target = mirror.source, mirror.target
    target.brokers[3].stop()
    mirror.pause("t")
    mirror.wait_state("t", "PAUSED")
    at.write(source, "t", "defg")
    assert at.delete_records(source, "t", 6) == "NONE"
    mirror.resume("t")
    mirror.wait_copied("t")
    target.brokers[3].restart()
    at.elect(target, "t", 3)
    eventually(lambda: offset_range(target, "t") == (6, 7), 60)
    at.write(source, "t", "h")
    mirror.assert_equal("t")


def test_a_replica_that_missed_a_failback_gets_the_records_of_the_new_primary(start_source, start_mirror):
    primary = start_source(size=3)
    primary.create("t")
    at.write(primary, "t", "ab")
    forward = start_mirror(primary, "t")
    forward.wait_copied("t")
    forward.fail_over("t")
    at.elect_next(primary, "t")
    at.write(primary, "t", "lost")
    at.write(forward.target, "t", "uvwxyz")
    primary.brokers[3].stop()

    back = Mirror(primary, forward.target, name="back").create()
    with pytest.raises(Refused, match="truncate"):
        back.start("t", existing="align")
    assert at.text(primary, "t") == "ablost"
    back.start("t", existing="truncate").wait_copied("t")
    primary.brokers[3].restart()
    at.elect(primary, "t", 3)
    back.assert_equal("t")
    assert at.text(primary, "t") == "abuvwxyz"
    wait_for_identical_replicas(primary, "t")
