"""Runs tests that know nothing of security over SASL_SSL, if OTTLA_TEST_SECURITY=SASL_SSL is set.

Each broker's listener keeps its name but uses TLS and SCRAM, also between brokers, and every client library gets
the matching settings as its default. A test that chooses its own security settings runs without these.
"""

import contextlib
import os
import tempfile
from pathlib import Path
from unittest import mock

from .certificates import LOCAL_NAMES, Authority
from .sasl import jaas
from .security import Profile

MECHANISM, USER, PASSWORD = "SCRAM-SHA-512", "tester", "password-of-the-suite"
# The other names and addresses that tests give to brokers.
OTHER_NAMES = [
    "DNS:brokers.test",
    "DNS:kafka-3.invalid",
    *(f"DNS:{kind}-{number}.test" for kind in ("pod", "broker") for number in (1, 2, 3)),
    *(f"IP:127.77.{network}.{number}" for network in (0, 1, 9) for number in (1, 2, 3)),
]

# The settings that every broker starts with; empty unless the suite is secured.
BROKER_SETTINGS = {}


def listener_settings(*listeners) -> dict:
    """The settings that give these listeners the protocol and the user of the suite."""
    settings = {"listener.security.protocol.map": ",".join(f"{name}:{Profile.of_suite().protocol}" for name in listeners)}
    # The login of `sasl.jaas.config` is valid only on the inter-broker listener.
    if properties := os.environ.get("TEST_CLIENT_PROPERTIES"):
        settings["ottla.scram.bootstrap.users.file"] = Path(properties).with_name("users")
    return settings


def client_properties() -> str:
    """The lines that a properties file of a Java client needs; empty unless the suite is secured."""
    path = os.environ.get("TEST_CLIENT_PROPERTIES")
    return Path(path).read_text() if path else ""


class SecureSuite:
    """Must be created before the tests are imported, and closed after they end."""

    def __init__(self):
        self.directory, self.applied = tempfile.TemporaryDirectory(prefix="ottla-test-"), contextlib.ExitStack()
        directory = Path(self.directory.name)
        authority = Authority(directory)
        self.profile = Profile(ca=str(authority.certificate), mechanism=MECHANISM, user=USER, password=PASSWORD)
        (directory / "users").write_text(f"{USER}={PASSWORD}\n")
        self.broker_settings = {
            **authority.broker_settings(authority.issue("broker", [*LOCAL_NAMES, *OTHER_NAMES])),
            "listener.security.protocol.map": "PLAINTEXT:SASL_SSL",
            "sasl.enabled.mechanisms": MECHANISM,
            "sasl.mechanism.inter.broker.protocol": MECHANISM,
            "sasl.jaas.config": jaas(MECHANISM, username=USER, password=PASSWORD),
        }
        properties = str(self.profile.write_properties(directory / "client.properties"))
        (directory / "kcat.conf").write_text("".join(f"{key}={value}\n" for key, value in self.profile.librdkafka().items()))
        self.environment = {"TEST_CLIENT_PROFILE": self.profile.to_json(), "TEST_CLIENT_PROPERTIES": properties,
                            "OTTLA_COMMAND_CONFIG": properties, "KCAT_CONFIG": str(directory / "kcat.conf")}
        _make_librdkafka_follow_the_suite()

    def switch(self, is_on: bool):
        """Sets or removes the defaults of the brokers and clients that are created from now on."""
        import kafka

        self.applied.close()
        for key in self.environment:
            os.environ.pop(key, None)
        if is_on:
            os.environ.update(self.environment)
            self.applied.enter_context(mock.patch.dict(BROKER_SETTINGS, self.broker_settings))
            for client in (kafka.KafkaProducer, kafka.KafkaConsumer, kafka.KafkaAdminClient):
                self.applied.enter_context(mock.patch.dict(client.DEFAULT_CONFIG, self.profile.kafka_python()))

    def close(self):
        self.directory.cleanup()


def _make_librdkafka_follow_the_suite():
    import confluent_kafka.admin

    def secured(settings):
        return {**Profile.of_suite().librdkafka(), **settings}

    def with_profile(client):
        return lambda settings, **options: client(secured(settings), **options)

    confluent_kafka.Producer = with_profile(confluent_kafka.Producer)
    confluent_kafka.Consumer = with_profile(confluent_kafka.Consumer)
    # AdminClient refers to itself by name, so only its constructor can be replaced.
    admin, construct = confluent_kafka.admin.AdminClient, confluent_kafka.admin.AdminClient.__init__
    admin.__init__ = lambda self, settings, **options: construct(self, secured(settings), **options)
