"""Managing ACLs, their evaluation compared with Kafka's own authorizer, and the audit log."""

import itertools
import json
import os
import random
import urllib.request

import pytest
from confluent_kafka import Producer

from harness import acls, brokers, sasl
from harness.acls import (
    ALL, ALLOW, ALTER, ANY, CLUSTER, CLUSTER_DENIED, DENY, DESCRIBE, EVERY_ACL, GROUP, IDEMPOTENT_WRITE, LITERAL, MATCH,
    PREFIXED, READ, TOPIC, TOPIC_DENIED, TRANSACTIONAL_ID, WRITE, Acl,
)
from harness.tools import java_command, kcat, run
from harness.waiting import eventually
from harness.wire import alter_config, call_private, create_topic

INVALID_REQUEST = 42
CLUSTER_ADMIN = 10_005
HOSTS = ("127.0.0.1", "127.0.0.2")
NAMES = ["".join(letters) for length in (1, 2, 3) for letters in itertools.product("ab", repeat=length)]
TOPIC_OPERATIONS = (3, 4, 5, 6, 7, 8, 10, 11)


@pytest.fixture(scope="module")
def broker():
    item = acls.guard(brokers.flavour()({"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}))
    if item.flavour == "ottla":
        item.settings |= {"ottla.audit.log.file": item.folder / "audit.log", "ottla.log.level": "warn"}
    with item:
        yield item


def audit_lines(broker, **fields):
    lines = map(json.loads, (broker.folder / "audit.log").read_text().splitlines())
    return [line for line in lines if fields.items() <= line.items()]


def test_filters_select_the_same_acls_for_describing_and_deleting(wire):
    literal, wildcard, prefix = Acl(READ, TOPIC, "orders"), Acl(ALL, TOPIC, "*"), Acl(WRITE, TOPIC, "ord", PREFIXED)
    other = Acl(READ, GROUP, "orders", PREFIXED, "User:*", "10.0.0.1", DENY)
    for changes, expected in [
        ({}, {literal, wildcard, prefix, other}),
        ({"name": "orders"}, {literal, other}),
        ({"name": "orders", "pattern": LITERAL}, {literal}),
        ({"name": "orders", "pattern": MATCH, "resource_type": TOPIC}, {literal, wildcard, prefix}),
        ({"name": "orders-2", "pattern": MATCH}, {wildcard, prefix, other}),
        ({"pattern": PREFIXED}, {prefix, other}),
        ({"principal": "User:*"}, {other}),
        ({"host": "*"}, {literal, wildcard, prefix}),
        ({"operation": ALL}, {wildcard}),
        ({"permission": DENY, "resource_type": TOPIC}, set()),
    ]:
        acls.replace(wire, [literal, wildcard, prefix, other])
        assert acls.describe(wire, EVERY_ACL._replace(**changes)) == expected, changes
        assert acls.delete(wire, EVERY_ACL._replace(**changes)) == expected, changes


def test_an_invalid_acl_fails_by_itself(wire):
    acls.replace(wire, [])
    valid = Acl(READ, TOPIC, "t")
    invalid = [Acl(READ, TOPIC, ""), Acl(ALTER, CLUSTER, "other"), valid._replace(principal="alice")]
    assert acls.create(wire, [*invalid, valid, valid]) == [INVALID_REQUEST] * 3 + [0, 0]
    eventually(lambda: acls.describe(wire) == {valid})


@pytest.mark.ottla_only("Kafka fails the whole request or closes the connection")
def test_codes_that_belong_only_in_filters_are_invalid(wire):
    valid = Acl(READ, TOPIC, "t")
    invalid = [valid._replace(**{field: code}) for field in ("operation", "resource_type", "pattern", "permission")
               for code in (0, ANY, 99)]
    assert acls.create(wire, [*invalid, valid]) == [INVALID_REQUEST] * len(invalid) + [0]
    assert wire.call("DescribeAcls", EVERY_ACL._replace(operation=0).filter())["ErrorCode"] == INVALID_REQUEST


def random_acl(dice):
    return Acl(
        operation=dice.choice([ALL, WRITE, *TOPIC_OPERATIONS]),
        resource_type=dice.choice([TOPIC, TOPIC, TOPIC, GROUP]),
        name=dice.choice([*NAMES, "*"]),
        pattern=dice.choice([LITERAL, PREFIXED]),
        principal=dice.choice(["User:alice", "User:bob", "User:*", "Group:alice"]),
        host=dice.choice([*HOSTS, "*", "*"]),
        permission=dice.choice([ALLOW, ALLOW, DENY]),
    )


def observe(connection, requester):
    """Yields questions for the oracle, each with the broker's answer."""
    asked = {"Topics": [{"Name": name} for name in NAMES], "AllowAutoTopicCreation": False}
    for topic in connection.call("Metadata", {**asked, "IncludeTopicAuthorizedOperations": True})["Topics"]:
        is_visible = topic["ErrorCode"] != TOPIC_DENIED
        for operation in TOPIC_OPERATIONS if is_visible else [DESCRIBE]:
            is_allowed = is_visible and bool(topic["TopicAuthorizedOperations"] >> operation & 1)
            yield f"ask {requester} {operation} {TOPIC} {topic['Name']}", is_allowed
    yield f"any {requester} {WRITE} {TOPIC}", connection.call("InitProducerId", TransactionalId=None)["ErrorCode"] != CLUSTER_DENIED


@pytest.mark.parametrize("allow_if_no_acl", ["false", "true"])
def test_random_acls_are_evaluated_as_by_kafkas_authorizer(broker, request, allow_if_no_acl):
    if allow_if_no_acl == "true":
        broker = acls.guard(brokers.flavour()({"allow.everyone.if.no.acl.found": "true"}))
        request.addfinalizer(broker.destroy)
        broker.start()
    dice = random.Random(os.environ.get("OTTLA_TEST_SEED", 0))
    clients = {f"{user} {host}": acls.connect(broker, user, source=host) for user in acls.USERS for host in HOSTS}
    script, observed = [], []
    with broker.wire() as admin:
        for _ in range(40):
            # Without IdempotentWrite, InitProducerId depends on the permission to write to any topic.
            chosen = {random_acl(dice) for _ in range(dice.randrange(40))} | {Acl(IDEMPOTENT_WRITE, permission=DENY)}
            acls.replace(admin, chosen)
            script += [f"reset {allow_if_no_acl}", *("acl " + " ".join(map(str, acl)) for acl in chosen)]
            for requester, connection in clients.items():
                for question, answer in observe(connection, requester):
                    script.append(question)
                    observed.append((question, answer, chosen))
    oracle = run(java_command("AuthorizerOracle", classes=os.environ["OTTLA_TEST_JAVA"]), "\n".join(script)).split()
    assert {"true", "false"} == set(oracle)
    assert not [seen for seen, expected in zip(observed, oracle, strict=True) if seen[1] != (expected == "true")][:1]


def test_kafka_acls_grants_what_real_clients_need(broker, wire, tools, topic):
    def as_alice(*arguments, **options):
        settings = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", "sasl.username=alice",
                    f"sasl.password={acls.PASSWORD}", "enable.idempotence=true"]
        return kcat(broker.addresses["USERS"], *(f"-X{item}" for item in settings), *arguments, timeout=90, **options)

    acls.replace(wire, [])
    assert "authorization failed" in as_alice("-C", "-e", "-t", topic, check=False)[1].lower()
    entry = ["--allow-principal", "User:alice", "--producer", "--consumer", "--topic", topic, "--group", "g"]
    tools("acls", "--add", *entry)
    assert "principal=User:alice, host=*, operation=WRITE" in tools("acls", "--list", "--topic", topic)
    as_alice("-P", "-t", topic, stdin="hello")
    assert as_alice("-G", "g", "-o", "beginning", "-c", "1", topic) == "hello\n"
    tools("acls", "--remove", "--force", *entry)
    eventually(lambda: not acls.describe(wire))


@pytest.mark.ottla_only("Ottla's command")
def test_ottla_acl_adds_lists_explains_and_removes(broker, wire):
    def acl(*arguments, check=True):
        return run([broker.binary(), "acl", *arguments, "-b", broker.bootstrap], check=check)

    acls.replace(wire, [])
    acl("add", "--principal", "User:alice", "--consumer", "--topic", "logs.", "--group", "g", "--prefixed")
    acl("add", "--principal", "User:*", "--deny", "--operation", "read", "--topic", "logs.secret")
    assert len(acl("list", "--topic", "logs.web").splitlines()) == 3
    assert [item["operation"] for item in json.loads(acl("list", "--principal", "User:*", "-o", "json"))] == ["Read"]
    question = ["check", "--principal", "User:alice", "--operation", "read", "--topic"]
    assert acl(*question, "logs.web") == "Read on Topic:logs.web: allowed (Allow User:alice Read on Topic:Prefixed:logs. from *)\n"
    code, output = acl(*question, "logs.secret", check=False)
    assert code == 1 and "denied (Deny User:* Read" in output
    assert "allowed (super.users)" in acl("check", "--principal", "User:ANONYMOUS", "--cluster")
    assert acl("remove", "--principal", "User:alice", "--all").count("removed") == 3
    acl("remove", "--principal", "User:*", "--deny", "--operation", "read", "--topic", "logs.secret")
    assert not acls.describe(wire)


@pytest.mark.ottla_only("Ottla's command")
def test_find_hanging_does_not_mistake_a_hidden_transaction_for_a_hanging_one(broker, wire, topic, name, tmp_path):
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": name})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, b"open")
    assert producer.flush(30) == 0
    login = sasl.jaas("PLAIN", username="alice", password=acls.PASSWORD)
    config = tmp_path / "alice.properties"
    config.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n")
    command = [broker.binary(), "transaction", "find-hanging", "--topic", topic, "-o", "json"]
    command += ["-b", broker.addresses["USERS"], "--command-config", config]
    on_topics = [Acl(READ, TOPIC, topic), Acl(DESCRIBE, TOPIC, "__transaction_state")]
    acls.replace(wire, on_topics)
    code, output = run(command, check=False)
    assert code == 1 and "Describe on all transactional ids" in output
    acls.replace(wire, [*on_topics, Acl(DESCRIBE, TRANSACTIONAL_ID, "*")])
    assert json.loads(run(command)) == []
    producer.abort_transaction(30)


@pytest.mark.ottla_only("Ottla's API")
def test_cluster_admin_needs_describe_or_alter_and_names_only_what_may_be_described(broker, wire, topic, name):
    permit = {"broker": 1, "duration_ms": 1000, "single_replica": "refuse"}
    reading = [{"describe_cluster": {}}, {"check_metadata": {}}, {"describe_broker": {}}, {"ask_permit": {**permit, "dry_run": True}}]
    changing = [{"ask_permit": permit}, {"permit_all": {"duration_ms": 1000}}, {"release_permit": {"broker": 1, "epoch": 1}},
                {"cordon": {"broker": 1, "cordoned": True}}, {"unregister": {"broker": 1, "force": True}}]
    eventually(lambda: wire.call("FindCoordinator", Key="g", version=3)["ErrorCode"] == 0, 60)
    committed = {"GroupId": f"group-{name}", "Topics": [{"Name": topic, "Partitions": [{}]}]}
    eventually(lambda: wire.call("OffsetCommit", committed, 8)["Topics"][0]["Partitions"][0]["ErrorCode"] == 0, 60)

    def answers(granted, requests):
        acls.replace(wire, granted)
        with acls.connect(broker) as alice:
            return [call_private(alice, CLUSTER_ADMIN, request) for request in requests]

    assert {answer["failed"]["code"] for answer in answers([], reading) + answers([Acl(DESCRIBE)], changing)} == {CLUSTER_DENIED}
    hidden = str(answers([Acl(DESCRIBE)], reading))
    assert "failed" not in hidden and name not in hidden
    shown = str(answers([Acl(DESCRIBE), Acl(DESCRIBE, TOPIC, "*"), Acl(DESCRIBE, GROUP, "*")], reading))
    assert f"group-{name}" in shown and f"{topic}-0" in shown
    assert answers([Acl(ALTER)], [{"cordon": {"broker": 1, "cordoned": False}}]) == [{"done": {}}]


@pytest.mark.ottla_only("Ottla's audit log")
def test_the_audit_log_names_who_was_denied_and_who_changed_what(broker, wire, name):
    acls.replace(wire, [Acl(ALL), Acl(ALL, TOPIC, name), Acl(DESCRIBE, TOPIC, "forged", PREFIXED, permission=DENY)])
    with acls.connect(broker, client_id=name) as alice:
        alice.call("Metadata", Topics=None)
        alice.call("Metadata", Topics=[{"Name": "forged\nline"}])
        create_topic(alice, name)
        create_topic(alice, name)
        alter_config(alice, 2, name, {"retention.ms": 5})
        sasl.alter_users(alice, [sasl.upsertion("carol", "carols-password")])
        quota = {"Entity": [{"EntityType": "user", "EntityName": "carol"}], "Ops": [{"Key": "producer_byte_rate", "Value": 9.0}]}
        alice.call("AlterClientQuotas", Entries=[quota])
        acls.create(alice, [Acl(READ, GROUP, "g")])
        acls.delete(alice, EVERY_ACL._replace(resource_type=GROUP))
        alice.call("DeleteTopics", Topics=[{"Name": name}])
    denial, *changes = audit_lines(broker, client_id=name, principal="User:alice", host="127.0.0.1")
    assert (denial["message"], denial["api"], denial["operation"]) == ("authorization denied", "Metadata", "Describe")
    assert denial["resource"] == "Topic:forged\nline"
    assert denial["rule"] == "Deny User:alice Describe on Topic:Prefixed:forged from *"
    assert "carol" in changes.pop(3)["detail"]
    assert [(line["action"], line["detail"]) for line in changes] == [
        ("create topic", name),
        ("alter configs", f"Topic {name}: Set retention.ms=5"),
        ("alter credential", "Set SCRAM-SHA-512 of user carol"),
        ("create ACL", "Allow User:alice Read on Group:Literal:g from *"),
        ("delete ACL", "Allow User:alice Read on Group:Literal:g from *"),
        ("delete topic", name),
    ]
    assert "ottla::audit" not in broker.output(10_000)


@pytest.mark.ottla_only("Ottla's audit log")
def test_disconnecting_does_not_keep_a_change_out_of_the_audit_log(broker, wire, name):
    acls.replace(wire, [Acl(ALTER)])
    for number in range(20):
        with acls.connect(broker, client_id=name) as alice:
            alice.send("CreateAcls", Creations=[Acl(READ, GROUP, f"quiet-{number}-").creation()])

    def created():
        return acls.describe(wire, EVERY_ACL._replace(resource_type=GROUP))

    eventually(lambda: len(created()) == 20)
    eventually(lambda: all(acl.name in str(audit_lines(broker, client_id=name)) for acl in created()))


@pytest.mark.ottla_only("Ottla's audit log")
def test_a_flood_of_denials_is_counted_but_not_logged(broker, wire, name):
    acls.replace(wire, [])
    with acls.connect(broker, "bob", client_id=name) as bob:
        bob.call("DeleteGroups", GroupsNames=[f"g{number}" for number in range(5000)])
    assert 0 < len(audit_lines(broker, client_id=name)) < 2500
    metrics = urllib.request.urlopen(f"{broker.http}/metrics").read().decode()
    assert 'ottla_authorization_denials_total{operation="Delete",resource_type="Group"} 5000\n' in metrics
    assert "ottla_audit_lines_suppressed_total 0\n" not in metrics
