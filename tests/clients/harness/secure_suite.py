"""Runs tests that know nothing of security over SASL_SSL, if OTTLA_TEST_SECURITY=SASL_SSL is set.

Each broker's listener keeps its name but uses TLS and SCRAM, also between brokers, and every client library gets
the matching settings as its default. The tests of security itself choose their own settings and are skipped.
"""

import os
import tempfile
from pathlib import Path

from .certificates import Authority
from .sasl import jaas
from .security import Profile

MECHANISM, USER, PASSWORD = "SCRAM-SHA-512", "tester", "password-of-the-suite"

# The settings that every broker starts with; empty unless the suite is secured.
BROKER_SETTINGS = {}


def enable() -> tempfile.TemporaryDirectory:
    """Must run before the tests are imported. The returned directory has to be kept until they end."""
    kept = tempfile.TemporaryDirectory(prefix="ottla-test-")
    directory = Path(kept.name)
    authority = Authority(directory)
    profile = Profile(ca=str(authority.certificate), mechanism=MECHANISM, user=USER, password=PASSWORD)
    BROKER_SETTINGS.update({
        **authority.broker_settings(authority.issue("broker")),
        "listener.security.protocol.map": "PLAINTEXT:SASL_SSL",
        "sasl.enabled.mechanisms": MECHANISM,
        "sasl.mechanism.inter.broker.protocol": MECHANISM,
        "sasl.jaas.config": jaas(MECHANISM, username=USER, password=PASSWORD),
    })
    properties = str(profile.write_properties(directory / "client.properties"))
    (directory / "kcat.conf").write_text("".join(f"{key}={value}\n" for key, value in profile.librdkafka().items()))
    os.environ.update(TEST_CLIENT_PROFILE=profile.to_json(), TEST_CLIENT_PROPERTIES=properties,
                      OTTLA_COMMAND_CONFIG=properties, KCAT_CONFIG=str(directory / "kcat.conf"))
    _change_python_defaults(profile)
    return kept


def _change_python_defaults(profile: Profile):
    import confluent_kafka.admin
    import kafka

    for client in (kafka.KafkaProducer, kafka.KafkaConsumer, kafka.KafkaAdminClient):
        client.DEFAULT_CONFIG.update(profile.kafka_python())

    def with_profile(client):
        return lambda settings, **options: client({**profile.librdkafka(), **settings}, **options)

    confluent_kafka.Producer = with_profile(confluent_kafka.Producer)
    confluent_kafka.Consumer = with_profile(confluent_kafka.Consumer)
    # AdminClient refers to itself by name, so only its constructor can be replaced.
    admin, construct = confluent_kafka.admin.AdminClient, confluent_kafka.admin.AdminClient.__init__
    admin.__init__ = lambda self, settings, **options: construct(self, {**profile.librdkafka(), **settings}, **options)
