"""Brokers with the chart's 512 MiB hold the state of docs/reference/limits.md, also while one of three is down."""

import functools
import itertools
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import batches
from harness.cluster import Cluster
from harness.memory import MB, Limited, anonymous_bytes, gauges, used_ratio
from harness.transactions import Client, code
from harness.waiting import eventually
from harness.wire import alter_config, create_topic, produce

pytestmark = [pytest.mark.ottla_only("limits of memory"), pytest.mark.long, pytest.mark.timeout(1_200)]

GROUP_KEY, TRANSACTION_KEY = 0, 1
TOPIC_RESOURCE = 2
FLINK_IDS = 8 * 7 * 24 * 360


@pytest.fixture
def pods(request):
    make = functools.partial(Limited, megabytes=getattr(request, "param", 512))
    with Cluster(3, make=make, defaults={"min.insync.replicas": 2}) as cluster:
        yield cluster


def chunks(items, size):
    items = iter(items)
    return iter(lambda: list(itertools.islice(items, size)), [])


def ask_coordinators(cluster, kind, keys, send):
    """Yields the response to `send(wire, key)` for each key, with many requests in flight."""
    for chunk in chunks(keys, 2_000):
        with cluster.anyone() as wire:
            found = wire.call("FindCoordinator", {"KeyType": kind, "CoordinatorKeys": chunk}, 4)["Coordinators"]
        for node in {row["NodeId"] for row in found}:
            with cluster.brokers[node].wire(timeout=60) as wire:
                for window in chunks((row["Key"] for row in found if row["NodeId"] == node), 100):
                    pending = [send(wire, key) for key in window]
                    yield from map(wire.receive, pending)


def count_listed(cluster, api, field):
    count = 0
    for node in cluster.running():
        with cluster.brokers[node].wire(timeout=120) as wire:
            answer = wire.call(api, {}, 0)
        assert code(answer) == "NONE"
        count += len(answer[field])
    return count


def lose_a_broker(cluster):
    cluster.brokers[3].kill()
    cluster.wait_unlisted(3)


def assert_has_room(cluster, limit):
    for broker in map(cluster.brokers.get, cluster.running()):
        counted = sum(value for name, value in gauges(broker).items() if name.startswith("ottla_memory_used_bytes"))
        ratio, heap, peak = used_ratio(broker, limit), anonymous_bytes(broker), broker.peak_bytes()
        print(f"{ratio:.0%} of the limit; {counted // MB:.0f} MiB counted, {heap // MB} resident, {peak // MB} at most")
        assert ratio < 1 and peak < broker.limit * 3 / 4


def test_a_week_of_flinks_transactional_ids(pods):
    def add(numbers):
        def send(wire, key):
            return wire.send("InitProducerId", {"TransactionalId": key, "TransactionTimeoutMs": 60_000}, 1)

        keys = (f"orders-enrichment-exactly-once-sink-{number % 8}-{number // 8}" for number in numbers)
        assert set(map(code, ask_coordinators(pods, TRANSACTION_KEY, keys, send))) == {"NONE"}

    with Client(pods.bootstrap) as client:
        client.producer("first")
    eventually(lambda: count_listed(pods, "ListTransactions", "TransactionStates") == 1, 60)
    add(range(FLINK_IDS))
    assert_has_room(pods, "transactional_ids")
    lose_a_broker(pods)
    eventually(lambda: count_listed(pods, "ListTransactions", "TransactionStates") == FLINK_IDS + 1, 120)
    add(range(FLINK_IDS, FLINK_IDS + 1_000))
    assert_has_room(pods, "transactional_ids")


@pytest.mark.parametrize("topics", [1, 24])
def test_fifty_thousand_groups_of_24_offsets(pods, topics):
    partitions = [{"PartitionIndex": index} for index in range(24 // topics)]
    offsets = [{"Name": f"orders-{number}", "Partitions": partitions} for number in range(topics)]

    def add(numbers):
        def send(wire, key):
            return wire.send("OffsetCommit", {"GroupId": key, "Topics": offsets}, 6)

        answers = ask_coordinators(pods, GROUP_KEY, (f"anonymous.{number:036}" for number in numbers), send)
        return {code(answer["Topics"][0]["Partitions"][0]) for answer in answers} == {"NONE"}

    for topic in offsets:
        pods.create(topic["Name"], len(partitions))
    eventually(lambda: add(range(500)), 60)
    assert add(range(50_000))
    assert_has_room(pods, "offsets")
    lose_a_broker(pods)
    eventually(lambda: count_listed(pods, "ListGroups", "Groups") == 50_000, 120)
    assert add(range(50_000, 50_500))
    assert_has_room(pods, "offsets")


@pytest.mark.parametrize("pods, count", [(512, 20_000), (128, 5_500)], indirect=["pods"])
def test_many_configured_topics(pods, count):
    names = [f"shop.public.table-{number}" for number in range(count)]

    def partitions(_=None):
        with pods.brokers[1].wire(timeout=120) as wire:
            return {row["Name"]: row["Partitions"][0] for row in wire.call("Metadata", {"Topics": None}, 7)["Topics"]}

    def write_to_all(in_sync):
        eventually(lambda: [len(row["IsrNodes"]) for row in partitions().values()] == [in_sync] * len(names), 300, 2)
        leaders, records = partitions(), batches.batch([bytes(5_000)])
        for node in pods.running():
            with pods.brokers[node].wire(timeout=120) as wire:
                for chunk in chunks((name for name in names if leaders[name]["LeaderId"] == node), 200):
                    data = [{"Name": name, "PartitionData": [{"Records": records}]} for name in chunk]
                    answer = wire.call("Produce", {"Acks": -1, "TimeoutMs": 100_000, "TopicData": data}, 9)
                    assert {code(row["PartitionResponses"][0]) for row in answer["Responses"]} == {"NONE"}

    shape = {"NumPartitions": 1, "ReplicationFactor": 3, "Configs": [{"Name": "retention.ms", "Value": "86400000"}]}
    with pods.brokers[1].wire(timeout=120) as wire:
        for chunk in chunks(names, 500):
            body = {"Topics": [{"Name": name, **shape} for name in chunk], "timeoutMs": 100_000}
            assert set(map(code, wire.call("CreateTopics", body, 4)["Topics"])) == {"NONE"}
        write_to_all(3)
        assert_has_room(pods, "topics")
        lose_a_broker(pods)
        write_to_all(2)
        assert code(alter_config(wire, TOPIC_RESOURCE, names[0], {"retention.ms": 604_800_000})) == "NONE"
    with ThreadPoolExecutor(12) as pool:
        assert set(map(len, pool.map(partitions, range(12)))) == {len(names)}
    pods.brokers[3].launch().wait_ready(300)
    write_to_all(3)
    assert_has_room(pods, "topics")


def compaction_writes(keys):
    """The bytes that the cleaner writes for a topic that has each key twice."""
    per_batch, placeholder = 10_000, b"PREFIX"
    template = batches.batch([(b"%s%04d" % (placeholder, number), b"value") for number in range(per_batch)])

    def batch_of(number):
        body = template[batches.HEADER_BYTES :].replace(placeholder, b"%06d" % number)
        return batches.batch([b""], body=body, count=per_batch, last_offset_delta=per_batch - 1)

    with Limited({"log.cleaner.backoff.ms": 100}, megabytes=512) as broker, broker.wire(timeout=60) as wire:
        create_topic(wire, "t", 1, {"cleanup.policy": "compact"})
        for number in [*range(keys // per_batch)] * 2:
            assert code(produce(wire, "t", batch_of(number))) == "NONE"
        alter_config(wire, TOPIC_RESOURCE, "t", {"segment.bytes": MB})
        assert code(produce(wire, "t", batches.batch([(b"rolls", b"")]))) == "NONE"
        eventually(lambda: "complete=true" in broker.output(), 900, 1)
        assert broker.segments("t")[0].stat().st_size == len(template) * keys // per_batch
        return gauges(broker)["ottla_cleaner_written_bytes_total"]


def test_compacting_ten_times_the_keys_writes_at_most_15_times_the_bytes():
    written = [compaction_writes(keys) for keys in (100_000, 1_000_000, 10_000_000)]
    print(written)
    assert all(more <= 15 * fewer for fewer, more in itertools.pairwise(written))
