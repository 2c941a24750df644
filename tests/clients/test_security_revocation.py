"""Credentials that are withdrawn, and names that a client must not get."""

import os
import select
import signal
import ssl

import pytest

from harness import acls, oauth, sasl
from harness.certificates import Authority
from harness.logins import SCRAM, Gate, is_open, serves, session
from harness.security import Profile
from harness.tools import complete
from harness.waiting import eventually
from harness.wire import Wire, create_topic

pytestmark = pytest.mark.ottla_only("Kafka keeps connections, and reserves no names")


@pytest.fixture(scope="session")
def signer(tmp_path_factory):
    return oauth.SigningKey(tmp_path_factory.mktemp("signer"), "key")


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path)


@pytest.fixture
def gate(ca, signer):
    settings = {
        **acls.AUTHORIZER,
        **oauth.CLAIM_SETTINGS,
        **ca.broker_settings(ca.issue("broker"), "required"),
        "ssl.principal.mapping.rules": "RULE:^CN=(.*),O=Lower$/$1/L,RULE:^CN=(.*)$/$1/",
        "super.users": "User:ANONYMOUS;User:kim;User:ottla:broker",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": "file:jwks",
        "sasl.oauthbearer.jwks.endpoint.refresh.ms": 20,
        "connections.max.reauth.ms": 600_000,
    }
    broker = Gate(settings, {"SASL": "SASL_PLAINTEXT", "SSL": "SSL"})
    (broker.folder / "jwks").write_text(oauth.key_set(signer))
    with broker, broker.wire() as wire:
        sasl.set_password(wire, "alice", "old")
        eventually(lambda: broker.logs_in("alice", "old", SCRAM))
        yield broker


@pytest.mark.parametrize("is_reauthentication", [False, True])
@pytest.mark.parametrize("change", ["delete", "set-password"])
def test_a_change_applies_in_the_middle_of_an_exchange(gate, change, is_reauthentication):
    address = gate.addresses["SASL"]
    with session(address, SCRAM, "alice", "old") if is_reauthentication else Wire(address) as wire:
        sasl.handshake(wire, SCRAM)
        exchange = sasl.tokens(SCRAM, "alice", "old")
        proof = exchange.send(bytes(sasl.authenticate(wire, next(exchange))["AuthBytes"]))
        assert gate.ottla("user", change, "alice").returncode == 0
        with pytest.raises(ConnectionError):
            sasl.authenticate(wire, proof)
    eventually(lambda: "changed or withdrawn during the login" in gate.audit("authentication failed")[-1]["reason"])


@pytest.mark.parametrize("mechanism", sasl.SCRAM)
def test_plain_refuses_a_password_that_was_replaced_for_one_mechanism(gate, mechanism):
    assert gate.logs_in("alice", "old")
    with gate.wire() as wire:
        assert sasl.alter_users(wire, [sasl.upsertion("alice", "new", mechanism)]) == {"alice": 0}
    assert not gate.logs_in("alice", "old")


@pytest.mark.parametrize("document", ['{"keys": []}', '{"keys": [{"kty": "oct", "k": "AA"}]}'])
def test_the_last_signing_key_can_be_withdrawn(gate, signer, document):
    token = signer.token()
    (gate.folder / "jwks").write_text("<html>")
    eventually(lambda: "cannot fetch the JWKS" in gate.output())
    assert gate.accepts(token)
    (gate.folder / "jwks").write_text(document)
    eventually(lambda: not gate.accepts(token))


def test_an_administrator_ends_the_connections_of_one_principal(gate, ca, signer, tmp_path):
    address = gate.addresses["SASL"]
    with (
        session(address, SCRAM, "alice", "old") as with_password,
        session(address, "OAUTHBEARER", "", signer.token()) as with_token,
        Wire(gate.addresses["SSL"], tls=ca.context(ca.issue("alice"))) as with_certificate,
        session(address, "OAUTHBEARER", "", signer.token(sub="bob")) as bob,
    ):
        config = Profile(mechanism=SCRAM, user="alice", password="old").write_properties(tmp_path / "alice")
        denied = complete([gate.binary(), "user", "disconnect", "bob", "-b", address, "--command-config", config])
        assert (denied.returncode, "CLUSTER_AUTHORIZATION_FAILED" in denied.stdout + denied.stderr) == (1, True)
        wires = [with_password, with_token, with_certificate, bob]
        assert all(map(is_open, wires))
        assert gate.ottla("user", "disconnect", "alice").returncode == 0
        assert list(map(is_open, wires)) == [False, False, False, True]
    eventually(lambda: "disconnect" in str(gate.audit("change applied")[-1]).lower())


@pytest.mark.parametrize("user", ["ottla:broker", "ottla:operator", "ANONYMOUS"])
def test_no_client_gets_a_reserved_name(gate, ca, signer, user):
    with gate.wire() as wire:
        sasl.alter_users(wire, [sasl.upsertion(user, "secret")])
    assert not gate.logs_in(user, "secret", SCRAM)
    assert not gate.logs_in(user, "secret")
    assert not gate.accepts(signer.token(sub=user))
    assert not serves(gate.addresses["SSL"], ca.context(ca.issue(user)))


def test_similar_names_are_different_principals(gate, ca, signer):
    for subject in ["kim ", " kim", "kim\u00a0", "kim\n", "kim\0", "Kim", "kim"]:
        with session(gate.addresses["SASL"], "OAUTHBEARER", "", signer.token(sub=subject)) as wire:
            assert create_topic(wire, "orders")["ErrorCode"] == (0 if subject == "kim" else acls.TOPIC_DENIED)
    assert serves(gate.addresses["SSL"], ca.context(ca.issue("/O=Lower/CN=KIM")))
    assert not serves(gate.addresses["SSL"], ca.context(ca.issue("/O=Lower/CN=\N{KELVIN SIGN}IM")))


@pytest.mark.parametrize("stays_trusted", [False, True])
def test_disconnecting_applies_a_new_trust_store_even_to_a_handshake_under_way(ca, tmp_path, stays_trusted):
    trusted, context = tmp_path / "trusted.pem", ca.context(ca.issue("alice"))
    trusted.write_text(ca.pem)
    settings = ca.broker_settings(ca.issue("broker"), "required") | {"ssl.truststore.location": trusted}
    settings |= {"ottla.tls.reload.interval.ms": 600_000, "ottla.tls.handshake.timeout.ms": 600_000}
    with Gate(settings, {"SSL": "SSL"}) as broker, Wire(broker.addresses["SSL"]) as wire:
        wire.socket = context.wrap_socket(wire.socket, server_hostname="localhost", do_handshake_on_connect=False)
        wire.socket.setblocking(False)
        # While the broker is stopped, the client gets no further than its first message.
        broker.signal(signal.SIGSTOP)
        os.waitid(os.P_PID, broker.pid, os.WSTOPPED)
        with pytest.raises(ssl.SSLWantReadError):
            wire.socket.do_handshake()
        broker.signal(signal.SIGCONT)
        select.select([wire.socket], [], [])

        trusted.write_text("")
        assert broker.ottla("user", "disconnect", "CN=alice").returncode == 1
        trusted.write_text(Authority(tmp_path, "other").pem + ca.pem * stays_trusted)
        assert broker.ottla("user", "disconnect", "CN=alice").returncode == 0
        assert serves(broker.addresses["SSL"], context) == stays_trusted
        wire.socket.settimeout(30)
        assert is_open(wire) == stays_trusted


def test_a_password_change_keeps_the_iterations_and_names_what_it_leaves(gate):
    gate.ottla("user", "set-password", "alice", "--iterations", 8192)
    assert "stays valid for SCRAM-SHA-256" in gate.ottla("user", "set-password", "alice", "--mechanism", SCRAM).stderr
    assert gate.ottla("user", "list").stdout.count("8192") == 2
