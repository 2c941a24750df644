"""Passwords in the configuration: placeholders, JAAS text and files, and error messages."""

import pytest

from harness import sasl
from harness.certificates import openssl
from harness.logins import SCRAM, SOURCES, Gate

pytestmark = pytest.mark.ottla_only("Kafka uses an unresolved placeholder as it is")

SECRET = "correct-horse"
MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"


def with_providers(source="file", **parameters):
    broker = Gate(environment={"PASSWORD": SECRET, "NESTED": "${env:PASSWORD}"})
    (broker.folder / "secrets").mkdir()
    (broker.folder / "secrets/password").write_text(SECRET + "\n")
    (broker.folder / "secrets.properties").write_text(f"password={SECRET}\n")
    for name, kind in {"env": "EnvVar", "file": "File", "dir": "Directory"}.items():
        broker.set(
            source, f"config.providers.{name}.class", f"org.apache.kafka.common.config.provider.{kind}ConfigProvider"
        )
    broker.settings |= {f"config.providers.{key}": value for key, value in parameters.items()}
    return broker.set(source, "config.providers", "env,file,dir")


@pytest.mark.parametrize(("of_providers", "of_value"), list(zip(SOURCES, SOURCES[1:] + SOURCES[:1], strict=True)))
def test_placeholders_are_resolved_across_sources(of_providers, of_value):
    users = {"a": "${env:PASSWORD}", "b": "${file:secrets.properties:password}", "c": "${dir:secrets:password}"}
    login = sasl.jaas("PLAIN", **{f"user_{user}": placeholder for user, placeholder in users.items()})
    with with_providers(of_providers).set(of_value, "sasl.jaas.config", login) as broker:
        for user, placeholder in users.items():
            assert broker.logs_in(user, SECRET)
            assert not broker.logs_in(user, placeholder)
        assert SECRET not in broker.output(1000)


def put_password(broker, place, password):
    login = sasl.jaas("PLAIN", user_alice=password)
    if place == "sasl.jaas.config":
        return broker.set("KAFKA_", place, login)
    (broker.folder / "passwords").write_text(f"KafkaServer {{ {login} }};" if "jaas" in place else f"alice={password}")
    return broker.set("file", place, "passwords")


@pytest.mark.parametrize("place", ["sasl.jaas.config", "ottla.sasl.jaas.file", "ottla.scram.bootstrap.users.file"])
def test_a_placeholder_never_becomes_a_password(place):
    with put_password(with_providers(), place, "${env:PASSWORD}") as broker:
        assert broker.logs_in("alice", SECRET)
    assert place in put_password(Gate(), place, "${env:PASSWORD}").refusal()
    for text in [
        *("${env:UNSET}", "${env:NESTED}", "${env:PASSWORD", "${PASSWORD}", "$(PASSWORD)", "x${vault:path:key}"),
        *("${file:missing:password}", "${file:secrets.properties:other}", "${dir:secrets:../secrets.properties}"),
    ]:
        refusal = put_password(with_providers(), place, text).refusal()
        assert place in refusal, text
        assert SECRET not in refusal


@pytest.mark.parametrize(
    ("provider", "parameter", "value", "text"),
    [
        ("env", "allowlist.pattern", "PASS", "${env:PASSWORD}"),
        ("file", "allowed.paths", "secrets", "${file:secrets/../secrets.properties:password}"),
        ("dir", "allowed.paths", "secrets", "${dir:.:secrets.properties}"),
    ],
)
def test_a_provider_keeps_to_its_limits(provider, parameter, value, text):
    broker = with_providers(**{f"{provider}.param.{parameter}": value})
    assert parameter in put_password(broker, "sasl.jaas.config", text).refusal()


def test_a_jaas_file_is_read_as_java_reads_it():
    broker = Gate(environment={"KAFKA_OPTS": "-Xmx1g -Djava.security.auth.login.config=jaas.conf -Dbob=from-java"})
    (broker.folder / "jaas.conf").write_text(f"""
        KafkaServer {{ {MODULE} required user_general="secret"; }};
        /* The listener's own section wins. */
        sasl.KafkaServer {{
            {MODULE} required
            user_alice="a\\"b//c" // user_x="x" user_former="secret"
            user_bob="${{bob}}";
        }};
        Client {{ org.apache.zookeeper.server.auth.DigestLoginModule required; }};
    """)
    with broker:
        assert broker.logs_in("alice", 'a"b//c')
        assert broker.logs_in("bob", "from-java")
        assert not broker.logs_in("former", "secret")
        assert not broker.logs_in("general", "secret")


def test_a_deleted_bootstrap_user_does_not_return():
    with put_password(Gate(), "ottla.scram.bootstrap.users.file", SECRET) as broker:
        assert broker.logs_in("alice", SECRET, SCRAM)
        assert broker.ottla("user", "delete", "alice").returncode == 0
        for end in (broker.kill, broker.stop):
            end()
            assert not broker.restart().logs_in("alice", SECRET, SCRAM)


def test_no_error_prints_a_secret():
    key = openssl("genpkey", "-algorithm", "ed25519")
    for settings in [
        {"ssl.keystore.key": key},
        {"sasl.jaas.config": f'{MODULE} required\nuser_alice="{SECRET}";'},
        {"sasl.jaas.config": f'{MODULE} required user_alice="{SECRET};'},
        {"sasl.jaas.config": f"{MODULE} required {SECRET};"},
        {"ssl.keystore.pasword": SECRET},
        {"ssl.keystore.password": f"\n{SECRET}"},
        {"delegation.token.secret.key": SECRET},
        {"num.partitions": "${env:PASSWORD}"},
    ]:
        broker = with_providers()
        broker.settings |= settings
        refusal = broker.refusal()
        assert SECRET not in refusal
        assert key.splitlines()[1][22:40] not in refusal
