"""No reader gets a batch that has changed on the disk, although the scrub is off."""

import pytest
from test_groups_metrics import scrape
from test_storage_faults import flip, with_records

from conftest import wait_for_leader
from harness import batches, queues
from harness import partitions as at
from harness.disks import evict
from harness.transactions import ABORT, READ_COMMITTED, Client, code
from harness.waiting import eventually
from harness.wire import create_topic, fetch, produce

pytestmark = pytest.mark.ottla_only("Kafka sends stored bytes unchecked")

NO_SCRUB = {"ottla.scrub.enable": "false"}
# A byte of each part of a batch.
PLACES = {"offset": 6, "length": 11, "value": 100}


def change(path, position):
    with path.open("r+b") as file:
        file.seek(position)
        [byte] = file.read(1)
        file.seek(position)
        file.write(bytes([byte ^ 4]))


def wait_offline(broker, count=1):
    eventually(lambda: scrape(broker)["ottla_offline_replicas"] == str(count), 30)
    assert scrape(broker)["ottla_damaged_logs_total"] == str(count)


@pytest.mark.parametrize("state", ["running", "evicted", "restarted"])
def test_a_changed_batch_is_not_sent_and_takes_its_replica_offline(start_broker, state):
    broker = start_broker(NO_SCRUB)
    # A running broker has a copy of small batches in its memory.
    sizes = [200, 20_000] if state == "restarted" else [20_000]
    cases = {f"{place}-{size}-{index}": (place, size, index) for place in PLACES for size in sizes for index in (1, 2)}
    with broker.wire() as wire:
        for topic, (_, size, _) in cases.items():
            assert code(create_topic(wire, topic)) == "NONE"
            wait_for_leader(wire, topic)
            assert [code(produce(wire, topic, batches.batch([b"x" * size]))) for _ in range(3)] == ["NONE"] * 3
    if state == "restarted":
        broker.stop()
    for topic, (place, _, index) in cases.items():
        [segment] = broker.segments(topic)
        change(segment, segment.stat().st_size // 3 * index + PLACES[place])
        if state == "evicted":
            evict(segment.parent)
    if state == "restarted":
        broker.restart()
    with broker.wire() as wire:
        for topic, (_, _, index) in cases.items():
            for offset in (index, 0):
                answer = fetch(wire, topic, offset, max_wait_ms=30_000)
                assert code(answer) != "NONE" and not answer["Records"], topic
    wait_offline(broker, len(cases))


def test_records_that_a_waiting_reader_has_received_are_verified_for_a_later_one(start_broker):
    broker = with_records(start_broker(NO_SCRUB), count=0)
    with broker.wire() as wire:
        assert not fetch(wire, "t", 0, max_wait_ms=0)["Records"]
        assert code(produce(wire, "t", batches.batch([b"x" * 300_000]))) == "NONE"
        assert fetch(wire, "t", 0)["Records"]
        flip(broker.segments("t")[0])
        eventually(lambda: code(fetch(wire, "t", 0)) == "KAFKA_STORAGE_ERROR")
    wait_offline(broker)


def test_a_queue_delivers_no_job_at_a_changed_offset(start_broker):
    broker = with_records(start_broker(NO_SCRUB | queues.SETTINGS), count=3)
    change(broker.segments("t")[0], 7)
    with broker.wire() as wire:
        queues.configure(wire, "jobs")
    member = queues.Member(broker.bootstrap, "jobs", "t")

    def is_refused():
        answer = member.wire.receive(member.begin_fetch(wait_ms=100))
        rows = [row for topic in answer["Responses"] for row in topic["Partitions"]]
        if any(row["AcquiredRecords"] for row in rows):
            pytest.fail(f"a job was delivered: {rows[0]['AcquiredRecords']}")
        return any(row["ErrorCode"] for row in rows)

    eventually(is_refused, 30)
    wait_offline(broker)


def test_a_coordinator_loads_no_changed_offset(start_broker):
    broker = with_records(start_broker(NO_SCRUB | {"offsets.topic.num.partitions": 1}), count=1)
    at.commit(broker, "g", "t", 0x0102030405)
    broker.stop()
    [segment] = broker.segments("__consumer_offsets")
    change(segment, segment.read_bytes().index(bytes([1, 2, 3, 4, 5])))
    broker.restart()
    wait_offline(broker)
    with broker.wire() as wire:
        assert code(wire.call("OffsetFetch", {"GroupId": "g", "Topics": None}, 7)) != "NONE"


def test_a_changed_transaction_index_exposes_no_aborted_record_and_is_rebuilt_at_the_next_start(start_broker):
    broker = with_records(start_broker(NO_SCRUB | {"transaction.state.log.num.partitions": 1}), count=0)
    with Client(broker.bootstrap) as client:
        producer = client.producer("p")
        producer.write("t", "aborted")
        producer.finish(ABORT)
        eventually(lambda: client.is_stable("t"))
    [index] = broker.partition_dir("t").glob("*.txnindex")
    # This is the last byte of the producer id.
    change(index, 9)
    with broker.wire() as wire:
        assert code(fetch(wire, "t", 0, isolation_level=READ_COMMITTED, max_wait_ms=30_000)) == "KAFKA_STORAGE_ERROR"
    wait_offline(broker)
    broker.stop()
    broker.restart()
    with Client(broker.bootstrap) as client:
        assert (client.end_offset("t"), client.read("t")) == (2, [])
