"""A change does what it says, or tells which part of it has happened."""

import json

import pytest
from confluent_kafka import Producer

from harness.acls import DESCRIBE, GROUP, READ, TOPIC, Acl
from support.actions import follow, found, shows, submit, submit_in_vain
from support.changes import prepared
from support.nodes import PATIENCE
from support.visitor import Visitor

KEYS = [f"customer-{number}" for number in range(12)]


def write_keys(node, topic, keys, partitioner):
    producer = Producer({"bootstrap.servers": node.bootstrap, "partitioner": partitioner})
    for key in keys:
        producer.produce(topic, "value", key)
    assert producer.flush(PATIENCE) == 0


def places(node, topic):
    """The partitions of each key's records."""
    by_key = {}
    for record in map(json.loads, node.ottla("consume", topic, "--from-beginning", "-e", "-f", "json").splitlines()):
        by_key.setdefault(record["key"], []).append(record["partition"])
    return by_key


def committed(node, group):
    return node.ottla("group", "reset-offsets", group, "--all-topics", "--to-current", "--export").split()


@pytest.mark.parametrize("partitioner,flag", [("consistent", "crc32"), ("murmur2", "murmur2"), ("fnv1a", "fnv1a")])
def test_keys_go_where_the_topics_producer_puts_them(node, data, name, partitioner, flag):
    write_keys(node, data.create(name, 6), KEYS, partitioner)
    new_keys = [f"new-{number}" for number in range(9)]
    for key in KEYS[:3] + new_keys[:3]:
        node.ottla("produce", name, "-k", key, "--tombstone")
    for key in KEYS[3:6] + new_keys[3:6]:
        assert Visitor(node).post(f"/topics/{name}/produce", key=key, value="edited").status == 200
    node.ottla("produce", name, "--partitioner", flag, "--key-separator", ":", *(f"{key}:v" for key in new_keys[6:]))
    write_keys(node, name, new_keys + KEYS[6:], partitioner)
    assert {key: (first, second) for key, (first, second) in places(node, name).items() if first != second} == {}


def test_an_edit_keeps_the_partition_only_while_the_key_is_the_same(node, data, name):
    data.create(name, 3)
    visitor = Visitor(node)
    for partition in range(3):
        data.write(name, [(b"everywhere", b"old")], partition)
    for partition in range(3):
        origin = prepared(visitor, f"/topics/{name}/produce?partition={partition}&offset=0")
        for key in ("everywhere", "changed"):
            assert visitor.post(f"/topics/{name}/produce", **origin, key=key, value_format="null").status == 200
    partitions = places(node, name)
    assert sorted(partitions["everywhere"]) == [0, 0, 1, 1, 2, 2] and len(set(partitions["changed"])) == 1


def test_a_record_is_resent_to_the_partition_of_its_key_in_another_topic(page, data, topic):
    data.write(topic, [(b"k", b"\xff", [(b"h", None)])])
    other = data.create(f"{topic}-other", 6)
    data.write(other, [(b"k", b"earlier")], 5)
    page.goto(f"/topics/{topic}/resend?partition=0&offset=0")
    submit(page, "Resend", to=other)
    shows(page, "partition 5 at offset 1. The key was found in that partition.")
    assert data.consume(other, 2, partition=5)[1] == (b"k", b"\xff", [("h", None)])


def test_a_topic_is_emptied(page, watch, node, data, name):
    watch.allow_status(400)
    data.write(data.create(name, 2), [b"a", b"b"], 1)
    page.goto(f"/topics/{name}")
    follow(page, "Empty")
    submit_in_vain(page, "Empty", "to confirm", confirmation="yes")
    submit(page, "Empty", confirmation=name)
    assert found(page) == [] and data.end_offset(name, 1) == 2
    beyond = {**prepared(Visitor(node), f"/topics/{name}/empty"), "plan": '{"0": 5}', "confirmation": name}
    assert "Nothing was changed" in Visitor(node).post(f"/topics/{name}/empty", **beyond).body


def test_a_reset_that_one_topic_denies_changes_nothing(shop, cluster, name):
    topics = [shop.data.create(f"{name}-{suffix}") for suffix in "ab"]
    for topic in topics:
        shop.data.write(topic, [b"unread"])
        shop.data.commit(name, topic, [0])
    cluster.add_user(name, Acl(READ, GROUP, name), Acl(READ, TOPIC, topics[0]), Acl(DESCRIBE, TOPIC, topics[1]))
    plan = json.dumps([[topic, 0, 0, 1] for topic in topics])
    reply = Visitor(cluster.nodes[0]).log_in(name).post("/groups/reset", id=name, plan=plan)
    assert reply.status == 403 and "Nothing was changed" in reply.body and f"Read {topics[1]}" in reply.body
    assert committed(cluster.nodes[0], name) == [f"{topic},0,0" for topic in topics]
    entries = (str(entry) for node in cluster.nodes for entry in node.audit())
    assert any(topics[1] in entry and "Read" in entry and f"User:{name}" in entry for entry in entries)


def test_a_reset_that_fails_in_one_partition_names_those_that_changed(node, data, topic):
    data.write(topic, [b"unread"])
    data.commit(topic, topic, [0])
    reply = Visitor(node).post("/groups/reset", id=topic, plan=json.dumps([[topic, 0, 0, 1], [topic, 9, None, 1]]))
    assert f"Changed {topic}-0, but not {topic}-9" in reply.body
    assert committed(node, topic) == [f"{topic},0,1"]


def test_a_deletion_of_offsets_names_those_that_it_deleted(node, data, name):
    left, subscribed = (data.create(f"{name}-{suffix}") for suffix in "ab")
    for topic in (left, subscribed):
        data.commit(name, topic, [0])
    data.join(name, subscribed)
    with pytest.raises(AssertionError, match=f"changed {left}-0, but not {subscribed}-0"):
        node.ottla("group", "delete-offsets", name, "-t", left, "-t", subscribed)
    assert committed(node, name) == [f"{subscribed},0,0"]
