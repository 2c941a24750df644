"""Walks the table of settings: each one for listeners, authentication or authorization applies or is refused."""

import contextlib
import json
import re
import select
import socket
import ssl
import time
import urllib.request
from types import SimpleNamespace

import pytest

from harness import acls, brokers, oauth, sasl
from harness.certificates import Authority, openssl
from harness.logins import SCRAM, SOURCES, Gate, logs_in, serves, session
from harness.tools import run
from harness.waiting import eventually
from harness.wire import Wire, alter_config, call_private, create_topic

pytestmark = pytest.mark.ottla_only("Kafka ignores many settings that do not apply")

CONCERNED = re.compile(
    r"listener|sasl|ssl|tls|scram|security|auth|\.acl\.|super\.users|principal|delegation|audit|policy\.class"
    r"|providers|connections|connection\.creation"
)
BROKER, FOREVER, JAVA_CLASS = 4, 600_000, "com.example.Custom"
ENV_PROVIDER = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"


@pytest.fixture(scope="session")
def keys(tmp_path_factory):
    folder = tmp_path_factory.mktemp("settings")
    ca, other, signer = Authority(folder), Authority(folder, "other"), oauth.SigningKey(folder, "key")
    own, foreign = ca.issue("alice"), other.issue("alice")
    locked = openssl("pkcs8", "-topk8", "-v2", "aes256", "-in", foreign.key, "-passout", "pass:secret")
    (folder / "locked.pem").write_text(locked + foreign.certificate.read_text())
    (folder / "jwks").write_text(oauth.key_set(signer))
    (folder / "empty").write_text(oauth.key_set())
    (folder / "users").write_text("bob=secret\n")
    (folder / "jaas").write_text("KafkaServer {" + sasl.jaas("PLAIN", user_bob="secret") + "};")
    values = {
        "folder": folder,
        "other_ca": other.certificate,
        "other_pem": other.pem,
        "foreign": foreign.keystore,
        "foreign_key": foreign.key.read_text(),
        "foreign_chain": foreign.certificate.read_text(),
        "p12": foreign.pkcs12("secret"),
    }
    return SimpleNamespace(ca=ca, other=other, own=own, foreign=foreign, signer=signer, values=values)


class Subject(Gate):
    """Has the observations by which a setting shows. In a value, `<name>` stands for a file or an address."""

    # Only the outcome that is expected gets a long wait.
    has_setting = True

    def __init__(self, keys, settings):
        super().__init__(keys.ca.broker_settings(keys.own), {"SASL": "SASL_PLAINTEXT", "SSL": "SSL"})
        self.keys, self.spare = keys, f"127.0.0.1:{self.ports[2]}"
        self.environment["PASSWORD"] = "secret"
        base = {
            **oauth.CLAIM_SETTINGS,
            "sasl.enabled.mechanisms": f"PLAIN,{SCRAM},OAUTHBEARER",
            "sasl.jaas.config": sasl.jaas("PLAIN", user_alice="secret"),
            "sasl.oauthbearer.jwks.endpoint.url": "file:<folder>/jwks",
            "ottla.sasl.authentication.timeout.ms": FOREVER,
            "ottla.tls.handshake.timeout.ms": FOREVER,
        }
        for key, value in (base | settings).items():
            self.give("file", key, value)
            if value is None:
                del self.settings[key]

    def give(self, source, key, value):
        values = self.keys.values | self.addresses | {"admin": self.bootstrap, "spare": self.spare, "own": self.folder}
        return self.set(source, key, re.sub(r"<(\w+)>", lambda name: str(values[name[1]]), str(value)))

    def soon(self, condition):
        with contextlib.suppress(AssertionError):
            return eventually(condition, 30 if self.has_setting else 0.3)
        return False

    def serves_tls(self, own=None, authority=None, version=None, cipher="DEFAULT"):
        context = (authority or self.keys.ca).context(own)
        context.set_ciphers(cipher)
        if version:
            context.minimum_version = context.maximum_version = version
        return serves(self.addresses["SSL"], context)

    def has_foreign_key(self):
        return self.serves_tls(authority=self.keys.other)

    def trusts_foreign_key(self):
        return self.serves_tls(self.keys.foreign)

    def accepts_claims(self, **claims):
        return self.accepts(self.keys.signer.token(**claims))

    def alice_creates_topics(self):
        with session(self.addresses["SASL"], "PLAIN", "alice", "secret") as wire:
            return create_topic(wire, "orders")["ErrorCode"] == 0

    def closes_silent(self, listener):
        with Wire(self.addresses[listener]) as wire:
            return self.soon(lambda: wire.is_closed_within(0.01))

    def offered(self):
        with Wire(self.addresses["SASL"]) as wire:
            return set(sasl.handshake(wire, "PLAIN")["Mechanisms"])

    def limits_connections(self):
        with contextlib.ExitStack() as stack:
            wires = [stack.enter_context(Wire(self.addresses["SASL"])) for _ in range(12)]
            return self.soon(lambda: any(wire.is_closed_within(0.01) for wire in wires))

    def limits_handshakes(self):
        with Wire(self.addresses["SSL"]) as first, Wire(self.addresses["SSL"]) as second:
            for wire in (first, second):
                wire.send_raw(b"\x16\x03\x01")
            return self.soon(lambda: first.is_closed_within(0.01) or second.is_closed_within(0.01))

    def makes_connections_wait(self):
        with contextlib.ExitStack() as stack:
            wires = [stack.enter_context(Wire(self.addresses["SASL"])) for _ in range(12)]
            return self.is_withheld(wires[-1], lambda: sasl.handshake(wires[-1], "PLAIN"))

    def withholds_a_refusal(self):
        with Wire(self.addresses["SASL"]) as wire:
            return self.is_withheld(wire, lambda: sasl.log_in(wire, "PLAIN", "alice", "wrong"))

    def is_withheld(self, wire, call):
        wire.socket.settimeout(0.5 if self.has_setting else 30)
        try:
            call()
        except TimeoutError:
            return True
        return False

    def session_lifetime(self):
        with Wire(self.addresses["SASL"]) as wire:
            return sasl.log_in(wire, "PLAIN", "alice", "secret")["SessionLifetimeMs"]

    def advertised_host(self):
        with self.wire() as wire:
            return wire.call("Metadata", Topics=[])["Brokers"][0]["Host"]

    def answers_http(self):
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{self.spare}/metrics") as response:
            return response.status == 200
        return False

    def fails_logins(self, count):
        return not any(self.logs_in("alice", "wrong") for _ in range(count))

    def logs_failures(self, name, text="authentication failed", count=1):
        return self.fails_logins(count) and self.soon(lambda: text in (self.folder / name).read_text())

    def suppresses_lines(self):
        lines = "authentication failed"
        return self.soon(lambda: self.fails_logins(5) and any(line.get("suppressed") for line in self.audit(lines)))

    def retries_a_fetch(self):
        eventually(lambda: "cannot fetch the JWKS" in self.output())
        with socket.create_server(("127.0.0.1", self.ports[2])) as provider:
            return self.soon(lambda: select.select([provider], [], [], 0)[0])

    def serves_brokers_on_tls(self):
        with contextlib.suppress(OSError), Wire(self.addresses["SSL"], tls=self.keys.ca.context()) as wire:
            return call_private(wire, 10_000, {"from": 9, "wants_grant": False}).get("node") == 1
        return False


MUTUAL, BOB = {"ssl.client.auth": "required"}, {"ottla.scram.bootstrap.users.file": "<folder>/users"}
INLINE, UNADVERTISED = {"ssl.keystore.location": None}, {"advertised.listeners": None}
BACKOFF = "sasl.oauthbearer.jwks.endpoint.retry.backoff"
LATE = {
    "sasl.oauthbearer.jwks.endpoint.url": "http://<spare>/jwks",
    f"{BACKOFF}.ms": FOREVER,
    f"{BACKOFF}.max.ms": FOREVER,
}
TLS12 = ssl.TLSVersion.TLSv1_2

# For each setting: a value, what is true only with that value, and the other settings that it needs.
APPLIED = {
    "advertised.listeners": (
        "PLAINTEXT://kafka.example:1,SASL://<SASL>,SSL://<SSL>",
        lambda it: it.advertised_host() == "kafka.example",
        {},
    ),
    "allow.everyone.if.no.acl.found": ("true", Subject.alice_creates_topics, acls.AUTHORIZER),
    "authorizer.class.name": (*acls.AUTHORIZER.values(), lambda it: not it.alice_creates_topics(), {}),
    "config.providers": (
        "env",
        lambda it: it.logs_in("bob", "secret"),
        {
            "config.providers.env.class": ENV_PROVIDER,
            "sasl.jaas.config": sasl.jaas("PLAIN", user_bob="${env:PASSWORD}"),
        },
    ),
    "connection.failed.authentication.delay.ms": (FOREVER, Subject.withholds_a_refusal, {}),
    "connections.max.idle.ms": (300, lambda it: it.closes_silent("SASL"), {}),
    "connections.max.reauth.ms": (5000, lambda it: it.session_lifetime() == 5000, {}),
    "controller.listener.names": ("SSL", lambda it: not it.serves_tls(), UNADVERTISED),
    "inter.broker.listener.name": ("SSL", Subject.serves_brokers_on_tls, {}),
    "listener.security.protocol.map": (
        "PLAINTEXT:PLAINTEXT,SASL:SSL,SSL:SASL_PLAINTEXT",
        lambda it: serves(it.addresses["SASL"], it.keys.ca.context()),
        {},
    ),
    "listeners": (
        "PLAINTEXT://<admin>,SASL://<spare>",
        lambda it: logs_in(it.spare, "PLAIN", "alice", "secret") and not it.serves_tls(),
        UNADVERTISED,
    ),
    "max.connections": (8, Subject.makes_connections_wait, {}),
    "max.connections.per.ip": (8, Subject.limits_connections, {}),
    "max.connections.per.ip.overrides": ("127.0.0.1:8", Subject.limits_connections, {}),
    "ottla.audit.log.file": ("<own>/other", lambda it: it.logs_failures("other"), {}),
    "ottla.audit.log.file.bytes": (4096, lambda it: it.logs_failures("audit.1", count=40), {}),
    "ottla.audit.log.file.format": ("text", lambda it: it.logs_failures("audit", 'user="alice"'), {}),
    "ottla.audit.log.lines.per.second": (1, Subject.suppresses_lines, {"ottla.audit.log.lines.per.second": 0}),
    "ottla.http.listener": ("<spare>", Subject.answers_http, {}),
    "ottla.inter.broker.tls.mode": (
        "allow",
        lambda it: serves(it.addresses["SSL"]),
        {"inter.broker.listener.name": "SSL"},
    ),
    "ottla.oauthbearer.any.audience": (
        "true",
        lambda it: it.accepts_claims(aud="billing"),
        {"sasl.oauthbearer.expected.audience": None},
    ),
    "ottla.sasl.authentication.timeout.ms": (100, lambda it: it.closes_silent("SASL"), {}),
    "ottla.sasl.jaas.file": ("<folder>/jaas", lambda it: it.logs_in("bob", "secret"), {"sasl.jaas.config": None}),
    "ottla.sasl.plain.scram.users": (
        "false",
        lambda it: it.logs_in("bob", "secret", SCRAM) and not it.logs_in("bob", "secret"),
        BOB,
    ),
    "ottla.scram.bootstrap.users.file": ("<folder>/users", lambda it: it.logs_in("bob", "secret", SCRAM), {}),
    "ottla.tls.handshake.timeout.ms": (100, lambda it: it.closes_silent("SSL"), {}),
    "ottla.tls.handshakes.max": (1, Subject.limits_handshakes, {}),
    "sasl.enabled.mechanisms": ("PLAIN,SCRAM-SHA-256", lambda it: it.offered() == {"PLAIN", "SCRAM-SHA-256"}, {}),
    "sasl.jaas.config": (sasl.jaas("PLAIN", user_bob="secret"), lambda it: it.logs_in("bob", "secret"), {}),
    "sasl.oauthbearer.clock.skew.seconds": (900, lambda it: it.accepts_claims(nbf=time.time() + 600), {}),
    "sasl.oauthbearer.expected.audience": ("billing", lambda it: not it.accepts_claims(), {}),
    "sasl.oauthbearer.expected.issuer": ("other", lambda it: not it.accepts_claims(), {}),
    f"{BACKOFF}.max.ms": (10, Subject.retries_a_fetch, LATE),
    f"{BACKOFF}.ms": (10, Subject.retries_a_fetch, LATE),
    "sasl.oauthbearer.jwks.endpoint.url": ("file:<folder>/empty", lambda it: not it.accepts_claims(), {}),
    "sasl.oauthbearer.scope.claim.name": ("scp", lambda it: not it.accepts_claims(scp=1), {}),
    "sasl.oauthbearer.sub.claim.name": ("name", lambda it: it.accepts_claims(sub=None, name="bob"), {}),
    "sasl.server.max.receive.size": (200, lambda it: not it.accepts_claims(), {}),
    "security.inter.broker.protocol": ("SSL", Subject.serves_brokers_on_tls, {}),
    "ssl.cipher.suites": (
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        lambda it: not it.serves_tls(version=TLS12, cipher="AES128"),
        {},
    ),
    "ssl.client.auth": ("required", lambda it: it.serves_tls(it.keys.own) and not it.serves_tls(), {}),
    "ssl.enabled.protocols": ("TLSv1.3", lambda it: not it.serves_tls(version=TLS12), {}),
    "ssl.key.password": ("secret", Subject.has_foreign_key, {"ssl.keystore.location": "<folder>/locked.pem"}),
    "ssl.keystore.certificate.chain": (
        "<foreign_chain>",
        Subject.has_foreign_key,
        INLINE | {"ssl.keystore.key": "<foreign_key>"},
    ),
    "ssl.keystore.key": (
        "<foreign_key>",
        Subject.has_foreign_key,
        INLINE | {"ssl.keystore.certificate.chain": "<foreign_chain>"},
    ),
    "ssl.keystore.location": ("<foreign>", Subject.has_foreign_key, {}),
    "ssl.keystore.password": ("secret", Subject.has_foreign_key, {"ssl.keystore.location": "<p12>"}),
    "ssl.principal.mapping.rules": ("RULE:^CN=bob$/bob/", lambda it: not it.serves_tls(it.keys.own), MUTUAL),
    "ssl.protocol": ("TLSv1.2", lambda it: not it.serves_tls(version=ssl.TLSVersion.TLSv1_3), {}),
    "ssl.truststore.certificates": (
        "<other_pem>",
        Subject.trusts_foreign_key,
        MUTUAL | {"ssl.truststore.location": None},
    ),
    "ssl.truststore.location": ("<other_ca>", Subject.trusts_foreign_key, MUTUAL),
    "ssl.truststore.password": ("secret", Subject.trusts_foreign_key, MUTUAL | {"ssl.truststore.location": "<p12>"}),
    "super.users": ("User:alice", Subject.alice_creates_topics, acls.AUTHORIZER),
}

REFUSED = {
    "alter.config.policy.class.name": JAVA_CLASS,
    "create.topic.policy.class.name": JAVA_CLASS,
    "delegation.token.secret.key": "secret",
    "principal.builder.class": JAVA_CLASS,
    "sasl.oauthbearer.jwt.validator.class": JAVA_CLASS,
    "sasl.server.callback.handler.class": JAVA_CLASS,
    "security.providers": JAVA_CLASS,
    "ssl.endpoint.identification.algorithm": "ldaps",
    "ssl.engine.factory.class": JAVA_CLASS,
    "ssl.keymanager.algorithm": "Spiffe",
    "ssl.keystore.type": "PKCS11",
    "ssl.provider": "BCJSSE",
    "ssl.trustmanager.algorithm": "Spiffe",
    "ssl.truststore.type": "PKCS11",
}

# These show only over time or in a cluster. The value is the module whose tests depend on the setting.
SHOWN_ELSEWHERE = {
    "max.connection.creation.rate": "test_security_quotas.py",
    "ottla.console.listener": "../console/test_startup.py",
    "ottla.console.tls": "../console/test_login.py",
    "ottla.oauthbearer.jwks.proxy.credentials": "test_security_provider.py",
    "ottla.oauthbearer.jwks.proxy.url": "test_security_provider.py",
    "ottla.sqs.listener": "test_sqs_logins.py",
    "ottla.quorum.listener": "test_cluster_kafka_setups.py",
    "ottla.sasl.inter.broker.users": "test_cluster_security_revocation.py",
    "ottla.sasl.require.current.metadata": "test_cluster_security_revocation.py",
    "ottla.tls.crl.location": "test_security_crl.py",
    "ottla.tls.reload.interval.ms": "test_security_tls.py",
    "sasl.mechanism.controller.protocol": "test_cluster_kafka_setups.py",
    "sasl.mechanism.inter.broker.protocol": "test_cluster_security_sasl.py",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms": "test_security_revocation.py",
    "ssl.allow.dn.changes": "test_cluster_security_renewal.py",
    "ssl.allow.san.changes": "test_cluster_security_renewal.py",
}

# These admit nobody. They tune what is refused itself (Kerberos, delegation tokens and a broker's own OAuth
# login), or what Ottla does not have (a JVM and plugins for tiered storage).
PROTECTS_NOTHING = re.compile(
    r"sasl\.(kerberos|login|client)\.|delegation\.token\.(expiry|max)|ssl\.secure\.random"
    r"|sasl\.oauthbearer\.(assertion|client|jwt\.retriever|scope$|token)"
    r"|early\.start\.listeners|remote\.log\."
)


@pytest.fixture(scope="session")
def table():
    rows = json.loads(run([brokers.Ottla.binary(), "config", "keys", "-o", "json"]))
    return {row["key"]: row for row in rows if CONCERNED.search(row["key"])}


def with_sources(settings):
    """The sources take turns, and the long run has every combination."""
    return [
        pytest.param(key, source, marks=[pytest.mark.long] * (source != SOURCES[turn % len(SOURCES)]))
        for turn, key in enumerate(settings)
        for source in SOURCES
    ]


def test_every_setting_is_covered(table, request):
    assert {key for key in table if not PROTECTS_NOTHING.match(key)} == {*APPLIED, *REFUSED, *SHOWN_ELSEWHERE}
    for key, module in SHOWN_ELSEWHERE.items():
        assert key in (request.path.parent / module).read_text()


@pytest.mark.parametrize(("key", "source"), with_sources(APPLIED))
def test_a_setting_takes_effect(keys, key, source):
    value, shows, others = APPLIED[key]
    with contextlib.suppress(brokers.StartFailed), Subject(keys, others) as without:
        without.has_setting = False
        assert not shows(without)
    with Subject(keys, others).give(source, key, value) as broker:
        assert shows(broker)


@pytest.mark.parametrize(("key", "source"), with_sources(REFUSED))
def test_a_setting_is_refused(keys, key, source):
    assert key in Subject(keys, {}).give(source, key, REFUSED[key]).refusal()


def test_a_setting_without_effect_is_named_at_the_start(keys, table):
    idle = {key: row["default"] or 1 for key, row in table.items() if PROTECTS_NOTHING.match(key)}
    with Subject(keys, idle) as broker:
        assert not [key for key in idle if key not in broker.output(1000)]


def test_alter_configs_accepts_only_what_a_running_broker_applies(keys, table):
    values = REFUSED | {key: value for key, (value, *_) in APPLIED.items()}
    with Subject(keys, {}) as broker, broker.wire() as wire:
        accepted = {
            key
            for key, row in table.items()
            for prefix in ("", "listener.name.sasl.", "listener.name.sasl.plain.")
            for name in ("", "1")
            if not alter_config(wire, BROKER, name, {prefix + key: str(values.get(key, row["default"] or 1))})[
                "ErrorCode"
            ]
        }
    assert accepted == {key for key, row in table.items() if row["dynamic"]} == {"max.connection.creation.rate"}


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("ssl.client.auth", "required"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.jaas.config", sasl.jaas("PLAIN", user_alice="secret")),
        ("allow.everyone.if.no.acl.found", "false"),
        ("listener.name.open.ssl.client.auth", "required"),
        ("listener.name.open.max.connections", 5),
        ("listener.name.open.authorizer.class.name", *acls.AUTHORIZER.values()),
        ("listeners.name.open.ssl.client.auth", "required"),
        ("listener.open.sasl.enabled.mechanisms", "PLAIN"),
        ("ssl.client.authentication", "required"),
        ("authorizer.class", *acls.AUTHORIZER.values()),
        ("authoriser.class.name", *acls.AUTHORIZER.values()),
    ],
)
def test_a_protection_that_would_not_be_in_force_is_refused(key, value):
    for source in SOURCES:
        refusal = Gate(listeners={"OPEN": "PLAINTEXT"}).set(source, key, value).refusal()
        assert key in refusal.lower().replace("_", "."), source


@pytest.mark.parametrize("source", SOURCES[:-1])
def test_every_source_overrides_the_defaults_of_the_image(source):
    broker = Gate()
    default, wanted = f"127.0.0.1:{broker.ports[2]}", broker.settings["listeners"]
    with broker.set("--default", "listeners", f"PLAINTEXT://{default}").set(source, "listeners", wanted):
        assert not serves(default)


def test_a_controller_listener_serves_no_client_api():
    broker = Gate({"controller.listener.names": "CONTROLLER"}, {"CONTROLLER": "PLAINTEXT"})
    del broker.settings["advertised.listeners"]
    with broker, broker.wire() as client:
        with Wire(broker.addresses["CONTROLLER"]) as wire:
            assert wire.advertised()
        for api in ("Metadata", "Produce", "Fetch", "CreateTopics", "ListGroups", "DescribeConfigs", "DescribeCluster"):
            with Wire(broker.addresses["CONTROLLER"]) as wire:
                wire.versions = client.advertised()
                with pytest.raises(ConnectionError):
                    wire.call(api)
        with Wire(broker.addresses["CONTROLLER"]) as wire, pytest.raises(ConnectionError):
            call_private(wire, 10_005, {"op": "describe_cluster"})
