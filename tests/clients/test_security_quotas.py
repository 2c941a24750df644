"""Client quotas: their administration, and the throttling that they cause.

A quota applies to a client id that only its test uses, so that the tests can share one broker.
"""

import json
import os
import urllib.request
from contextlib import ExitStack

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import brokers, sasl
from harness.batches import batch
from harness.quotas import alter, describe, produce_request, set_quota
from harness.tools import run
from harness.waiting import eventually
from harness.wire import ERRORS, Wire, alter_config, list_offset, produce

INVALID_REQUEST = ERRORS["INVALID_REQUEST"]
THROTTLING_QUOTA_EXCEEDED = 89
BROKER = 4
EXACT, DEFAULT, ANY = range(3)


@pytest.fixture(scope="module")
def broker():
    """A broker of their own, because other tests expect a cluster without quotas."""
    item = brokers.flavour()()
    item.settings = {
        **sasl.listener_settings(item, {"SASL": "SASL_PLAINTEXT"}, brokers.free_ports(1)),
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl.plain.sasl.jaas.config": sasl.jaas("PLAIN", user_alice="secret", user_bob="secret"),
    }
    with item:
        yield item


@pytest.fixture
def connect(broker, wire, name):
    """Sets quotas for the test's client id, and returns a function that opens connections with that id."""
    with ExitStack() as connections:

        def connect_with(**quotas):
            if quotas:
                set_quota(wire, {"client-id": name}, **quotas)
            connection = connections.enter_context(broker.wire(client_id=name, timeout=60))
            connection.versions = wire.advertised()
            return connection

        yield connect_with


def fetch_request(topic, offset=0, **fields):
    partition = {"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20, "CurrentLeaderEpoch": -1}
    topics = [{"Topic": topic, "Partitions": [partition]}]
    return {"MaxWaitMs": 0, "MinBytes": 1, "MaxBytes": 1 << 20, "Topics": topics, **fields}


def create_request(*names, partitions=20):
    topics = [{"Name": name, "NumPartitions": partitions, "ReplicationFactor": 1} for name in names]
    return {"Topics": topics, "timeoutMs": 30_000}


def is_muted(connection):
    """Whether a request stays unanswered for a while. The connection cannot be used afterwards."""
    pending = connection.send("ApiVersions", version=0)
    connection.socket.settimeout(0.3)
    try:
        connection.receive(pending)
    except TimeoutError:
        return True
    return False


@pytest.mark.parametrize(
    ("entity", "values"),
    [
        ({}, {"producer_byte_rate": 1}),
        ({"group": "g"}, {"producer_byte_rate": 1}),
        ({"user": ""}, {"producer_byte_rate": 1}),
        ({"user": "u", "ip": "10.0.0.1"}, {"producer_byte_rate": 1}),
        ({"ip": "not an address"}, {"connection_creation_rate": 1}),
        ({"ip": "10.0.0.1"}, {"producer_byte_rate": 1}),
        ({"ip": "10.0.0.1"}, {"connection_creation_rate": 2**31}),
        ({"user": "u"}, {"connection_creation_rate": 1}),
        ({"user": "u"}, {"producer_byte_rate": 1, "unknown": 1}),
        ({"user": "u"}, {"producer_byte_rate": 0}),
        ({"user": "u"}, {"consumer_byte_rate": 1.5}),
        ({"user": "u"}, {"request_percentage": -1}),
    ],
)
def test_an_invalid_alteration_is_refused(wire, entity, values):
    assert alter(wire, entity, values)["ErrorCode"] == INVALID_REQUEST
    assert describe(wire, ("user", EXACT, "u")) == {}


@pytest.mark.parametrize(
    ("components", "error"),
    [
        ([("group", ANY, None)], "UNSUPPORTED_VERSION"),
        ([("", ANY, None)], "INVALID_REQUEST"),
        ([("user", EXACT, None)], "INVALID_REQUEST"),
        ([("user", DEFAULT, "u")], "INVALID_REQUEST"),
        ([("user", 3, None)], "INVALID_REQUEST"),
        ([("user", ANY, None), ("user", DEFAULT, None)], "INVALID_REQUEST"),
        ([("user", ANY, None), ("ip", ANY, None)], "INVALID_REQUEST"),
    ],
)
def test_an_invalid_filter_is_refused(wire, components, error):
    fields = [dict(zip(("EntityType", "MatchType", "Match"), component)) for component in components]
    assert wire.call("DescribeClientQuotas", Components=fields)["ErrorCode"] == ERRORS[error]


def test_filters_select_entities_and_a_dry_run_changes_nothing(wire, name):
    alone, default, named = {"user": name}, {"user": name, "client-id": None}, {"user": name, "client-id": "app"}
    assert alter(wire, {"user": name, "client-id": "dry"}, {"request_percentage": 9}, ValidateOnly=True)["ErrorCode"] == 0
    for number, entity in enumerate([alone, default, named], 1):
        set_quota(wire, entity, request_percentage=number + 0.1)

    def selected(*components, strict=False):
        found = describe(wire, ("user", EXACT, name), *components, strict=strict)
        return sorted(values["request_percentage"] for values in found.values())

    assert selected() == [1.1, 2.1, 3.1]
    assert selected(strict=True) == [1.1]
    assert selected(("client-id", DEFAULT, None)) == [2.1]
    assert selected(("client-id", ANY, None)) == [2.1, 3.1]
    assert selected(("client-id", EXACT, "app"), strict=True) == [3.1]
    assert alter(wire, alone, {"request_percentage": None, "never_set": None})["ErrorCode"] == 0
    eventually(lambda: selected() == [2.1, 3.1])


def test_a_producer_over_its_quota_is_answered_and_then_not_read(connect, wire, topic):
    first, second = connect(producer_byte_rate=1000), connect()
    answer = first.call("Produce", produce_request(topic, 200_000), 9)
    assert answer["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0
    assert 189_000 < answer["ThrottleTimeMs"] < 191_000
    assert is_muted(first)
    # Only Produce requests count, so group membership is not at risk.
    heartbeat = second.call("Heartbeat", GroupId="g", MemberId="m", GenerationId=1)
    assert heartbeat["ThrottleTimeMs"] == 0
    assert second.call("Fetch", fetch_request(topic), 12)["ThrottleTimeMs"] == 0
    assert wire.call("Produce", produce_request(topic, 200_000), 9)["ThrottleTimeMs"] == 0


@pytest.mark.ottla_only("Kafka pauses every producer until the debt of all is repaid")
def test_a_small_producer_does_not_wait_for_the_backlogs_of_others(connect, topic):
    small = connect(producer_byte_rate=20_000)
    pauses = [connect().call("Produce", produce_request(topic, 900_000), 9)["ThrottleTimeMs"] for _ in range(4)]
    assert pauses[-1] > 160_000
    assert [small.call("Produce", produce_request(topic, 10), 9)["ThrottleTimeMs"] for _ in range(2)] == [1000, 1000]


def test_the_connections_of_a_user_share_its_quota_whatever_their_client_id(broker, wire, topic):
    def throttle_time(user, client_id):
        with Wire(broker.addresses["SASL"], client_id=client_id) as connection:
            assert sasl.log_in(connection, "PLAIN", user, "secret")["ErrorCode"] == 0
            return connection.call("Produce", produce_request(topic, 60_000), 9)["ThrottleTimeMs"]

    set_quota(wire, {"user": "alice"}, producer_byte_rate=10_000)
    eventually(lambda: throttle_time("alice", os.urandom(8).hex()) > 0)
    assert throttle_time("bob", "app") == 0


def test_a_muted_connection_resumes_with_its_pipelined_requests(connect, topic):
    connection = connect(producer_byte_rate=100_000)
    pending = [connection.send("Produce", produce_request(topic, size), 9) for size in (500_000, 540_000, 10)]
    answers = [connection.receive(request) for request in pending]
    assert [answer["Responses"][0]["PartitionResponses"][0]["BaseOffset"] for answer in answers] == [0, 1, 2]


def test_a_producer_without_acknowledgements_is_muted_too(connect, wire, topic):
    connection = connect(producer_byte_rate=1000)
    connection.send("Produce", produce_request(topic, 200_000, acks=0), 9)
    eventually(lambda: list_offset(wire, topic, -1)["Offset"] == 1)
    assert is_muted(connection)


def test_a_throttled_fetch_is_empty_and_keeps_its_session(connect, wire, topic):
    connection = connect(consumer_byte_rate=1000)
    session = connection.call("Fetch", fetch_request(topic, SessionEpoch=0), 12)["SessionId"]
    produce(wire, topic, batch([bytes(200_000)]))
    answer = connection.call("Fetch", fetch_request(topic, SessionId=session, SessionEpoch=1), 12)
    assert (answer["ErrorCode"], answer["SessionId"], answer["Responses"]) == (0, session, [])
    assert session != 0 and answer["ThrottleTimeMs"] > 180_000
    assert is_muted(connection)
    answer = connect().call("Fetch", fetch_request(topic, SessionEpoch=0), 12)
    assert (answer["ErrorCode"], answer["SessionId"], answer["Responses"]) == (0, 0, [])


@pytest.mark.ottla_only("Kafka never delivers a batch that is larger than the quota's window allows")
def test_librdkafka_passes_batches_that_exceed_a_tiny_quota(bootstrap, wire, topic, name):
    set_quota(wire, {"client-id": name}, producer_byte_rate=1000, consumer_byte_rate=1000)
    throttled, failures = [], []
    settings = {"bootstrap.servers": bootstrap, "client.id": name, "throttle_cb": throttled.append}
    producer = Producer(settings)
    producer.produce(topic, bytes(10_500), on_delivery=lambda error, _: failures.append(error))
    assert (producer.flush(60), failures) == (0, [None])
    consumer = Consumer({**settings, "group.id": name, "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0)])
    assert len(consumer.poll(60).value()) == 10_500
    consumer.close()
    assert throttled


@pytest.mark.ottla_only("Kafka withholds the records for as long as the quota is in use")
@pytest.mark.parametrize("quota", [{"consumer_byte_rate": 100_000}, {"request_percentage": 0.000001}])
def test_a_backlog_is_read_beside_another_consumer(connect, wire, topic, quota):
    for size in (999_000, 10_000):
        produce(wire, topic, batch([bytes(size)]))
    backlog, live = connect(**quota), connect()
    answers = []
    for _ in range(3):
        live.call("Fetch", fetch_request(topic, 1), 12)
        answers += backlog.call("Fetch", fetch_request(topic), 12)["Responses"]
        if answers:
            break
    assert len(answers[0]["Partitions"][0]["Records"]) > 999_000


def test_request_time_is_throttled_in_every_api_for_at_most_a_second(connect, topic):
    connect(request_percentage=0.000001)
    requests = {
        "Metadata": ({"Topics": []}, 12),
        "Fetch": (fetch_request(topic), 12),
        "Produce": (produce_request(topic, 10), 9),
        "Heartbeat": ({"GroupId": "g", "MemberId": "m"}, 4),
        "DescribeLogDirs": ({"Topics": []}, 4),
        "DescribeClientQuotas": ({}, 1),
    }
    # Kafka charges a request's time only after its response.
    eventually(lambda: connect().call("Metadata", Topics=[])["ThrottleTimeMs"])
    for api, (body, version) in requests.items():
        assert connect().call(api, body, version)["ThrottleTimeMs"] == 1000, api
    # Old versions lack the field.
    assert connect().call("Metadata", {"Topics": []}, 1)["Topics"] == []


def test_mutations_beyond_the_quota_are_refused(connect, name):
    def errors(answer, field="Topics"):
        return sorted(item["ErrorCode"] for item in answer[field])

    answer = connect(controller_mutation_rate=0.01).call("CreateTopics", create_request(name, f"{name}-b", partitions=2), 7)
    assert errors(answer) == [0, THROTTLING_QUOTA_EXCEEDED]
    assert 100_000 < answer["ThrottleTimeMs"] <= 189_000
    created = next(item["Name"] for item in answer["Topics"] if item["ErrorCode"] == 0)
    grow = {"Topics": [{"Name": created, "Count": 3, "Assignments": None}], "TimeoutMs": 30_000}
    delete = {"TopicNames": [created], "TimeoutMs": 30_000}
    assert errors(connect().call("CreatePartitions", grow, 3), "Results") == [THROTTLING_QUOTA_EXCEEDED]
    assert errors(connect().call("DeleteTopics", delete, 5), "Responses") == [THROTTLING_QUOTA_EXCEEDED]
    automatic = connect().call("Metadata", Topics=[{"Name": f"{name}-auto"}], AllowAutoTopicCreation=True)
    assert errors(automatic) in ([ERRORS["LEADER_NOT_AVAILABLE"]], [ERRORS["UNKNOWN_TOPIC_OR_PARTITION"]])


@pytest.mark.ottla_only("ottla topic")
def test_the_command_line_waits_for_the_mutation_quota():
    with brokers.Ottla({"controller.quota.window.num": 1}) as broker, broker.wire() as wire:

        def topic(line):
            return run([broker.binary(), "topic", *line.split(), "-b", broker.bootstrap], check=False)

        set_quota(wire, {"client-id": None}, controller_mutation_rate=4)
        for line in ["create a b --partitions 6", "alter a --partitions 8", "delete a b --yes"]:
            status, text = topic(line)
            assert status == 0, text
        set_quota(wire, {"client-id": None}, controller_mutation_rate=0.001)
        status, text = topic("create c d")
        assert status == 1 and "THROTTLING_QUOTA_EXCEEDED" in text


def test_old_versions_of_mutations_are_only_delayed(connect, name):
    old = connect(controller_mutation_rate=0.01)
    answer = old.call("CreateTopics", create_request(name, f"{name}-b", partitions=2), 5)
    assert [item["ErrorCode"] for item in answer["Topics"]] == [0, 0]
    assert answer["ThrottleTimeMs"] > 300_000 and is_muted(old)
    answer = connect().call("DeleteTopics", {"TopicNames": [name], "TimeoutMs": 30_000}, 4)
    assert answer["Responses"][0]["ErrorCode"] == 0 and answer["ThrottleTimeMs"] > 400_000


def test_an_address_over_its_connection_rate_is_disconnected(broker, wire):
    def is_served(source):
        with Wire(broker.bootstrap, source=source) as connection:
            try:
                return connection.call("ApiVersions", version=0)["ErrorCode"] == 0
            except ConnectionError:
                return False

    set_quota(wire, {"ip": "127.0.0.77"}, connection_creation_rate=1)
    assert is_served("127.0.0.77")
    eventually(lambda: not is_served("127.0.0.77"), 60, pause=0)
    assert is_served("127.0.0.78")


@pytest.mark.ottla_only("reads Ottla's metrics")
@pytest.mark.parametrize("key", ["max.connection.creation.rate", "listener.name.plaintext.max.connection.creation.rate"])
def test_the_connection_rate_of_a_broker_delays_connections_without_refusing_them(broker, wire, key):
    def delays_after_connecting():
        with broker.wire() as connection:
            assert connection.advertised()
        lines = urllib.request.urlopen(f"{broker.http}/metrics").read().decode().splitlines()
        return next(line for line in lines if line.startswith('ottla_quota_throttles_total{quota="max.conn'))

    before = delays_after_connecting()
    assert alter_config(wire, BROKER, "", {key: 1})["ErrorCode"] == 0
    try:
        eventually(lambda: delays_after_connecting() != before, 60, pause=0)
    finally:
        alter_config(wire, BROKER, "", {key: None})


@pytest.mark.ottla_only("Kafka loads the class")
def test_a_broker_with_a_quota_callback_does_not_start(start_broker):
    with pytest.raises(brokers.StartFailed, match="cannot load Java classes"):
        start_broker({"client.quota.callback.class": "com.example.Quotas"})


def test_kafka_configs_manages_users_clients_and_addresses(tools, wire, name):
    user = ["--entity-type", "users", "--entity-name", f"CN={name},O=a b"]
    tools("configs", "--alter", *user, "--entity-type", "clients", "--entity-default", "--add-config", "producer_byte_rate=1024,request_percentage=12.5")
    tools("configs", "--alter", "--ip", "10.1.2.3", "--add-config", "connection_creation_rate=7")
    described = tools("configs", "--describe", *user, "--entity-type", "clients")
    assert "producer_byte_rate=1024.0" in described and "request_percentage=12.5" in described
    assert "connection_creation_rate=7.0" in tools("configs", "--describe", "--entity-type", "ips")
    tools("configs", "--alter", "--ip", "10.1.2.3", "--delete-config", "connection_creation_rate")
    eventually(lambda: describe(wire, ("ip", EXACT, "10.1.2.3")) == {})


@pytest.mark.ottla_only("Ottla's own command")
def test_the_quota_command_sets_lists_and_removes_quotas_that_survive_a_restart(start_broker):
    broker = start_broker()

    def quota(*arguments, check=True):
        return run([os.environ["OTTLA_BIN"], "quota", *arguments, "--bootstrap", broker.bootstrap], check=check)

    quota("set", "--user", "alice", "--default-client-id", "producer_byte_rate=1024", "request_percentage=0.3")
    quota("set", "--default-ip", "connection_creation_rate=1000")
    code, output = quota("set", "--user", "alice", "producer_byte_rate=0.5", check=False)
    assert code == 1 and "fractional" in output
    broker.kill()
    broker.restart()
    assert json.loads(quota("list", "--user", "alice", "-o", "json")) == [
        {"entity": {"user": "alice", "client-id": None}, "quotas": {"producer_byte_rate": 1024, "request_percentage": 0.3}}
    ]
    quota("remove", "--user", "alice", "--default-client-id")
    assert quota("list").split()[5:] == ["-", "-", "<default>", "connection_creation_rate", "1000"]


@pytest.mark.ottla_only("Ottla's audit log")
def test_a_change_is_audited_with_its_author(broker, name):
    with Wire(broker.addresses["SASL"]) as connection:
        assert sasl.log_in(connection, "PLAIN", "bob", "secret")["ErrorCode"] == 0
        set_quota(connection, {"user": name, "client-id": None}, producer_byte_rate=1024)
    parts = ["ottla::audit", "User:bob", name, "client-id=<default>: producer_byte_rate=1024"]
    eventually(lambda: any(all(part in line for part in parts) for line in broker.output(200).splitlines()))
