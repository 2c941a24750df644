"""The rules of a declared queue on one broker, request by request."""

import time

import confluent_kafka
import pytest

from harness import acls, batches, brokers
from harness.acls import ALTER_CONFIGS, GROUP, READ, TOPIC, TOPIC_DENIED, WRITE, Acl
from harness.batches import batch
from harness.cli import Shell
from harness.queues import ACCEPT, GROUP_CONFIG, RELEASE, SETTINGS, Member, Queue, only_partition
from harness.standby import COMPACTED
from harness.transactions import COMMIT
from harness.waiting import eventually
from harness.wire import ERRORS, alter_config, create_topic, produce

pytestmark = [pytest.mark.ottla_only("job queues"), pytest.mark.own_security("the commands use plaintext")]

INVALID_RECORD_STATE = 121
CLEANUP = {"log.retention.check.interval.ms": 200, "log.cleaner.backoff.ms": 200}


@pytest.fixture(scope="module")
def broker():
    with acls.guard(brokers.flavour()(SETTINGS | CLEANUP)) as item:
        yield item


@pytest.fixture
def queue(bootstrap, tmp_path, name):
    return Queue(Shell(tmp_path, bootstrap), bootstrap, name)


def test_a_late_acknowledgement_counts_until_another_worker_has_the_job(queue):
    queue.create("--lock 1s --backoff 0s --prefetch 2").write([b"a", b"b"])
    slow, other = queue.member(), queue.member()
    assert slow.fetch() == {0: 1, 1: 1}
    assert other.fetch(1) == {0: 2}
    assert slow.fetch() == {}
    assert (slow.ack((0, 1, ACCEPT)), other.ack((0, 0, ACCEPT))) == (INVALID_RECORD_STATE, 0)
    assert queue.counts("lag", "dead") == [0, 0]


def test_a_connection_with_a_job_is_not_idle(start_broker, tmp_path):
    bootstrap = start_broker(SETTINGS | {"connections.max.idle.ms": 1500}).bootstrap
    queue = Queue(Shell(tmp_path, bootstrap), bootstrap, "q").create("--lock 12h").write([b"a"])
    member = queue.member()
    assert member.fetch() == {0: 1}
    time.sleep(2.5)
    assert member.ack((0, 0, ACCEPT)) == 0


@pytest.mark.long
@pytest.mark.parametrize("is_alive", [True, False])
def test_a_job_outlasts_an_idle_connection_while_its_worker_heartbeats(broker, queue, is_alive):
    queue.create("--lock 1h --backoff 0s").write([b"a"])
    member, other = queue.member(broker.wire()), queue.member()
    assert member.fetch() == {0: 1}
    time.sleep(11)
    member.wire.close()
    if is_alive:
        member.join()
        assert other.fetch(wait_ms=6000) == {}
        member.wire = broker.wire()
        assert member.ack((0, 0, ACCEPT)) == 0
    else:
        assert eventually(other.fetch, 30) == {0: 2}


@pytest.mark.long
def test_a_success_on_a_new_connection_ends_the_retries_of_a_job_that_another_worker_has_taken(broker, queue):
    queue.create("--lock 8s --backoff 0s").write([b"a"])
    slow, other = queue.member(broker.wire()), queue.member()
    assert (slow.fetch(), eventually(other.fetch)) == ({0: 1}, {0: 2})
    time.sleep(3)
    slow.join()
    slow.wire.close()
    time.sleep(2)
    slow.wire = broker.wire()
    assert slow.ack((0, 0, ACCEPT)) == INVALID_RECORD_STATE
    queue.wait_for(lag=0, dead=0)


def test_the_counts_need_no_worker(queue, client):
    queue.create("--filter kind!=other")
    later, overdue = (b"ottla-deliver-after", b"600000"), (b"ottla-deliver-after", b"-3")
    records = [(None, b"v", [header]) for header in [(b"kind", b"other"), later, overdue] * 400]
    for _ in range(3):
        queue.write(records, timestamps=[int(time.time() * 1000) - 60_000] * len(records))
    producer = client.producer(queue.name)
    producer.write(queue.name, "v")
    producer.finish(COMMIT)
    queue.wait_for(due=1201, delayed=1200, dead=0, estimate=False)
    assert queue.counts("oldest_due_ms")[0] >= 60_000
    queue.shell(f"ottla queue pause {queue.name}")
    queue.wait_for(due=0, available=1201)
    assert queue.member().fetch(wait_ms=200) == {}


def test_deleted_jobs_get_letters(queue, wire):
    queue.create("--backoff 10m").write([b"v"] * 10)
    member = queue.member()
    assert (member.fetch(), member.ack((0, 0, RELEASE))) == ({0: 1}, 0)
    wire.call("DeleteRecords", Topics=[{"Name": queue.name, "Partitions": [{"Offset": 8}]}], TimeoutMs=30_000)
    queue.wait_for(dead=8, due=2, delayed=0)
    assert sorted(queue.letters("offset", "delivery.count", "record.count")) == [("0", "1", None), ("1", "0", "7")]


def test_compacted_jobs_are_dead(queue, wire):
    create_topic(wire, queue.name, configs=COMPACTED | {"ottla.retention.unfinished.bytes": 0})
    queue.create()
    for timestamp in range(1000, 1040, 10):
        queue.write([(b"k", b"v")], timestamps=[timestamp])
    queue.wait_for(dead=2, due=2)


@pytest.mark.long
def test_a_topic_keeps_unfinished_jobs_within_its_limit(queue, client):
    def first_offset():
        request = [{"Name": queue.name, "Partitions": [{"Timestamp": -2, "CurrentLeaderEpoch": -1}]}]
        return client.leader(queue.name).call("ListOffsets", ReplicaId=-1, Topics=request)["Topics"][0]["Partitions"][
            0
        ]["Offset"]

    limits = "segment.ms=1 retention.ms=1ms ottla.retention.unfinished.bytes=3500"
    queue.create().shell(f"ottla config set topic/{queue.name} {limits}")
    for timestamp in range(1000, 1060, 10):
        queue.write([bytes(1000)], timestamps=[timestamp])
    queue.wait_for(dead=2, due=4)
    member = queue.member()
    assert (member.fetch(), member.ack((2, 2, ACCEPT))) == ({2: 1}, 0)
    eventually(lambda: first_offset() == 3, 30)
    assert queue.counts("dead", "due") == [2, 3]


def test_a_group_gets_what_is_produced_between_its_subscription_and_its_first_fetch(bootstrap, wire, topic):
    produce(wire, topic, batch([b"before"]))
    member = Member(bootstrap, topic, topic)
    produce(wire, topic, batch([b"after"]))
    assert member.fetch() == {1: 1}


def test_a_topic_that_is_created_after_the_subscription_starts_at_its_first_record(bootstrap, wire, client, name):
    ids = {"GroupId": name, "MemberId": "early"}
    eventually(
        lambda: (
            client.coordinator(name, 0).call("ShareGroupHeartbeat", **ids, SubscribedTopicNames=[name])["ErrorCode"]
            == 0
        )
    )
    assert wire.call("ShareGroupHeartbeat", **ids, MemberEpoch=-1)["ErrorCode"] == 0
    create_topic(wire, name)
    produce(wire, name, batch([b"v"]))
    assert Member(bootstrap, name, name).fetch() == {0: 1}


@pytest.mark.parametrize("codec", ["gzip", "snappy", "lz4", "zstd"])
def test_one_job_of_a_compressed_batch_is_sent_alone(queue, bootstrap, codec):
    member = queue.create().member()
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": bootstrap, "compression.type": codec, "linger.ms": 60_000}
    )
    producer.list_topics(queue.name, 60)
    for number in range(100):
        producer.produce(queue.name, str(number) * 500)
    assert producer.flush(60) == 0
    [sent] = batches.parse(only_partition(member.wire.receive(member.begin_fetch()))["Records"])
    assert [record[3] for record in sent.records()] == [b"0" * 500]


def test_a_declaration_needs_permission_to_read_and_a_usable_dead_letter_topic(broker, wire, topic):
    def alter(settings):
        return alter_config(acls.connect(broker), GROUP_CONFIG, topic, settings)["ErrorCode"]

    declaration, letters = {"ottla.share.topics": topic}, {"errors.deadletterqueue.topic.name": "dlq.missing"}
    without_read = [Acl(ALTER_CONFIGS, GROUP, topic), Acl(WRITE, TOPIC, "dlq.missing")]
    acls.replace(wire, [*without_read, Acl(READ, TOPIC, topic)])
    assert [alter(declaration), alter(letters)] == [0, ERRORS["INVALID_CONFIG"]]
    acls.replace(wire, without_read)
    assert [alter(change) for change in (declaration, letters, {"ottla.share.filter": "a=b"})] == [TOPIC_DENIED] * 3
    assert alter({"ottla.share.paused": "true"}) == 0
