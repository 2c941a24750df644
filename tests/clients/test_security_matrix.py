"""Every client library with every kind of TLS and SASL: it works, re-authenticates, and is refused when it should be.

One broker has a listener for each kind of certificate, and each library runs all of its cases at once.
"""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, replace

import confluent_kafka
import kafka
import pytest

from harness import brokers, oauth, sasl
from harness.certificates import Authority
from harness.security import Profile
from harness.tools import go_program, java_program
from harness.wire import create_topic, list_offset

pytestmark = [pytest.mark.ottla_only("one setting serves all SASL mechanisms"), pytest.mark.timeout(400)]

CLIENTS = ["java", "librdkafka", "franz", "sarama", "kafka-python"]
MECHANISMS = ["PLAIN", *sasl.SCRAM, "OAUTHBEARER"]
# SASLprep, which Kafka does not apply, would change this password.
PASSWORD = "matrix-ü-ª-secret"
SESSION_SECONDS = 2
TLS_ERROR, SASL_ERROR = "(?i)ssl|tls|certificate", "(?i)authentic|sasl|oauth"

CASES = {
    **{kind: None for kind in ["SSL", "MTLS", *MECHANISMS, "reauthentication"]},
    **{f"{kind}.{fault}": TLS_ERROR for kind in ["SSL", "MTLS", *MECHANISMS] for fault in ["ca", "name", "expired"]},
    **{f"MTLS.{fault}": TLS_ERROR for fault in ["no-certificate", "foreign-client", "expired-client"]},
    **{f"{mechanism}.password": SASL_ERROR for mechanism in MECHANISMS},
}


@dataclass
class Case:
    topic: str
    bootstrap: str
    profile: Profile
    seconds: float = 0


class Matrix:
    """The broker, and the profiles with which clients connect to it."""

    def __init__(self, directory):
        self.directory = directory
        self.authority, self.foreign = Authority(directory), Authority(directory, "foreign-ca")
        self.signing_key = oauth.SigningKey(directory, "key-1")
        (directory / "jwks.json").write_text(oauth.key_set(self.signing_key))
        self.clients = {"": self.authority.issue("alice"), "foreign-client": self.foreign.issue("alice"),
                        "expired-client": self.authority.issue("alice", days=-1)}
        self.tokens = {"": self.signing_key.token(), "password": self.signing_key.token(sign=lambda _: b"x" * 256)}
        self.broker = brokers.Ottla()
        self.broker.settings = self.settings()

    def settings(self):
        own = {"": self.authority.issue("broker"), "_NAME": self.authority.issue("broker", ["DNS:other"]),
               "_EXPIRED": self.authority.issue("broker", days=-1)}
        kinds = {"SSL": "SSL", "MTLS": "SSL", "SASL": "SASL_SSL"}
        protocols = {kind + fault: protocol for kind, protocol in kinds.items() for fault in own}
        protocols |= {f"REAUTH{number}": "SASL_SSL" for number in range(len(CLIENTS))}
        settings = {
            **sasl.listener_settings(self.broker, protocols, brokers.free_ports(len(protocols))),
            **self.authority.broker_settings(own[""]),
            **oauth.CLAIM_SETTINGS,
            "sasl.oauthbearer.jwks.endpoint.url": (self.directory / "jwks.json").as_uri(),
            "sasl.enabled.mechanisms": ",".join(MECHANISMS),
            "sasl.jaas.config": sasl.jaas("PLAIN", user_alice=PASSWORD),
            "ottla.sasl.authentication.timeout.ms": 120_000,
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 1,
        }
        for fault, certificate in own.items():
            settings[f"listener.name.mtls{fault.lower()}.ssl.client.auth"] = "required"
            settings |= {f"listener.name.{(kind + fault).lower()}.ssl.keystore.location": certificate.keystore
                         for kind in kinds}
        return settings | {f"listener.name.reauth{number}.scram-sha-256.connections.max.reauth.ms": 1000 * SESSION_SECONDS
                           for number in range(len(CLIENTS))}

    def case(self, client, name):
        kind, _, fault = name.partition(".")
        profile = Profile(ca=str((self.foreign if fault == "ca" else self.authority).certificate))
        if kind == "reauthentication":
            profile = replace(profile, mechanism="SCRAM-SHA-256", user="alice", password=PASSWORD)
            address = self.broker.addresses[f"REAUTH{CLIENTS.index(client)}"]
            return Case(f"{client}.{name}", address, profile, 2.5 * SESSION_SECONDS)
        if kind == "MTLS" and fault != "no-certificate":
            own = self.clients.get(fault, self.clients[""])
            profile = replace(profile, certificate=str(own.certificate), key=str(own.key))
        if kind in MECHANISMS:
            passwords = self.tokens if kind == "OAUTHBEARER" else {"": PASSWORD, "password": "wrong"}
            profile = replace(profile, mechanism=kind, user="alice", password=passwords.get(fault, passwords[""]))
        listener = ("SASL" if kind in MECHANISMS else kind) + (f"_{fault.upper()}" * (fault in ("name", "expired")))
        return Case(f"{client}.{name}", self.broker.addresses[listener], profile)

    def run(self, client, names):
        """Returns "OK" or the error of each case, by topic."""
        cases = [self.case(client, name) for name in names]
        if client in ("librdkafka", "kafka-python"):
            with ThreadPoolExecutor(len(cases)) as pool:
                run = with_librdkafka if client == "librdkafka" else with_kafka_python
                return {case.topic: result for case, result in zip(cases, pool.map(run, cases))}
        if client == "java":
            files = [case.profile.write_properties(self.directory / f"{case.topic}.properties", {
                "bootstrap.servers": case.bootstrap, "group.id": case.topic, "test.seconds": case.seconds,
            }) for case in cases]
            urls = ",".join(file.with_suffix(".jwt").as_uri() for file in files)
            output = java_program("SecurityProbe", urls, *files, timeout=300)
        else:
            output = go_program("securityprobe", client, json.dumps([asdict(case) for case in cases]))
        return dict(line.split(" ", 1) for line in output.splitlines() if line.startswith(client))


def produce_for(case, send):
    """Calls `send` until a call has begun the case's time after the first one ended, and returns the number of calls."""
    send()
    end, count, is_over = time.monotonic() + case.seconds, 1, not case.seconds
    while not is_over:
        is_over = time.monotonic() >= end
        send()
        count += 1
        time.sleep(0.005)
    return count


def with_librdkafka(case):
    settings, errors, delivered = {"bootstrap.servers": case.bootstrap, **case.profile.librdkafka()}, [], []
    producer = confluent_kafka.Producer({**settings, "error_cb": errors.append, "log_level": 0})

    def send():
        producer.produce(case.topic, b"value", on_delivery=lambda error, _: delivered.append(error))
        while len(producer) and not errors:
            producer.poll(0.1)

    missing = produce_for(case, send)
    if errors or any(delivered):
        producer.purge()
        return str(errors or delivered)
    consumer = confluent_kafka.Consumer({**settings, "group.id": case.topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([case.topic])
    while missing > 0:
        missing -= sum(not record.error() for record in consumer.consume(missing, 0.1))
    consumer.close()
    return "OK"


def with_kafka_python(case):
    settings = {"bootstrap_servers": case.bootstrap, **case.profile.kafka_python()}
    try:
        # This client retries a failed handshake or login until its timeout.
        producer = kafka.KafkaProducer(**settings, bootstrap_timeout_ms=3000 if case.topic.count(".") > 1 else 60_000)
        missing = produce_for(case, lambda: producer.send(case.topic, b"value").get(60))
        producer.close()
    except (kafka.errors.KafkaError, OSError) as error:
        return repr(error)
    consumer = kafka.KafkaConsumer(case.topic, **settings, group_id=case.topic, auto_offset_reset="earliest")
    while missing > 0:
        # If a poll times out during a rejoin, this client never finishes that rejoin, also with Apache Kafka.
        polled = consumer.poll(120_000)
        if not polled:
            break
        missing -= sum(map(len, polled.values()))
    consumer.close()
    return "OK" if missing <= 0 else f"{missing} records were not consumed"


@pytest.fixture(scope="module")
def matrix(tmp_path_factory):
    matrix = Matrix(tmp_path_factory.mktemp("matrix"))
    with matrix.broker, matrix.broker.wire(timeout=60) as wire:
        sasl.set_password(wire, "alice", PASSWORD)
        for topic in (f"{client}.{name}" for client in CLIENTS for name in CASES):
            assert create_topic(wire, topic)["ErrorCode"] == 0
        with ThreadPoolExecutor(len(CLIENTS)) as pool:
            others = [name for name in CASES if name != "reauthentication"]
            matrix.results = dict(zip(CLIENTS, pool.map(matrix.run, CLIENTS, [others] * len(CLIENTS))))
            # The handshakes of the other cases could keep a client from the CPU for longer than a short session.
            for client, result in zip(CLIENTS, pool.map(matrix.run, CLIENTS, [["reauthentication"]] * len(CLIENTS))):
                matrix.results[client] |= result
        yield matrix


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("case", [name for name, error in CASES.items() if not error])
def test_client_produces_and_consumes_in_a_group(matrix, client, case):
    assert matrix.results[client][f"{client}.{case}"] == "OK"


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize("case", [name for name, error in CASES.items() if error])
def test_client_is_refused(matrix, client, case):
    result = matrix.results[client][f"{client}.{case}"]
    # A client may notice the broker's TLS alert only as a closed connection, and kafka-python hides the cause.
    is_vague = case.endswith(("client", "no-certificate")) or client == "kafka-python"
    assert result != "OK" and (is_vague or re.search(CASES[case], result)), result
    with matrix.broker.wire() as wire:
        assert list_offset(wire, f"{client}.{case}", -1)["Offset"] == 0


@pytest.mark.parametrize("client", CLIENTS)
def test_client_reauthenticates_while_it_produces(matrix, client):
    listener = f"REAUTH{CLIENTS.index(client)}"
    assert sasl.authentications(matrix.broker, listener=listener, result="reauthentication_success") > 0
    # A client may exit in the middle of its last renewal.
    abandoned = f'listener="{listener}" mechanism="SCRAM-SHA-256" reason="the login was not completed: peer closed'
    allowed_failures = min(1, matrix.broker.log_path.read_text().count(abandoned))
    assert sasl.authentications(matrix.broker, listener=listener, result="reauthentication_failure") <= allowed_failures


def test_no_secret_is_logged(matrix):
    log = matrix.broker.log_path.read_text()
    assert "authenticated" in log and "authentication failed" in log
    assert not [secret for secret in ["matrix-", matrix.tokens[""].split(".")[2]] if secret in log]
