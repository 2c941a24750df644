"""An Apache Kafka broker on the host of the tests, which pods can reach."""

import contextlib
import os
import socket
import subprocess

from confluent_kafka.admin import AdminClient

LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="p" user_node="p";'


def free_address(host):
    with socket.create_server((host, 0)) as server:
        return f"{host}:{server.getsockname()[1]}"


def host_address(pod):
    """The IP address of this host on the route to `pod`."""
    with socket.socket(type=socket.SOCK_DGRAM) as route:
        route.connect((pod["status"]["podIP"], 9092))
        return route.getsockname()[0]


def _add_scram_listener(settings, folder, address, identity):
    store = folder / "keystore.pem"
    store.write_text("".join(file.read_text() for file in identity))
    settings["listeners"] += f",SECURE://{address}"
    settings["listener.security.protocol.map"] += ",SECURE:SASL_SSL"
    own = {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": store,
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "scram-sha-512.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
    }
    settings.update({f"listener.name.secure.{key}": value for key, value in own.items()})


@contextlib.contextmanager
def running_kafka(folder, pod, scram=None):
    """Yields the address, which is on the route to `pod`. A resource without ACLs is open to everyone.

    `scram` adds a listener with TLS and passwords: its address, and the files of its certificate and key."""
    address, controller = free_address(host_address(pod)), free_address("127.0.0.1")
    settings = {
        "node.id": 1,
        "process.roles": "broker,controller",
        "listeners": f"PLAINTEXT://{address},CONTROLLER://{controller}",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@{controller}",
        "log.dirs": folder / "data",
        "offsets.topic.replication.factor": 1,
        "offsets.topic.num.partitions": 1,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found": "true",
        # Kafka starts only if its own requests are a super user's, and a fence would not stop such clients.
        "super.users": "User:node",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.controller.plain.sasl.jaas.config": LOGIN,
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
    }
    if scram:
        _add_scram_listener(settings, folder, *scram)
    config = folder / "server.properties"
    config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    java = ["java", "-Xmx512m", "-cp", f"{os.environ['OTTLA_KAFKA_LIBS']}/*"]
    subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "B" * 21 + "A", "-c", config], check=True)
    with subprocess.Popen([*java, "kafka.Kafka", config]) as process:
        try:
            AdminClient({"bootstrap.servers": address}).list_topics(timeout=120)
            yield address
        finally:
            process.kill()
