"""Clients that fail on a control batch without a record can read compacted transactional topics."""

import asyncio

import aiokafka
import kafka
import pytest
from test_compaction import SETTINGS, with_topic

from harness import batches
from harness.transactions import COMMIT, Client, code
from harness.waiting import eventually
from harness.wire import produce

pytestmark = [
    pytest.mark.ottla_only("Kafka retains the last marker of a KIP-890 producer as an empty control batch"),
    pytest.mark.own_security("aiokafka has no defaults that the suite could replace"),
]

CONTROL = 0x20
OPTIONS = {"isolation_level": "read_committed", "auto_offset_reset": "earliest", "fetch_max_wait_ms": 50}


async def read_with_aiokafka(bootstrap, end):
    partition, found = aiokafka.TopicPartition("t", 0), []
    async with aiokafka.AIOKafkaConsumer(bootstrap_servers=bootstrap, **OPTIONS) as consumer:
        consumer.assign([partition])
        while await consumer.position(partition) < end:
            found += (await consumer.getmany(timeout_ms=100)).get(partition, [])
    return {record.key: record.value for record in found}


def read_with_kafka_python(bootstrap, end):
    partition, found = kafka.TopicPartition("t", 0), []
    consumer = kafka.KafkaConsumer(bootstrap_servers=bootstrap, **OPTIONS)
    consumer.assign([partition])
    while consumer.position(partition) < end:
        found += consumer.poll(100).get(partition, [])
    consumer.close()
    return {record.key: record.value for record in found}


def assert_readable(broker, expected):
    with Client(broker.bootstrap) as client:
        end = client.end_offset("t")
    assert asyncio.run(read_with_aiokafka(broker.bootstrap, end)) == expected
    assert read_with_kafka_python(broker.bootstrap, end) == expected


def commit(producer, value):
    if not producer.protocol.is_tv2:
        producer.add(("t", 0))
    body = producer.produce_request("t", "")
    sequence = 0 if producer.protocol.is_tv2 else value
    body["TopicData"][0]["PartitionData"][0]["Records"] = batches.batch(
        [(b"key", b"%d" % value)], producer=(producer.id, producer.epoch, sequence), attributes=batches.TRANSACTIONAL
    )

    def send():
        answer = producer.client.leader("t").call("Produce", body, producer.protocol.produce)
        return answer["Responses"][0]["PartitionResponses"][0]

    assert code(producer.client.request(send)) == "NONE"
    producer.finish(COMMIT)


def test_compaction_leaves_no_marker_without_its_record(start_broker, protocol):
    broker, large = start_broker(SETTINGS), bytes(600_000)
    with with_topic(broker, {"delete.retention.ms": 0}) as wire, Client(broker.bootstrap) as client:
        producer = client.producer("id", protocol)
        # Two large records do not fit into one segment, so that the first marker ends one.
        for number in range(2):
            assert code(produce(wire, "t", batches.batch([(b"%d" % number, large)]))) == "NONE"
            commit(producer, number)
        assert code(produce(wire, "t", batches.batch([(b"key", b"last")]))) == "NONE"

        def markers_after_another_roll():
            produce(wire, "t", batches.batch([(b"filler", large)]))
            stored = [batch for path in broker.segments("t") for batch in batches.parse(path.read_bytes())]
            return [(batch.base_offset, batch.count) for batch in stored if batch.attributes & CONTROL]

        # Without an epoch bump, the producer's last data batch is retained, and with it its marker.
        eventually(lambda: markers_after_another_roll() == ([] if protocol.is_tv2 else [(5, 1)]), 60, 0.2)
    assert_readable(broker, {b"0": large, b"1": large, b"key": b"last", b"filler": large})


def test_the_empty_markers_of_earlier_builds_are_not_served(start_broker):
    broker = start_broker()
    with_topic(broker).close()
    broker.stop()
    marker = {"attributes": CONTROL | batches.TRANSACTIONAL, "producer": (7, 0, -1), "last_offset_delta": 0}
    for base, layout in ((0, "mdmmdm"), (6, "m"), (7, "ddm")):
        data = b"".join(
            batches.batch([], base_offset=offset, leader_epoch=0, **marker)
            if kind == "m"
            else batches.batch([(b"%d" % offset, b"v")], base_offset=offset, leader_epoch=0)
            for offset, kind in enumerate(layout, base)
        )
        (broker.partition_dir("t") / f"{base:020}.log").write_bytes(data)
    assert_readable(broker.start(), dict.fromkeys([b"1", b"4", b"7", b"8"], b"v"))
