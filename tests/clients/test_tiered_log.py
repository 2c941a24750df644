"""One log across both tiers, on a single broker."""

import contextlib
import json
import shutil
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import batches, queues
from harness import partitions as at
from harness.mirror import metric
from harness.tiers import (
    EARLIEST,
    EARLIEST_LOCAL,
    EARLIEST_PENDING,
    LATEST_TIERED,
    MARKS,
    MAX_TIMESTAMP,
    TIERED,
    numbered,
)
from harness.tools import KafkaTools
from harness.transactions import ABORT, COMMIT, Client, code
from harness.waiting import eventually
from harness.wire import create_topic, fetch

pytestmark = MARKS
HOUR_MS = 3_600_000


@pytest.fixture
def cluster(start_tiered, bucket_dir):
    return start_tiered(bucket_dir.settings() | {"ottla.tier.collection.interval.ms": 500})


def now_ms():
    return int(time.time() * 1000)


def consume(cluster, topic, count, isolation="read_committed"):
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "reader", "isolation.level": isolation})
    with contextlib.closing(consumer):
        consumer.assign([TopicPartition(topic, 0, 0)])
        return [message.value().decode() for message in consumer.consume(count, 60)]


def test_real_clients_read_an_existing_topic_from_the_bucket_after_a_crash(start_tiered, bucket):
    cluster = start_tiered(bucket.settings() | {"ottla.tier.object.bytes": 200_000})
    cluster.create("t", 1, 1)
    sent = numbered(0, 5000, 200)
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "batch.num.messages": 7})
    for value in sent:
        producer.produce("t", value)
    assert producer.flush(60) == 0
    assert at.configure(cluster, "t", TIERED) == "NONE"
    cluster.wait_remote("t")
    cluster.brokers[1].kill()
    cluster.brokers[1].restart()

    assert [cluster.offset("t", kind) for kind in (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING)] == [
        0,
        5000,
        4999,
        5000,
    ]
    assert cluster.local_bytes(1, "t") == 0
    assert consume(cluster, "t", 5000) == sent
    tools = KafkaTools(cluster.bootstrap)
    assert tools("console-consumer", "--topic", "t", "--from-beginning", "--max-messages", 5000).split()[-5000:] == sent
    assert tools("get-offsets", "--topic", "t", "--time", "latest-tiered").strip() == "t:0:4999"
    [described] = json.loads(cluster.run("cluster tiers -o json"))
    assert described["remote_bytes"] > 1_000_000
    assert described["pending_bytes"] == 0
    assert metric(cluster, "ottla_tier_cache_downloads_total") == len(bucket.names("/objects/"))


def test_an_aborted_transaction_that_spans_objects_stays_hidden(cluster, bucket_dir):
    cluster.topic("t")
    with Client(cluster.bootstrap) as client:
        aborting, committing = client.producer("a"), client.producer("c")
        for value in numbered(0, 6):
            aborting.write("t", "x" * 1000)
            committing.write("t", value)
        committing.finish(COMMIT)
        time.sleep(0.5)
        assert bucket_dir.files("/objects/") == []
        aborting.finish(ABORT)
        aborting.write("t", "again")
        aborting.finish(COMMIT)
        cluster.wait_remote("t")
        assert len(bucket_dir.files("/objects/")) >= 4
        assert client.read("t") == [*numbered(0, 6), "again"]
    assert consume(cluster, "t", 7) == [*numbered(0, 6), "again"]
    assert len(consume(cluster, "t", 13, "read_uncommitted")) == 13


def test_lookups_by_time_search_both_tiers(cluster):
    cluster.topic("t")
    base = now_ms() - HOUR_MS
    for stamps in ([10, 20], [90, 30], [40, 70], [50, 60]):
        at.send(cluster, "t", batches.batch([b"v" * 1500] * 2, timestamps=[base + stamp for stamp in stamps]))
    cluster.wait_remote("t")
    at.configure(cluster, "t", {"local.retention.ms": -2})
    at.write(cluster, "t", "v", timestamps=[base + 65])
    assert [cluster.offset("t", base + stamp) for stamp in (0, 15, 21, 90, 91)] == [0, 1, 2, 2, -1]
    assert cluster.offset("t", MAX_TIMESTAMP) == 2
    assert at.delete_records(cluster, "t", 3) == "NONE"
    assert [cluster.offset("t", base + stamp) for stamp in (0, 31, 65, 71)] == [3, 4, 5, -1]
    assert cluster.offset("t", MAX_TIMESTAMP) == 5
    assert at.delete_records(cluster, "t", 6) == "NONE"
    assert [cluster.offset("t", base + 61), cluster.offset("t", MAX_TIMESTAMP)] == [8, 8]


def test_the_age_of_a_lag_comes_from_the_bucket(cluster):
    cluster.topic("t")
    cluster.write_remote("t", "ab", timestamps=[now_ms() - HOUR_MS])
    at.commit(cluster, "g", "t", 1)
    eventually(lambda: 3600 <= metric(cluster, "ottla_group_lag_seconds") < 3700)


def test_delete_records_reaches_the_bucket_and_survives_a_crash(cluster, bucket_dir):
    cluster.topic("t")
    cluster.write_remote("t", numbered(0, 12, 3000))
    assert at.delete_records(cluster, "t", 7) == "NONE"
    cluster.brokers[1].kill()
    cluster.brokers[1].restart()
    assert cluster.values("t") == numbered(7, 12, 3000)
    eventually(lambda: len(bucket_dir.files("/objects/")) == 5)
    with cluster.anyone() as wire:
        assert code(fetch(wire, "t", 6)) == "OFFSET_OUT_OF_RANGE"


def test_a_record_of_the_year_2100_holds_back_neither_retention(cluster, bucket_dir):
    cluster.topic("t", {"message.timestamp.after.max.ms": 2**62})
    cluster.write_remote("t", "a", timestamps=[4_102_444_800_000])
    cluster.write_remote("t", "b")
    at.configure(cluster, "t", {"retention.ms": 500})
    eventually(lambda: cluster.offset("t", EARLIEST) == 2 and not bucket_dir.files("/objects/"))
    at.configure(cluster, "t", {"retention.ms": -1})
    cluster.write_remote("t", "c")
    assert cluster.values("t") == ["c"]


def test_retention_by_size_reaches_into_the_pages_of_a_long_manifest(cluster, bucket_dir):
    cluster.topic("t")
    sent = numbered(0, 200, 3000)
    cluster.write_remote("t", sent)
    assert len(bucket_dir.files("/objects/")) == 202
    assert cluster.values("t") == sent
    at.configure(cluster, "t", {"retention.bytes": 50 * len(batches.batch([sent[0].encode()]))})
    eventually(lambda: len(bucket_dir.files("/objects/")) == 50)
    assert cluster.values("t") == sent[150:]


def test_turning_tiering_off_needs_consent_and_empties_the_folder(cluster, bucket_dir):
    cluster.topic("t")
    cluster.write_remote("t", "ab")
    assert at.configure(cluster, "t", {"remote.storage.enable": None}) == "INVALID_CONFIG"
    cluster.run("config set topic/t remote.log.copy.disable=true local.retention.ms=-2 local.retention.bytes=-2")
    time.sleep(0.3)
    at.write(cluster, "t", numbered(0, 9))
    time.sleep(0.5)
    assert cluster.offset("t", EARLIEST_PENDING) == 2
    assert cluster.values("t") == ["a", "b", *numbered(0, 9)]

    cluster.run("config set topic/t remote.storage.enable=false remote.log.delete.on.disable=true")
    assert cluster.offset("t", EARLIEST) == 2
    old = bucket_dir.files("/topics/")
    assert at.configure(cluster, "t", TIERED | {"remote.log.copy.disable": None}) == "NONE"
    cluster.wait_remote("t")
    eventually(lambda: not any(path.exists() for path in old) and metric(cluster, "ottla_tier_retired_folders") == 0)
    assert cluster.values("t") == numbered(0, 9)


def test_settings_that_cannot_be_kept_are_refused(cluster):
    refusals = [
        ({"cleanup.policy": "compact,delete"}, "compacted"),
        ({"retention.ms": 100}, "local.retention.ms (200) must not exceed retention.ms (100)"),
        ({"retention.bytes": 5, "local.retention.bytes": -1}, "must not exceed retention.bytes"),
        ({"remote.log.copy.disable": "true"}, "must be -2"),
        ({"ottla.delivery.max.delay.ms": 1000}, "must be at least ottla.delivery.max.delay.ms"),
    ]
    cluster.topic("existing")
    with cluster.anyone() as wire:
        for settings, reason in refusals:
            assert reason in create_topic(wire, "t", 1, TIERED | settings)["ErrorMessage"]
            assert at.configure(cluster, "existing", settings) == "INVALID_CONFIG"
    assert "cannot be compacted" in cluster.run("config set brokers log.cleanup.policy=compact", status=1)


@pytest.mark.parametrize("damage", ["is missing", "has a wrong checksum", "is too short"])
def test_damage_in_the_bucket_is_named_and_never_skipped(cluster, bucket_dir, damage):
    cluster.topic("t")
    sent = numbered(0, 4, 3000)
    cluster.write_remote("t", sent[:3])
    last = bucket_dir.files("/objects/")[2]
    intact = last.read_bytes()
    if damage == "is missing":
        last.unlink()
        # The collection finds this without a reader.
        cluster.wait_problem("offsets 2 to 2")
    else:
        # No checksum of a batch covers its base offset.
        last.write_bytes(intact[:100] if damage == "is too short" else b"\1" + intact[1:])
    with cluster.anyone() as wire:
        assert code(fetch(wire, "t", 2)) == "KAFKA_STORAGE_ERROR"
    assert damage in cluster.wait_problem("offsets 2 to 2 cannot be read")
    cluster.write_remote("t", sent[3:])
    last.write_bytes(intact)
    cluster.wait_healthy()
    assert cluster.values("t") == sent


def test_objects_are_kept_if_their_manifests_are_lost(cluster, bucket_dir):
    cluster.topic("t")
    cluster.write_remote("t", "ab")
    cluster.brokers[1].stop()
    objects = bucket_dir.files("/objects/")
    shutil.rmtree(bucket_dir.files("/manifests/")[0].parent)
    cluster.brokers[1].restart()
    at.write(cluster, "t", "c")
    cluster.wait_problem("offsets 0 to 1 cannot be read")
    assert bucket_dir.files("/objects/") == objects
    assert [cluster.offset("t", EARLIEST), cluster.offset("t", EARLIEST_LOCAL)] == [0, 2]


def test_a_log_that_was_copied_without_its_hidden_files_finds_its_start_again(cluster):
    cluster.topic("t")
    cluster.write_remote("t", "ab")
    cluster.brokers[1].stop()
    for hidden in cluster.brokers[1].partition_dir("t").glob(".ottla_*"):
        hidden.unlink()
    cluster.brokers[1].restart()
    eventually(lambda: cluster.values("t") == ["a", "b"])


def test_a_queue_gets_each_remote_record_once_despite_an_outage(start_tiered, proxied, bucket_proxy):
    cluster = start_tiered(proxied)
    cluster.topic("t")
    at.write(cluster, "t", "old", timestamps=[now_ms() - 2 * HOUR_MS])
    cluster.write_remote("t", numbered(3, 12))
    with cluster.anyone() as wire:
        queues.configure(wire, "all", {"share.record.lock.duration.ms": 1000})
        queues.configure(wire, "recent", {"share.auto.offset.reset": "by_duration:PT1H"})
    with bucket_proxy.holding():
        member = queues.Member(cluster.bootstrap, "all", "t")
        assert member.fetch(wait_ms=1500) == {}
    deliveries = []
    while len(deliveries) < 12:
        fetched = member.fetch()
        assert member.ack((min(fetched), max(fetched), queues.ACCEPT)) == 0
        deliveries += fetched.items()
    assert deliveries == [(offset, 1) for offset in range(12)]
    assert min(queues.Member(cluster.bootstrap, "recent", "t").fetch()) == 3


@pytest.mark.long
@pytest.mark.timeout(600)
def test_the_health_check_names_a_hanging_transaction_that_blocks_uploads(start_tiered, bucket_dir):
    unverified = {"transaction.partition.verification.enable": "false", "transaction.max.timeout.ms": 1000}
    cluster = start_tiered(bucket_dir.settings() | unverified)
    cluster.topic("t")
    cluster.write_remote("t", "a")
    records = batches.batch([b"hanging"], producer=(4242, 0, 0), attributes=batches.TRANSACTIONAL)
    data = [{"Name": "t", "PartitionData": [{"Index": 0, "Records": records}]}]
    with cluster.anyone() as wire:
        wire.call("Produce", {"TransactionalId": "late", "Acks": -1, "TimeoutMs": 30_000, "TopicData": data}, 9)
    at.write(cluster, "t", "b")
    # A transaction counts as late five minutes after the longest timeout.
    eventually(lambda: "producer 4242 has left a transaction open at offset 1" in cluster.problems(), 450, pause=10)
    assert cluster.offset("t", EARLIEST_PENDING) == 1
    cluster.run("transaction abort --topic t --partition 0 --start-offset 1")
    cluster.wait_remote("t")
    assert consume(cluster, "t", 2) == ["a", "b"]
