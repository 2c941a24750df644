"""Each Kafka module of Testcontainers starts the image, and a client with default settings can use it."""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

HERE = Path(__file__).parent
NODE = ["node", HERE / "node/start.cjs"]


def assert_serves(bootstrap, security=None):
    settings = {"bootstrap.servers": bootstrap, **(security or {})}
    producer = Producer(settings | {"transactional.id": "writer"})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("greetings", b"hello")
    producer.commit_transaction(30)
    with contextlib.closing(Consumer(settings | {"group.id": "readers", "auto.offset.reset": "earliest"})) as consumer:
        consumer.subscribe(["greetings"])
        assert consumer.poll(30).value() == b"hello"
        assert [partition.error for partition in consumer.commit(asynchronous=False)] == [None]


@contextlib.contextmanager
def started_by(*command):
    """Yields the address that the program prints."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        address = program.stdout.readline().strip()
        assert address, "the container did not start"
        yield address
    assert program.returncode == 0


@pytest.mark.parametrize("kind", ["apache", "confluent", "legacy", "legacy-kraft"])
def test_java(image, kind):
    java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{os.environ['OTTLA_TEST_CONTAINERS_LIBS']}/*"]
    with started_by(*java, HERE / "java/Start.java", image, kind) as address:
        assert_serves(address)


def test_go(image):
    with started_by(os.environ["OTTLA_TEST_CONTAINERS_GO"], image) as address:
        assert_serves(address)


@pytest.mark.parametrize("mode", [lambda kafka: kafka, KafkaContainer.with_kraft], ids=["default", "kraft"])
def test_python(image, mode):
    with mode(KafkaContainer(image)) as kafka:
        assert_serves(kafka.get_bootstrap_server())


def test_node(image):
    with started_by(*NODE, image) as address:
        assert_serves(address)


def test_node_with_tls_and_scram(image, tmp_path):
    for command in (
        "req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost -keyout k -out c",
        "pkcs12 -export -inkey k -in c -passout pass:store-secret -out store",
    ):
        subprocess.run(["openssl", *command.split()], cwd=tmp_path, check=True)
    tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": str(tmp_path / "c")}
    login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "app", "sasl.password": "app-secret"}
    with started_by(*NODE, image, tmp_path / "store") as address:
        assert_serves(address, tls | login)
