"""Share groups with Java, franz-go, librdkafka and Kafka's tools. A queue is a topic and a group of the same name."""

import contextlib
import functools
import json
import os
import re

import confluent_kafka
import pytest

from harness import batches, brokers
from harness.share_consumers import LibrdkafkaConsumer, Options, ProbeConsumer, java_probe, probe
from harness.transactions import ABORT, COMMIT
from harness.waiting import eventually
from harness.wire import alter_config, describe_config, produce

GROUP_RESOURCE = 32
SHARE_GROUPS = "consumer.group.ShareGroupCommand"
SETTINGS = {
    "group.share.heartbeat.interval.ms": 100,
    "group.share.min.heartbeat.interval.ms": 100,
    "group.share.assignment.interval.ms": 0,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
}

java_only = pytest.mark.parametrize("consumer_of", ["java"], indirect=True)
without_librdkafka = pytest.mark.parametrize("consumer_of", ["java", "franz-go"], indirect=True)


@pytest.fixture(scope="module")
def broker():
    with brokers.flavour()(SETTINGS) as item:
        yield item


@pytest.fixture(scope="module")
def libraries(broker):
    go_probe = probe([f"{os.environ['OTTLA_TEST_GO']}/shareprobe", broker.bootstrap])
    with java_probe("ShareProbe", broker.bootstrap) as java, go_probe as franz:
        yield {
            "java": functools.partial(ProbeConsumer, java),
            "franz-go": functools.partial(ProbeConsumer, franz),
            "librdkafka": functools.partial(LibrdkafkaConsumer, broker.bootstrap),
        }


@pytest.fixture(params=["java", "franz-go", "librdkafka"])
def consumer_of(request, libraries):
    return lambda queue, **options: contextlib.closing(libraries[request.param](queue.name, Options(**options)))


@pytest.fixture(scope="module")
def offline_tool():
    with java_probe("ToolProbe") as call:
        yield lambda main, *arguments: call(f"org.apache.kafka.tools.{main}", *arguments)


@pytest.fixture
def tool(offline_tool, bootstrap):
    security = ["--command-config", path] if (path := os.environ.get("TEST_CLIENT_PROPERTIES")) else []
    return lambda main, *arguments: offline_tool(main, "--bootstrap-server", bootstrap, *security, *arguments)


class Queue:
    def __init__(self, wire, name):
        self.wire, self.name = wire, name
        self.set("share.auto.offset.reset", "earliest")

    def set(self, key, value):
        assert alter_config(self.wire, GROUP_RESOURCE, self.name, {key: value})["ErrorCode"] == 0
        eventually(lambda: describe_config(self.wire, GROUP_RESOURCE, self.name)[1][key]["Value"] == value)

    def write(self, offsets):
        """Appends one batch, in which each value names its offset."""
        answer = produce(self.wire, self.name, batches.batch([f"v{offset}".encode() for offset in offsets]))
        assert (answer["ErrorCode"], answer["BaseOffset"]) == (0, offsets[0])

    def progress(self):
        answer = self.wire.call("DescribeShareGroupOffsets", Groups=[{"GroupId": self.name, "Topics": None}])
        partition = answer["Groups"][0]["Topics"][0]["Partitions"][0]
        return partition["StartOffset"], partition["Lag"]

    def wait_for(self, start_offset, lag=0):
        def has_progress():
            assert self.progress() == (start_offset, lag)
            return True

        eventually(has_progress)


@pytest.fixture
def queue(wire, topic):
    return Queue(wire, topic)


def deliveries(offsets, delivery_count=1):
    return [(offset, delivery_count, f"v{offset}") for offset in offsets]


def receive(consumer):
    return eventually(consumer.poll, 30, pause=0)


def settle(consumer, count, kind_of=lambda _: "ACCEPT"):
    """Receives and acknowledges at least `count` deliveries, and returns them."""
    received = []
    while len(received) < count:
        for delivery in receive(consumer):
            consumer.acknowledge(delivery.offset, kind_of(delivery))
            received.append(delivery)
        consumer.commit()
    return received


def test_a_poll_or_a_commit_accepts_records_implicitly(consumer_of, queue):
    with consumer_of(queue, acknowledgement_mode="implicit") as consumer:
        queue.write(range(3))
        assert receive(consumer) == deliveries(range(3))

        def is_accepted_after_a_poll():
            received.extend(consumer.poll())
            return queue.progress() == (3, 0)

        # Java sends the acceptance with its next fetch, and sends none if one in flight returns records.
        received = []
        eventually(is_accepted_after_a_poll)
        assert received == []
        queue.write(range(3, 5))
        assert receive(consumer) == deliveries(range(3, 5))
        queue.wait_for(3, lag=2)
        consumer.commit()
        queue.wait_for(5)


def test_only_a_released_record_returns_and_only_until_the_delivery_limit(consumer_of, queue):
    kinds = ["ACCEPT", "RELEASE", "REJECT", "ACCEPT"]
    queue.set("share.delivery.count.limit", "3")
    queue.write(range(4))
    with consumer_of(queue) as consumer:
        received = settle(consumer, 6, lambda delivery: kinds[delivery.offset])
        assert received == deliveries(range(4)) + deliveries([1], 2) + deliveries([1], 3)
        queue.wait_for(4)
        queue.write([4])
        assert settle(consumer, 1) == deliveries([4])


@without_librdkafka
def test_a_renewed_record_stays_unfinished_with_its_consumer(consumer_of, queue, request):
    queue.write(range(2))
    with consumer_of(queue) as consumer:
        assert settle(consumer, 2, lambda delivery: ["ACCEPT", "RENEW"][delivery.offset]) == deliveries(range(2))
        queue.wait_for(1, lag=1)
        # Java returns a renewed record from the next poll, whereas that poll would accept it in franz-go.
        if request.node.callspec.params["consumer_of"] == "java":
            assert receive(consumer) == deliveries([1])
        consumer.acknowledge(1, "RELEASE")
        consumer.commit()
        assert settle(consumer, 1) == deliveries([1], 2)


@without_librdkafka
def test_the_record_limit_mode_splits_a_batch(consumer_of, queue):
    queue.write(range(10))
    with consumer_of(queue, acquire_mode="record_limit", max_records=4) as consumer:
        for offsets in (range(4), range(4, 8), range(8, 10)):
            assert settle(consumer, 1) == deliveries(offsets)
    queue.wait_for(10)


def test_the_batch_optimized_mode_delivers_batches_above_the_limit(consumer_of, queue):
    queue.write(range(10))
    queue.write(range(10, 20))
    with consumer_of(queue, max_records=4) as consumer:
        assert settle(consumer, 20) == deliveries(range(20))
    queue.wait_for(20)


def test_one_record_of_a_compressed_batch_is_retried_alone(consumer_of, queue, bootstrap, client):
    values = []
    for codec in ("gzip", "snappy", "lz4", "zstd"):
        settings = {"bootstrap.servers": bootstrap, "compression.type": codec, "linger.ms": 60_000}
        producer = confluent_kafka.Producer(settings)
        producer.list_topics(queue.name, 60)
        for number in range(3):
            values.append(f"{codec}{number}" * 100)
            producer.produce(queue.name, values[-1])
        assert producer.flush(60) == 0
    assert {batch.attributes & 7 for batch in client.batches(queue.name)} == {1, 2, 3, 4}
    retried = [1, 4, 7, 10]

    def kind_of(delivery):
        return "RELEASE" if delivery.offset in retried and delivery.delivery_count == 1 else "ACCEPT"

    expected = [(offset, 1, value) for offset, value in enumerate(values)]
    expected += [(offset, 2, values[offset]) for offset in retried]
    with consumer_of(queue) as consumer:
        assert sorted(settle(consumer, 16, kind_of)) == sorted(expected)
    queue.wait_for(12)


@pytest.mark.parametrize(("level", "offsets"), [("read_committed", [0, 4, 6]), ("read_uncommitted", [0, 2, 4, 6])])
def test_the_isolation_level_decides_on_aborted_records(consumer_of, queue, client, level, offsets):
    queue.set("share.isolation.level", level)
    producer = client.producer(queue.name)
    for value, result in (("v0", COMMIT), ("v2", ABORT), ("v4", COMMIT)):
        producer.write(queue.name, value)
        producer.finish(result)
    queue.write([6])
    with consumer_of(queue) as consumer:
        assert settle(consumer, len(offsets)) == deliveries(offsets)
    queue.wait_for(7)


@pytest.mark.ottla_only("Kafka counts a delivery for each record that a closing consumer holds")
@pytest.mark.parametrize("mode", ["implicit", "explicit"])
def test_clean_restarts_use_up_no_deliveries(consumer_of, queue, mode):
    # franz-go also prefetches the next records, and releases them as it closes.
    for start in range(0, 60, 20):
        queue.write(range(start, start + 20))
    for _ in range(6):
        with consumer_of(queue, acknowledgement_mode=mode, max_records=5) as consumer:
            assert receive(consumer)[:5] == deliveries(range(5))
    with consumer_of(queue) as consumer:
        assert settle(consumer, 60) == deliveries(range(60))


def test_a_committed_release_counts_across_a_restart(consumer_of, queue):
    queue.write([0])
    with consumer_of(queue) as consumer:
        settle(consumer, 1, lambda _: "RELEASE")
    with consumer_of(queue) as consumer:
        assert settle(consumer, 1)[0].delivery_count > 1


def table(output):
    """The rows of a tool's table by the names of its columns. The id in brackets after a coordinator is dropped."""
    header, *rows = [line.split() for line in re.sub(r"\(\w+\)", "", output).splitlines() if line.strip()]
    return [dict(zip(header, row, strict=True)) for row in rows]


@java_only
def test_kafka_share_groups_describes_a_group(consumer_of, queue, tool, bootstrap):
    describe = functools.partial(tool, SHARE_GROUPS, "--describe", "--group", queue.name)
    queue.write(range(5))
    with consumer_of(queue) as consumer:
        settle(consumer, 5, lambda delivery: "RELEASE" if delivery.offset in (2, 4) else "ACCEPT")
        assert queue.name in tool(SHARE_GROUPS, "--list").split()
        assert {"GROUP": queue.name, "STATE": "Stable"} in table(tool(SHARE_GROUPS, "--list", "--state"))
        assert {"GROUP": queue.name, "TYPE": "Share", "PROTOCOL": "share"} in table(tool("GroupsCommand", "--list"))
        assert queue.name not in tool("consumer.group.ConsumerGroupCommand", "--list").split()
        (offsets,) = table(describe("--offsets", "--verbose"))
        assert (offsets["TOPIC"], offsets["START-OFFSET"], offsets["LAG"]) == (queue.name, "2", "2")
        (member,) = table(describe("--members", "--verbose"))
        assert (member["HOST"], member["ASSIGNMENT"]) == ("/127.0.0.1", f"{queue.name}:0")
        (state,) = table(describe("--state", "--verbose"))
        assert (state["COORDINATOR"], state["STATE"], state["#MEMBERS"]) == (bootstrap, "Stable", "1")
    assert "Empty" in describe("--state")


@java_only
def test_kafka_share_groups_resets_and_deletes(consumer_of, queue, tool):
    def expect(offsets):
        with consumer_of(queue) as consumer:
            assert settle(consumer, len(offsets)) == deliveries(offsets)

    change = functools.partial(tool, SHARE_GROUPS, "--group", queue.name)
    queue.write(range(3))
    expect(range(3))
    change("--reset-offsets", "--topic", queue.name, "--to-earliest", "--execute")
    queue.wait_for(0, lag=3)
    expect(range(3))
    queue.write([3])
    change("--reset-offsets", "--all-topics", "--to-latest", "--execute")
    queue.write([4])
    expect([4])
    assert "Successful" in change("--delete-offsets", "--topic", queue.name)
    expect(range(5))
    assert "was successful" in change("--delete")
    assert queue.name not in tool(SHARE_GROUPS, "--list").split()
    expect(range(5))


def test_the_console_share_consumer_releases_and_accepts(queue, tool):
    arguments = ["--topic", queue.name, "--group", queue.name, "--max-messages", 2]
    arguments += ["--formatter-property", "print.delivery=true"]
    queue.write(range(2))
    output = tool("consumer.ConsoleShareConsumer", *arguments, "--release")
    assert output.split() == ["Delivery:1", "v0", "Delivery:1", "v1"]
    output = tool("consumer.ConsoleShareConsumer", *arguments)
    # The tool sends its releases as it closes, and in Ottla a record's first closes use no delivery.
    count = 1 if brokers.flavour() is brokers.Ottla else 2
    assert output.split() == [f"Delivery:{count}", "v0", f"Delivery:{count}", "v1"]
    queue.wait_for(2)


def test_the_performance_test_shares_a_partition_between_threads(queue, tool):
    for start in range(0, 5000, 100):
        queue.write(range(start, start + 100))
    arguments = ["--topic", queue.name, "--group", queue.name, "--num-records", 5000, "--threads", 3]
    header, *_, total = tool("ShareConsumerPerformance", *arguments, "--timeout", 60_000).strip().splitlines()
    assert dict(zip(header.split(", "), total.split(", "), strict=True))["data.consumed.in.nMsg"] == "5000"
    queue.wait_for(5000)


def test_the_verifiable_share_consumer_has_every_record_confirmed(queue, tool):
    queue.write(range(20))
    arguments = ["--topic", queue.name, "--group-id", queue.name, "--max-messages", 20]
    output = tool("VerifiableShareConsumer", *arguments, "--acknowledgement-mode", "sync")
    events = [json.loads(line) for line in output.strip().splitlines()]
    assert sum(item["count"] for item in events if item["name"] == "offsets_acknowledged" and item["success"]) == 20
    queue.wait_for(20)


@java_only
def test_dump_log_decodes_the_group_and_its_state(consumer_of, queue, broker, offline_tool):
    def latest_by_type(topic, decoder):
        files = ",".join(map(str, broker.segments(topic)))
        output = offline_tool("DumpLogSegments", "--files", files, decoder)
        records = re.findall(r"^\| .* key: (\{.*\}) payload: (\{.*\}|<DELETE>)$", output, re.MULTILINE)
        assert len(records) == sum(map(int, re.findall(r" count: (\d+)", output))), output
        own = [(key, value) for key, value in records if f'"{queue.name}"' in key and value != "<DELETE>"]
        return {int(json.loads(key)["type"]): json.loads(value)["data"] for key, value in own}

    queue.write(range(3))
    with consumer_of(queue) as consumer:
        settle(consumer, 3, lambda delivery: "RELEASE" if delivery.offset == 1 else "ACCEPT")
        state = latest_by_type("__share_group_state", "--share-group-state-decoder")
        group = latest_by_type("__consumer_offsets", "--offsets-decoder")
    assert set(state) == {0, 1}
    assert {"firstOffset": 1, "lastOffset": 1, "deliveryState": 0, "deliveryCount": 1} in state[1]["stateBatches"]
    assert set(group) == set(range(10, 16))
    assert group[10]["subscribedTopicNames"] == [queue.name]
    assert [topic["partitions"] for topic in group[15]["initializedTopics"]] == [[0]]
