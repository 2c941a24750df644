"""A user with few permissions is not told that all is well when only the problem is hidden."""

import json
import shutil
import time
import uuid

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import acls, batches, brokers, sasl
from harness.acls import DESCRIBE, GROUP, TOPIC, Acl
from harness.tools import run
from harness.waiting import eventually
from harness.wire import create_topic, produce

pytestmark = pytest.mark.ottla_only("Ottla's own commands")

INTERNAL_TOPICS = ("offsets.topic", "share.coordinator.state.topic", "transaction.state.log")


@pytest.fixture
def broker():
    with acls.guard(brokers.Ottla({f"{name}.num.partitions": 1 for name in INTERNAL_TOPICS})) as item:
        yield item


@pytest.fixture
def wire(broker):
    with broker.wire() as connection:
        for topic in ("known", "secret"):
            assert create_topic(connection, topic)["ErrorCode"] == 0
            hour_old = batches.batch([b"x"] * 5, timestamps=[int(time.time() - 3600) * 1000] * 5)
            eventually(lambda at=topic, records=hour_old: produce(connection, at, records)["ErrorCode"] == 0)
        yield connection


@pytest.fixture
def admin(broker):
    return lambda *arguments: run([broker.binary(), *arguments, "-b", broker.bootstrap])


@pytest.fixture
def alice(broker, tmp_path):
    """Runs a command as a user without permissions; returns the exit code and all output."""
    login = sasl.jaas("PLAIN", username="alice", password=acls.PASSWORD)
    config = tmp_path / "alice.properties"
    config.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n")
    connection = ["-b", broker.addresses["USERS"], "--command-config", config]
    return lambda *arguments: run([broker.binary(), *arguments, *connection], check=False)


def commit(admin, group, topic, offset):
    admin("group", "reset-offsets", group, "-t", topic, "--to-offset", str(offset), "--execute")


def wait_for_health(alice, words, exit_code, *flags):
    def check():
        status, text = alice("cluster", "health", *flags)
        assert status == exit_code and words in text and "secret" not in text, text
        return True

    eventually(check, 40)


def test_the_lag_of_a_hidden_group_is_a_notice_and_fails_a_limit(wire, admin, alice):
    commit(admin, "secret-readers", "secret", 0)
    acls.replace(wire, [Acl(DESCRIBE)])
    wait_for_health(alice, "note: a group without members is lagging", 0)
    wait_for_health(alice, "a group is lagging: this user may not describe it", 1, "--max-lag", "60")


def test_the_failing_dead_letters_of_a_hidden_group_are_a_problem(wire, admin, alice):
    admin("topic", "create", "dlq.secret", "-c", "errors.deadletterqueue.group.enable=true")
    settings = ["share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq.secret"]
    admin("config", "set", "group/secret-workers", *settings)
    admin("topic", "delete", "dlq.secret", "--yes")
    admin("consume", "secret", "--queue", "secret-workers", "-n", "1", "--exec", "exit 65")
    acls.replace(wire, [Acl(DESCRIBE)])
    wait_for_health(alice, "the dead letters of a share group cannot be written", 1)


def test_an_idle_transaction_that_cannot_be_checked_is_a_notice(broker, wire, alice):
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "secret-writer"})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("secret", b"open")
    assert producer.flush(30) == 0
    acls.replace(wire, [Acl(DESCRIBE)])
    wait_for_health(alice, "note: an idle transaction cannot be checked", 0)
    producer.abort_transaction(30)


def test_a_hidden_topic_makes_the_lag_of_its_group_unknown_or_a_lower_bound(wire, admin, alice):
    commit(admin, "readers", "secret", 0)
    commit(admin, "readers", "known", 5)
    acls.replace(wire, [Acl(DESCRIBE, GROUP, "readers"), Acl(DESCRIBE, TOPIC, "known")])
    described = json.loads(alice("group", "describe", "readers", "-o", "json")[1])
    assert (described["lag"], described["unknown_partitions"]) == (None, 1)
    commit(admin, "readers", "known", 3)
    _, text = alice("group", "describe", "readers")
    assert "at least 2" in text and "topics that this user may not describe" in text and "secret" not in text, text
    status, text = alice("group", "reset-offsets", "readers", "--all-topics", "--to-latest")
    assert status == 1 and "name the topics to reset" in text, text


def test_a_hidden_topic_makes_the_lag_of_its_queue_unknown_or_a_lower_bound(wire, admin, alice):
    admin("config", "set", "group/workers", "share.auto.offset.reset=earliest")
    admin("consume", "secret", "--queue", "workers", "-n", "1")
    admin("consume", "known", "--queue", "workers", "-n", "5")
    acls.replace(wire, [Acl(DESCRIBE, GROUP, "workers"), Acl(DESCRIBE, TOPIC, "known")])
    described = json.loads(alice("group", "describe", "workers", "-o", "json")[1])
    assert [row["lag"] for row in described["partitions"]] == [0]
    assert (described["lag"], described["in_flight"]) == (None, None)
    admin("produce", "known", "another")
    _, text = alice("group", "describe", "workers")
    assert "at least 1" in text and "topics that this user may not describe" in text and "secret" not in text, text


def test_the_unknown_lag_of_a_hidden_group_is_a_notice_under_a_limit(broker, wire, alice):
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "secret-readers"})
    consumer.commit(offsets=[TopicPartition("secret", 0, 1_000)], asynchronous=False)
    consumer.close()
    acls.replace(wire, [Acl(DESCRIBE)])
    wait_for_health(alice, "note: the lag of a group is unknown", 0, "--max-lag", "60")


def test_a_hidden_group_that_has_never_committed_is_a_notice(broker, wire, alice):
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "secret", "enable.auto.commit": False})
    consumer.subscribe(["secret"])
    eventually(lambda: consumer.poll(0.1) or consumer.assignment(), 60)
    acls.replace(wire, [Acl(DESCRIBE)])
    wait_for_health(alice, "note: a group with members has never committed an offset", 0)
    consumer.close()


def test_a_user_who_may_not_ask_for_fenced_brokers_is_not_told_that_there_are_none(wire, alice):
    status, text = alice("cluster", "info", "-o", "json")
    assert status == 0 and '"fenced_brokers": null' in text and "fenced brokers are left out" in text, text


def test_the_stray_log_of_a_hidden_topic_is_a_notice(broker, wire, alice):
    log = broker.partition_dir("secret")
    shutil.copytree(log, log.with_name(f"{log.name}.{uuid.uuid4().hex}-stray"))
    acls.replace(wire, [Acl(DESCRIBE)])
    wait_for_health(alice, "has stray logs: a hidden partition", 0)
