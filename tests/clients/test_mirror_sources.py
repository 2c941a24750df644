"""A mirror copies records, settings, offsets and ACLs from each version of Apache Kafka and from Ottla."""

import pytest
from confluent_kafka import Producer
from test_groups_wire import join_new, sync

from harness import acls, batches
from harness import partitions as at
from harness.kafka_source import KAFKA_VERSIONS, Source, reader_acls
from harness.mirror import login_settings, read_batches
from harness.transactions import ABORT, COMMIT, TV2, Client, code
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka has no mirrors")

DELEGATION_TOKEN = 6
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


@pytest.fixture(scope="module", params=[*KAFKA_VERSIONS, "ottla"])
def source(request):
    with Source(request.param, secure=True, authorizer=True) as cluster:
        needed = {acl for user in ("User:mirror", "User:CN=mirror") for acl in reader_acls(user)}
        with cluster.anyone() as wire:
            acls.replace(wire, needed)
        yield cluster


def login(source, listener="SCRAM"):
    """The settings of a mirror. Its user has only the documented permissions."""
    return {"bootstrap.servers": source.address(listener), **login_settings(source.profile(listener))}


@pytest.mark.parametrize("listener", ["TLS", "MTLS", "SCRAM"])
def test_a_mirror_logs_in(source, start_mirror, name, listener):
    source.create(name)
    at.write(source, name, "abc")
    mirror = start_mirror(source, name, settings=login(source, listener))
    mirror.wait_copied(name)
    assert at.text(mirror.target, name) == "abc"


@pytest.mark.parametrize("timestamps", ["CreateTime", "LogAppendTime"])
def test_batches_of_every_codec_keep_their_bytes(source, start_mirror, name, timestamps):
    source.create(name, 2, configs={"message.timestamp.type": timestamps})
    mirror = start_mirror(source, name)
    for codec in CODECS:
        producer = Producer({"bootstrap.servers": source.bootstrap, "compression.type": codec})
        producer.list_topics(name, 60)
        for number in range(100):
            producer.produce(name, b"value" * 100, b"%d" % number, number % 2, headers={"codec": codec})
        assert producer.flush(60) == 0
    mirror.assert_equal(name)
    copied = read_batches(mirror.target, name)
    assert {batch.codec for batch in copied} == set(range(len(CODECS)))
    assert {batch.is_log_append_time for batch in copied} == {timestamps == "LogAppendTime"}


def test_a_batch_above_every_limit_is_copied(source, start_mirror, name):
    source.create(name, configs={"max.message.bytes": 20 << 20})
    at.write(source, name, ["a", "b" * (17 << 20), "c"])
    assert at.configure(source, name, {"max.message.bytes": 1000}) == "NONE"
    start_mirror(source, name).assert_equal(name)


def test_consumers_see_the_same_transactions(source, start_mirror, name):
    source.create(name)
    mirror = start_mirror(source, name, settings=login(source))
    with Client(source.bootstrap) as old, Client(mirror.target.bootstrap) as new:
        first = old.producer(f"{name}-1", at.OLD_PROTOCOL)
        second = old.producer(f"{name}-2", TV2 if source.version in ("4", "ottla") else at.OLD_PROTOCOL)
        first.write(name, "committed")
        second.write(name, "aborted")
        assert (first.end(COMMIT), second.end(ABORT)) == ("NONE", "NONE")
        eventually(lambda: old.is_stable(name), 60)
        second.write(name, "open")
        at.write(source, name, ["plain"])
        mirror.assert_equal(name)
        assert new.read(name) == ["committed"]
        assert second.end(COMMIT) == "NONE"
        mirror.promote(name)
        assert new.read(name) == old.read(name) == ["committed", "open", "plain"]


def test_settings_topics_and_partitions_follow(source, start_mirror, name):
    copied = {"retention.bytes": "123456789", "segment.ms": "7200000", "compression.type": "zstd"}
    source.create(name, configs={**copied, "unclean.leader.election.enable": "true", "segment.jitter.ms": 5})
    filters = {"topics.exclude": ".*-excluded", "topic.properties.exclude": "segment.jitter.ms"}
    mirror = start_mirror(source, f"{name}(-.*)?", settings=login(source) | filters)
    target = mirror.target
    mirror.wait_copied(name)
    expected = {**copied, "unclean.leader.election.enable": "false", "segment.jitter.ms": "0"}
    assert expected.items() <= at.settings_of(target, name).items()

    source.create(f"{name}-excluded")
    source.create(f"{name}-new")
    assert at.grow(source, name, 3) == "NONE"
    assert at.configure(source, name, {"compression.type": "producer", "segment.ms": None}) == "NONE"
    at.write(source, f"{name}-new", "new")
    eventually(lambda: len(mirror.partitions(name)) == 3, 60)
    at.write(source, name, "grown", partition=2)
    mirror.assert_equal(name)
    mirror.assert_equal(f"{name}-new")
    changed = {"compression.type": "producer", "segment.ms": "604800000"}
    eventually(lambda: changed.items() <= at.settings_of(target, name).items(), 60)
    assert at.topic_names(target) == {name, f"{name}-new"}
    assert not [warning for warning in mirror.describe()["warnings"] if name in warning]
    assert code(at.send(target, name, batches.batch([b"local"]), partition=2)) == "POLICY_VIOLATION"


def test_a_group_waits_for_its_members_at_the_source_and_starts_at_their_last_offset(source, start_mirror, name):
    def join(cluster, retry=True):
        return at.on_coordinator(cluster, name, lambda it: join_new(it, name, version=7, session_ms=120_000), retry)

    source.create(name)
    at.write(source, name, "abc")
    at.commit(source, f"{name}-excluded", name, 1)
    joined = join(source)
    at.on_coordinator(source, name, lambda wire: sync(wire, name, joined))
    member = {"MemberId": joined["MemberId"], "GenerationIdOrMemberEpoch": joined["GenerationId"]}
    at.commit(source, name, name, 2, **member)
    target = start_mirror(source, name, settings=login(source) | {"groups.exclude": ".*-excluded"}).target
    at.wait_committed(target, name, name, 2)
    assert code(join(target, retry=False)) == "COORDINATOR_LOAD_IN_PROGRESS"
    at.commit(source, name, name, 3, **member)
    at.wait_committed(target, name, name, 3)
    assert code(join(target, retry=False)) == "COORDINATOR_LOAD_IN_PROGRESS"

    at.write(source, name, "de")
    at.commit(source, name, name, 5, **member)
    leaving = [{"MemberId": joined["MemberId"]}]
    at.on_coordinator(source, name, lambda wire: wire.call("LeaveGroup", GroupId=name, Members=leaving))
    assert code(join(target)) == "NONE"
    assert at.committed(target, name, name) == 5
    assert at.committed(target, f"{name}-excluded", name) == -1


def test_acls_follow_except_fences_and_those_of_administrators(source, start_mirror, name):
    removed, added = acls.Acl(acls.WRITE, acls.TOPIC, name), acls.Acl(acls.DELETE, acls.TOPIC, name)
    local = acls.Acl(acls.READ, acls.TOPIC, "local")
    kept = {
        acls.Acl(acls.READ, acls.GROUP, "team-", acls.PREFIXED),
        acls.Acl(acls.WRITE, acls.TRANSACTIONAL_ID, "*"),
        acls.Acl(acls.READ, acls.TOPIC, name, host="127.0.0.2", permission=acls.DENY),
        acls.Acl(acls.IDEMPOTENT_WRITE),
        acls.Acl(acls.DESCRIBE, DELEGATION_TOKEN, "token"),
    }
    fence = acls.Acl(acls.WRITE, acls.TOPIC, name, principal="User:*", permission=acls.DENY)
    source.create(name)
    mirror = start_mirror(source, settings=login(source) | {"acls.exclude": "User:.*mirror"}, authorizer=True)
    with source.anyone() as old, mirror.target.anyone() as new:
        assert not any(acls.create(old, [*kept, removed, fence, acls.Acl(acls.ALTER), acls.Acl(acls.ALL)]))
        assert acls.create(new, [local]) == [0]
        mirror.start(name)
        eventually(lambda: acls.describe(new) == {*kept, removed, local}, 60)
        assert acls.delete(old, removed) and acls.create(old, [added]) == [0]
        eventually(lambda: acls.describe(new) == {*kept, added, local}, 60)
