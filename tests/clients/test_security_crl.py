"""Revocation lists: what they refuse and close, and what a broker does with a bad one."""

import base64
from types import SimpleNamespace

import pytest
from test_groups_metrics import scrape

from harness.certificates import Authority, mount_secret
from harness.logins import SOURCES, Gate, is_open, serves
from harness.waiting import eventually
from harness.wire import Wire

pytestmark = pytest.mark.ottla_only("Kafka has no setting for revocation lists")

SETTING = "ottla.tls.crl.location"
FAILED = 'ottla_tls_reload_failed{listener="SSL"}'


@pytest.fixture
def ca(tmp_path):
    return Authority(tmp_path)


@pytest.fixture
def lists(tmp_path, ca):
    path = tmp_path / "lists"
    path.write_text(ca.revocation_list())
    return path


def checking(ca, lists, *others, **options):
    trusted = ca.directory / "trusted.pem"
    trusted.write_text("".join(authority.pem for authority in (ca, *others)))
    settings = ca.broker_settings(ca.issue("broker"), "required")
    settings |= {SETTING: lists, "ssl.truststore.location": trusted, "ottla.tls.reload.interval.ms": 20}
    return Gate(settings, {"SSL": "SSL"}, **options)


def admits(broker, ca, certificate):
    return serves(broker.addresses["SSL"], ca.context(certificate))


def await_problem(broker, words):
    def is_reported():
        done = broker.ottla("cluster", "health")
        return done.returncode == 1 and words in done.stdout + done.stderr

    eventually(is_reported)


def der(pem):
    return base64.b64decode("".join(pem.splitlines()[1:-1]))


def test_a_revocation_closes_only_the_connections_of_that_certificate(ca, tmp_path):
    stolen, replacement = ca.issue("alice"), ca.issue("alice")
    secret = tmp_path / "secret"
    mount_secret(secret, {"ca.crl": ca.revocation_list()})
    with checking(ca, secret) as broker:
        address = broker.addresses["SSL"]
        with Wire(address, tls=ca.context(stolen)) as first, Wire(address, tls=ca.context(replacement)) as second:
            assert is_open(first) and is_open(second)
            mount_secret(secret, {"ca.crl": ca.revocation_list(stolen)})
            eventually(lambda: not is_open(first))
            assert is_open(second)
        assert not admits(broker, ca, stolen)
        eventually(lambda: "was revoked by 'CN=test-ca'" in str(broker.audit("failed")))
        assert [line["principal"] for line in broker.audit("connection closed")] == ["User:CN=alice"]
        mount_secret(secret, {"ca.crl": ca.revocation_list()})
        eventually(lambda: admits(broker, ca, stolen))


@pytest.mark.parametrize("is_trusted", [False, True])
def test_an_intermediate_ca_revokes_and_is_revoked(ca, lists, is_trusted):
    issuing = ca.intermediate("issuing")
    alice, bob = issuing.issue("alice"), issuing.issue("bob")
    for own in (alice, bob):
        own.keystore.write_text(own.keystore.read_text() + issuing.pem)
    of_issuing = der(issuing.revocation_list(alice))
    lists.write_bytes(of_issuing)
    with checking(ca, lists, *[issuing] * is_trusted) as broker:
        assert "a trusted CA has no revocation list" in broker.log_path.read_text()
        assert not admits(broker, ca, alice)
        with Wire(broker.addresses["SSL"], tls=ca.context(bob)) as wire:
            assert is_open(wire)
            lists.write_bytes(of_issuing + der(ca.revocation_list(issuing)))
            eventually(lambda: not is_open(wire))
        assert not admits(broker, ca, bob)
        lists.write_text(ca.revocation_list())
        eventually(lambda: admits(broker, ca, bob))
        broker.settings["ssl.truststore.location"].write_text(ca.pem)
        eventually(lambda: not any("CN=issuing" in series for series in scrape(broker)))
        assert not admits(broker, ca, alice)
        await_problem(broker, "no longer has the revocation list of 'CN=issuing'")


@pytest.mark.parametrize("trusted", ["policy", "issuing", "policy issuing", "policy issuing alice"])
def test_a_revocation_reaches_through_the_trusted_certificates_below_it(ca, lists, trusted):
    policy = ca.intermediate("policy")
    issuing = policy.intermediate("issuing")
    alice = issuing.issue("alice")
    names = trusted.split()
    sent = [issuing] * ("issuing" not in names) + [policy] * ("policy" not in names)
    alice.keystore.write_text(alice.keystore.read_text() + "".join(authority.pem for authority in sent))
    known = {"policy": policy, "issuing": issuing, "alice": SimpleNamespace(pem=alice.certificate.read_text())}
    with checking(ca, lists, *(known[name] for name in names)) as broker:
        with Wire(broker.addresses["SSL"], tls=ca.context(alice)) as wire:
            assert is_open(wire)
            lists.write_text(ca.revocation_list(policy))
            eventually(lambda: not is_open(wire))
        assert not admits(broker, ca, alice)
        assert admits(broker, ca, ca.issue("bob"))


@pytest.mark.parametrize("detour", ["dead end", "cycle", "new key"])
def test_no_detour_outweighs_the_revocation_of_a_ca(ca, lists, tmp_path, detour):
    policy = ca.intermediate("policy")
    issuing = policy.intermediate("policy" if detour == "new key" else "issuing")
    signers = {"dead end": [Authority(tmp_path, "stranger")], "cycle": [issuing], "new key": []}[detour]
    users = [issuing.issue("alice"), policy.issue("bob")]
    with checking(ca, lists, *(signer.certify(policy) for signer in signers), issuing, policy) as broker:
        assert [admits(broker, ca, user) for user in users] == [True, True]
        with Wire(broker.addresses["SSL"], tls=ca.context(users[0])) as wire:
            assert is_open(wire)
            lists.write_text(ca.revocation_list(policy) + issuing.revocation_list())
            eventually(lambda: not is_open(wire))
        assert [admits(broker, ca, user) for user in users] == [False, False]


def test_the_list_of_a_new_key_outlasts_its_place_in_the_trust_store(ca, lists):
    new_key = ca.intermediate("test-ca")
    alice, bob = new_key.issue("alice"), new_key.issue("bob")
    for own in (alice, bob):
        own.keystore.write_text(own.keystore.read_text() + new_key.pem)
    witness = Authority(ca.directory, "witness")
    lists.write_text(ca.revocation_list() + new_key.revocation_list(alice))
    with checking(ca, lists, new_key) as broker:
        assert [admits(broker, ca, user) for user in (alice, bob)] == [False, True]
        broker.settings["ssl.truststore.location"].write_text(ca.pem + witness.pem)
        carol = witness.issue("carol")
        eventually(lambda: admits(broker, ca, carol))
        lists.write_text(ca.revocation_list() + witness.revocation_list(carol))
        eventually(lambda: not admits(broker, ca, carol))
        assert [admits(broker, ca, user) for user in (alice, bob)] == [False, True]


@pytest.mark.parametrize("trusted_levels", [0, 1, 2])
def test_a_ca_that_was_certified_again_outlives_its_former_certificate(ca, lists, tmp_path, trusted_levels):
    root = Authority(tmp_path, "root")
    policy = root.intermediate("policy")
    former = policy.intermediate("issuing")
    current = policy.certify(former)
    alice = former.issue("alice")
    lists.write_text(policy.revocation_list(former))
    with checking(ca, lists, former, current, *[policy, root][:trusted_levels]) as broker:
        assert admits(broker, ca, alice)
        lists.write_text(policy.revocation_list(former, current))
        eventually(lambda: not admits(broker, ca, alice))


@pytest.mark.parametrize("limit", [{"days": 0}, {"extension": "nameConstraints=permitted;DNS:other"}])
def test_an_expired_or_constrained_certificate_of_a_ca_does_not_replace_the_revoked_one(ca, lists, limit):
    issuing = ca.intermediate("issuing")
    alice = issuing.issue("alice")
    with checking(ca, lists, ca.certify(issuing, **limit), issuing) as broker:
        assert admits(broker, ca, alice)
        lists.write_text(ca.revocation_list(issuing))
        eventually(lambda: not admits(broker, ca, alice))


def test_a_ca_that_is_added_later_shows_the_revocation_of_an_open_connection(ca, lists):
    policy = ca.intermediate("policy")
    issuing = policy.intermediate("issuing")
    lists.write_text(ca.revocation_list(policy))
    context = ca.context(issuing.issue("alice"))
    with checking(ca, lists, issuing) as broker, Wire(broker.addresses["SSL"], tls=context) as wire:
        assert is_open(wire)
        broker.settings["ssl.truststore.location"].write_text(ca.pem + issuing.pem + policy.pem)
        eventually(lambda: not is_open(wire))


def test_the_last_good_list_outlasts_a_bad_one(ca, lists, tmp_path):
    leaver, stayer = ca.issue("leaver"), ca.issue("stayer")
    older = ca.revocation_list(issued_days=-3)
    good = ca.revocation_list(leaver, issued_days=-2)
    lists.write_text(good)
    with checking(ca, lists) as broker:
        for content, cause in [
            (None, "cannot read"),
            ("", "has no revocation list"),
            (good[:150], "malformed or incomplete"),
            (good + der(good).decode("latin-1"), "mixes the formats"),
            (older, "older than the one in force"),
            (ca.revocation_list(issued_days=-1, days=-0.5), "expired on"),
            (Authority(tmp_path / "impostor").revocation_list(), "is not signed by that CA"),
            (Authority(tmp_path, "other").revocation_list(), "no longer has the revocation list of 'CN=test-ca'"),
        ]:
            lists.unlink()
            if content is not None:
                lists.write_text(content)
            await_problem(broker, cause)
            assert scrape(broker)[FAILED] == "1"
            assert [admits(broker, ca, own) for own in (leaver, stayer)] == [False, True], cause
            lists.write_text(good)
            eventually(lambda: scrape(broker)[FAILED] == "0")


def test_the_expired_list_of_one_ca_applies_and_holds_up_no_other(ca, lists, tmp_path):
    partner = Authority(tmp_path, "partner")
    visitor, guest, alice = partner.issue("visitor"), partner.issue("guest"), ca.issue("alice")
    expired = partner.revocation_list(visitor, issued_days=-2, days=-1)
    lists.write_text(expired + ca.revocation_list())
    with checking(ca, lists, partner) as broker:
        await_problem(broker, "the revocation list of 'CN=partner' expired")
        assert int(scrape(broker)['ottla_tls_crl_expiration_timestamp_seconds{listener="SSL"}']) > 0
        assert [admits(broker, ca, own) for own in (visitor, guest, alice)] == [False, True, True]
        lists.write_text(expired + ca.revocation_list(alice))
        eventually(lambda: not admits(broker, ca, alice))


def test_a_list_from_the_future_and_that_of_a_former_namesake_hold_up_no_revocation(ca, lists, tmp_path):
    alice = ca.issue("alice")
    of_former = Authority(tmp_path / "former").revocation_list()
    lists.write_text(of_former + ca.revocation_list(issued_days=1))
    with checking(ca, lists) as broker:
        assert admits(broker, ca, alice)
        lists.write_text(ca.revocation_list(alice) + of_former)
        eventually(lambda: not admits(broker, ca, alice))


def test_the_lists_of_two_intermediate_cas_of_one_name_both_apply(ca, lists):
    contexts, content = [], ca.revocation_list()
    for attempt in range(2):
        issuing = ca.intermediate("issuing")
        own = issuing.issue("alice")
        own.keystore.write_text(own.keystore.read_text() + issuing.pem)
        contexts.append(ca.context(own))
        content += issuing.revocation_list(own)
        issuing.directory.rename(ca.directory / f"retired-{attempt}")
    with checking(ca, lists) as broker:
        assert all(serves(broker.addresses["SSL"], context) for context in contexts)
        lists.write_text(content)
        eventually(lambda: not any(serves(broker.addresses["SSL"], context) for context in contexts))


def test_only_a_list_with_a_later_time_and_number_lifts_the_revocation_of_a_delta_list(ca, lists):
    alice, bob = ca.issue("alice"), ca.issue("bob")
    delta = ca.revocation_list(alice, issued_days=-1, number=3, base=1)
    lists.write_text(ca.revocation_list(issued_days=-2, number=1) + delta)
    with checking(ca, lists) as broker:
        assert [admits(broker, ca, own) for own in (alice, bob)] == [False, True]
        lists.write_text(ca.revocation_list(bob, number=2))
        eventually(lambda: not admits(broker, ca, bob))
        assert not admits(broker, ca, alice)
        await_problem(broker, "stays revoked although the file omits it")
        lists.write_text(ca.revocation_list(number=4))
        eventually(lambda: admits(broker, ca, alice) and scrape(broker)[FAILED] == "0")


def test_a_list_that_cannot_be_verified_adds_revocations_and_lifts_none(ca, lists):
    issuing = ca.intermediate("issuing")
    alice, bob = issuing.issue("alice"), issuing.issue("bob")
    for own in (alice, bob):
        own.keystore.write_text(own.keystore.read_text() + issuing.pem)
    lists.write_text(issuing.revocation_list(alice))
    with checking(ca, lists) as broker:
        lists.write_text(issuing.revocation_list(bob))
        eventually(lambda: not admits(broker, ca, bob))
        assert scrape(broker)[FAILED] == "0"
        assert not admits(broker, ca, alice)
        broker.settings["ssl.truststore.location"].write_text(ca.pem + issuing.pem)
        eventually(lambda: admits(broker, ca, alice))


@pytest.mark.parametrize("source", SOURCES)
def test_a_list_that_cannot_apply_stops_the_start(ca, lists, source):
    assert "cannot read" in checking(ca, lists).set(source, SETTING, f"{lists}.missing").refusal()
    idle = checking(ca, "").set(source, f"listener.name.plaintext.{SETTING}", lists)
    assert "verifies certificates" in idle.refusal()


@pytest.mark.parametrize("variable", ["KAFKA_OPTS", "KAFKA_JMX_OPTS", "_JAVA_OPTIONS", "JDK_JAVA_OPTIONS"])
def test_a_request_for_revocation_checks_needs_a_list(ca, lists, variable, tmp_path):
    options = "-Xmx1g -Dcom.sun.net.ssl.checkRevocation=TRUE -Djavax.net.ssl.keyStorePassword='top secret'"
    (tmp_path / "options").write_text(f"# For the brokers\n{options}\n")
    environment = {variable: f"@{tmp_path}/options" if variable == "JDK_JAVA_OPTIONS" else options}
    assert "listener SSL would admit revoked certificates" in checking(ca, "", environment=environment).refusal()
    with checking(ca, lists, environment=environment) as broker:
        log = broker.log_path.read_text()
    assert f"keyStorePassword is set (environment variable {variable}) and has no effect; set ssl.keystore" in log
    assert "checkRevocation" not in log and "secret" not in log
