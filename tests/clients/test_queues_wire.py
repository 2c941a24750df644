"""Share groups on one broker, request by request."""

import time

import pytest

from harness import acls, brokers, quotas
from harness.acls import ALTER_CONFIGS, GROUP, GROUP_DENIED, READ, TOPIC, TOPIC_DENIED, WRITE, Acl
from harness.batches import batch
from harness.cluster import Cluster
from harness.queues import (
    ACCEPT,
    GROUP_CONFIG,
    REJECT,
    RELEASE,
    SETTINGS,
    Member,
    configure,
    deliveries,
    only_partition,
)
from harness.transactions import ABORT, COMMIT, Client
from harness.waiting import eventually
from harness.wire import ERRORS, alter_config, create_topic, produce

pytestmark = [
    pytest.mark.ottla_only("the tests include Ottla's remedies and extensions"),
    pytest.mark.own_security("the broker has its own users"),
]

INVALID_REQUEST, INVALID_RECORD_STATE, SESSION_NOT_FOUND, INVALID_SESSION_EPOCH, SESSION_LIMIT = 42, 121, 122, 123, 133
DEAD_LETTER_TOPIC, COPY = "errors.deadletterqueue.topic.name", "errors.deadletterqueue.copy.record.enable"


@pytest.fixture(scope="module")
def broker():
    with acls.guard(brokers.flavour()(dict(SETTINGS))) as item:
        yield item


@pytest.fixture
def join(bootstrap, wire, topic):
    """Adds a member to the group that is named like the topic."""
    configure(wire, topic)
    return lambda connection=None: Member(bootstrap, topic, topic, connection)


def fill(wire, topic, records, **options):
    assert produce(wire, topic, batch([b"v"] * records), **options)["ErrorCode"] == 0


def test_each_record_is_locked_for_one_member_until_it_is_acknowledged(wire, topic, join):
    fill(wire, topic, 5)
    first, second = join(), join()
    assert (first.fetch(3), second.fetch(2, ShareAcquireMode=0)) == ({0: 1, 1: 1, 2: 1}, {3: 1, 4: 1})
    assert second.ack((2, 3, ACCEPT)) == INVALID_RECORD_STATE
    assert first.ack((0, 2, ACCEPT, RELEASE, REJECT)) == 0
    assert second.fetch(acks=[(3, 4, ACCEPT)]) == {1: 2}
    assert first.progress() == (1, 1)


def test_malformed_requests_change_nothing(wire, topic, join):
    fill(wire, topic, 3)
    member = join()
    assert member.call("ShareFetch", ShareSessionEpoch=1)["ErrorCode"] == SESSION_NOT_FOUND
    assert member.call("ShareFetch", [(0, 0, ACCEPT)], ShareSessionEpoch=0)["ErrorCode"] == INVALID_REQUEST
    assert len(member.fetch()) == 3
    for epoch in (0, 7, -2):
        assert member.call("ShareAcknowledge", ShareSessionEpoch=epoch)["ErrorCode"] == INVALID_SESSION_EPOCH
    assert member.call("ShareFetch", ShareSessionEpoch=1, IsRenewAck=True, MaxRecords=1)["ErrorCode"] == INVALID_REQUEST
    for acks in [(1, 0, 1)], [(0, 1, 1), (1, 2, 1)], [(0, 2, 1, 1)], [(0, 0, 9)], [(0, 0)], [(0, 2**63 - 1, 1)]:
        assert member.ack(*acks) == INVALID_REQUEST
    assert member.ack((0, 2, ACCEPT)) == 0


def test_a_broken_connection_uses_up_a_delivery_and_the_first_closes_do_not(wire, topic, join):
    fill(wire, topic, 2)
    for _ in range(6):
        member = join()
        assert member.fetch() == {0: 1, 1: 1}
        member.close()
    member = join()
    assert member.fetch() == {0: 1, 1: 1}
    assert member.ack((0, 0, ACCEPT)) == 0
    member.wire.close()
    assert join().fetch() == {1: 2}


def test_the_member_that_has_waited_longest_gets_the_next_record(wire, topic, join):
    members, fetches = [join().start() for _ in range(4)], []
    for member in members:
        fetches.append(member.begin_fetch(1))
        time.sleep(0.3)
    for offset, (member, fetch) in enumerate(zip(members, fetches, strict=True)):
        fill(wire, topic, 1)
        assert deliveries(member.wire.receive(fetch)) == {offset: 1}


def test_read_committed_starts_before_an_open_transaction_and_skips_aborted_ones(wire, client, topic, join):
    configure(wire, topic, {"share.auto.offset.reset": "latest", "share.isolation.level": "read_committed"})
    fill(wire, topic, 1)
    producer = client.producer(topic)
    producer.write(topic, "open")
    member = join().start()
    for result in (COMMIT, ABORT, COMMIT):
        producer.write(topic, "v")
        producer.finish(result)
    assert member.fetch() == {1: 1, 2: 1, 6: 1}
    assert member.progress() == (1, 3)


def test_a_new_partition_starts_at_its_first_record(wire, topic, join):
    configure(wire, topic, {"share.auto.offset.reset": "latest"})
    member = join()
    wire.call("CreatePartitions", Topics=[{"Name": topic, "Count": 2, "Assignments": None}])
    eventually(lambda: fill(wire, topic, 1, partition=1) is None)
    eventually(lambda: member.join() == [0, 1])
    assert member.fetch(partition=1) == {0: 1}


def test_a_reset_and_a_deletion_need_an_empty_group_and_reach_the_leader(wire, topic, join):
    reset = {"GroupId": topic, "Topics": [{"TopicName": topic, "Partitions": [{"StartOffset": 1}]}]}
    fill(wire, topic, 2)
    member = join()
    assert (len(member.fetch()), member.ack((0, 1, ACCEPT))) == (2, 0)
    assert wire.call("AlterShareGroupOffsets", reset)["ErrorCode"] == ERRORS["NON_EMPTY_GROUP"]
    assert wire.call("DeleteGroups", GroupsNames=[topic])["Results"][0]["ErrorCode"] == ERRORS["NON_EMPTY_GROUP"]
    member.close()
    assert only_partition(wire.call("AlterShareGroupOffsets", reset))["ErrorCode"] == 0
    member = join()
    assert member.fetch() == {1: 1}
    member.close()
    assert wire.call("DeleteGroups", GroupsNames=[topic])["Results"][0]["ErrorCode"] == 0
    assert member.progress() == (-1, -1)
    assert join().fetch() == {0: 1, 1: 1}


def test_a_deletion_succeeds_if_the_emptied_group_expires_meanwhile():
    """The group can expire while the deletion of its offsets is being replicated."""
    with Cluster(3, {"offsets.retention.check.interval.ms": 1, "offsets.topic.num.partitions": 1}) as cluster:
        cluster.create("jobs", 1)
        with Client(cluster.bootstrap) as client:
            fill(client.leader("jobs"), "jobs", 1)
            for group in (f"workers{number}" for number in range(20)):
                configure(client.leader("jobs"), group)
                member = Member(cluster.bootstrap, group, "jobs")
                assert eventually(member.fetch, 30) == {0: 1}
                member.close()
                coordinator = client.coordinator(group, 0)
                assert coordinator.call("DeleteGroups", GroupsNames=[group])["Results"][0]["ErrorCode"] == 0


def test_a_throttled_member_receives_every_record_that_it_acquires(broker, wire, topic, join):
    quotas.set_quota(wire, {"client-id": topic}, consumer_byte_rate=1000)
    for _ in range(3):
        assert produce(wire, topic, batch([bytes(3600)]))["ErrorCode"] == 0
    member, received, throttled = join(broker.wire(client_id=topic)), {}, 0
    while len(received) < 3:
        answer = member.wire.receive(member.begin_fetch(1))
        received, throttled = received | deliveries(answer), throttled + answer["ThrottleTimeMs"]
    assert received == {0: 1, 1: 1, 2: 1} and throttled > 0


def test_permissions_apply_to_sessions_waiting_fetches_and_dead_letter_topics(broker, wire, topic, join):
    on_group = [Acl(READ, GROUP, topic), Acl(ALTER_CONFIGS, GROUP, topic)]
    acls.replace(wire, [*on_group, Acl(READ, TOPIC, topic)])
    alice, other = join(acls.connect(broker)).start(), join().start()
    assert alice.call("ShareFetch", **other.ids, ShareSessionEpoch=0)["ErrorCode"] == GROUP_DENIED
    waiting = alice.begin_fetch()
    acls.delete(wire, Acl(READ, TOPIC, topic))
    fill(wire, topic, 1)
    assert only_partition(alice.wire.receive(waiting))["ErrorCode"] == TOPIC_DENIED
    assert other.fetch() == {0: 1}
    configure(wire, topic, {DEAD_LETTER_TOPIC: "dlq.a"})
    for change in {DEAD_LETTER_TOPIC: "dlq.b"}, {COPY: "true"}:
        assert alter_config(alice.wire, GROUP_CONFIG, topic, change)["ErrorCode"] == TOPIC_DENIED
    acls.replace(wire, [*on_group, Acl(WRITE, TOPIC, "dlq.b")])
    configure(alice.wire, topic, {DEAD_LETTER_TOPIC: "dlq.b", COPY: "true"})


@pytest.mark.parametrize("copies", [True, False])
def test_a_dead_letter_waits_for_its_topic(wire, client, topic, join, copies):
    configure(wire, topic, {DEAD_LETTER_TOPIC: f"dlq.{topic}", COPY: copies})
    produce(wire, topic, batch([b"other", (b"key", b"value", [(b"trace", b"1")])]))
    member = join()
    assert (len(member.fetch()), member.ack((0, 1, ACCEPT, REJECT))) == (2, 0)
    assert (member.fetch(wait_ms=1500), member.progress()) == ({}, (1, 1))
    create_topic(wire, f"dlq.{topic}", configs={"errors.deadletterqueue.group.enable": "true"})
    eventually(lambda: member.progress() == (2, 0))
    [letters] = client.batches(f"dlq.{topic}")
    assert [record[2:] for record in letters.records()] == [(b"key", b"value") if copies else (None, None)]
    assert b"__dlq.errors.offset\x021" in letters.data and (b"trace" in letters.data) == copies


def test_delivery_headers_are_checked_and_applied(wire, topic, join):
    alter_config(wire, 2, topic, {"ottla.delivery.max.delay.ms": "60000", "ottla.delivery.ttl.enable": "true"})
    for header in (b"ottla-deliver-after", b"60001"), (b"ottla-deliver-at", b"soon"), (b"ottla-ttl", None):
        assert produce(wire, topic, batch([(None, b"v", [header])]))["ErrorCode"] == ERRORS["INVALID_RECORD"]
    soon = int(time.time()) + 30
    for value in soon, soon * 10**6, soon * 10**9, f"{soon}000.5", 30_000, 20270105, -1:
        refused = produce(wire, topic, batch([(None, b"v", [(b"ottla-deliver-at", str(value).encode())])]))
        assert refused["ErrorCode"] == ERRORS["INVALID_RECORD"] and "milliseconds" in refused["ErrorMessage"]
    old = batch([(None, b"v", [(b"ottla-deliver-at", b"%d" % (time.time() * 1000 + 50_000))])], timestamps=[1])
    assert "retention.ms" in produce(wire, topic, old)["ErrorMessage"]
    headers = [(b"ottla-ttl", b"1"), (b"ottla-deliver-after", b"60000"), (b"ottla-deliver-after", b"2000")]
    stamp = int(time.time() * 1000) - 1000
    produce(wire, topic, batch([(None, b"v", [header]) for header in headers], timestamps=[stamp] * 3))
    member = join()
    assert member.fetch() == {2: 1}
    assert time.time() * 1000 >= stamp + 2000 and member.progress() == (1, 2)


def test_the_letter_of_an_expired_record_gets_no_letter_when_it_expires(wire, topic, join):
    expiry = {"ottla.share.record.ttl.ms": 1, "ottla.share.expired.dead.letter.enable": True}
    configure(wire, topic, {DEAD_LETTER_TOPIC: "dlq.missing", **expiry})
    letter = (None, b"v", [(b"__dlq.errors.message", b"Offset expired before delivery.")])
    produce(wire, topic, batch([letter, b"v"], timestamps=[int(time.time() * 1000) - 1000] * 2))
    member = join()
    eventually(lambda: member.fetch(wait_ms=100) == {} and member.progress() == (1, 1))


def test_invalid_settings_are_refused(wire, name):
    invalid = [("share.auto.offset.reset", "none"), ("ottla.share.retry.backoff.ms", "3600001")]
    for key, value in [*invalid, (DEAD_LETTER_TOPIC, "other"), (DEAD_LETTER_TOPIC, "dlq. x")]:
        assert alter_config(wire, GROUP_CONFIG, name, {key: value})["ErrorCode"] == ERRORS["INVALID_CONFIG"]


def test_sessions_and_members_have_limits(start_broker):
    small = start_broker(SETTINGS | {"group.share.max.share.sessions": 1, "group.share.max.size": 2})
    with small.wire() as wire:
        create_topic(wire, "t")
        first, second = Member(small.bootstrap, "g", "t").start(), Member(small.bootstrap, "g", "t")
        assert second.call("ShareFetch")["ErrorCode"] == SESSION_LIMIT
        third = wire.call("ShareGroupHeartbeat", GroupId="g", MemberId="m", SubscribedTopicNames=["t"])
        assert third["ErrorCode"] == ERRORS["GROUP_MAX_SIZE_REACHED"]
        first.close()


def test_a_million_delayed_records_fit_a_small_broker_and_hold_up_no_other(start_broker):
    small = start_broker(SETTINGS | {"ottla.memory.bytes": 128 << 20})
    with small.wire(timeout=60) as wire:
        create_topic(wire, "t", configs={"ottla.delivery.max.delay.ms": "86400000"})
        configure(wire, "g")
        delays = [b"%d" % (10**7 + at * 7919 % 5000) for at in range(5000)]
        later = batch([(None, b"", [(b"ottla-deliver-after", delay)]) for delay in delays])
        for records in [later] * 200 + [batch([(None, b"", [(b"ottla-deliver-after", b"1000")])])]:
            assert produce(wire, "t", records)["ErrorCode"] == 0
    member = Member(small.bootstrap, "g", "t")
    assert eventually(member.fetch, 120) == {1_000_000: 1}
    assert member.progress() == (0, 1_000_001)
