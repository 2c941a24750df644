"""OAUTHBEARER against an HTTPS key endpoint: hostile tokens, key rotation and token lifetimes."""

import hmac
import time

import pytest

from harness import brokers, oauth, sasl
from harness.certificates import Authority, openssl
from harness.waiting import eventually
from harness.wire import Closed, Wire

pytestmark = pytest.mark.ottla_only("Kafka needs a callback handler and a system property, and fetches keys later")


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    return tmp_path_factory.mktemp("oauth")


@pytest.fixture(scope="module")
def key(directory):
    return oauth.SigningKey(directory, "first")


@pytest.fixture(scope="module")
def provider(directory, key):
    authority = Authority(directory)
    with oauth.JwksEndpoint(authority.issue("idp"), [key]) as endpoint:
        endpoint.ca = authority.certificate
        yield endpoint


@pytest.fixture(scope="module")
def secured(directory, provider, key):
    """EAGER refreshes its keys often, and DISTRUSTING does not trust the provider's certificate."""
    broker = brokers.Ottla()
    listeners = dict.fromkeys(["OAUTH", "EAGER", "DISTRUSTING"], "SASL_PLAINTEXT")
    trusting = sasl.jaas("OAUTHBEARER", **{"ssl.truststore.location": provider.ca})
    other_ca = Authority(directory, "other").certificate
    broker.settings = {
        **sasl.listener_settings(broker, listeners, brokers.free_ports(3)),
        **oauth.CLAIM_SETTINGS,
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": provider.url,
        "sasl.jaas.config": trusting,
        "listener.name.oauth.oauthbearer.sasl.server.callback.handler.class": oauth.VALIDATOR,
        "listener.name.eager.sasl.oauthbearer.jwks.endpoint.url": (directory / "eager.json").as_uri(),
        "listener.name.eager.sasl.oauthbearer.jwks.endpoint.refresh.ms": 100,
        "listener.name.eager.oauthbearer.sasl.oauthbearer.sub.claim.name": "client_id",
        "listener.name.distrusting.sasl.jaas.config": sasl.jaas("OAUTHBEARER", **{"ssl.truststore.location": other_ca}),
        "connection.failed.authentication.delay.ms": 0,
    }
    (directory / "eager.json").write_text(oauth.key_set(key))
    with broker:
        yield broker


def log_in(broker, token, listener="OAUTH"):
    with Wire(broker.addresses[listener]) as wire:
        return sasl.log_in(wire, "OAUTHBEARER", "", token)


def is_accepted(broker, token, listener="OAUTH"):
    return log_in(broker, token, listener)["ErrorCode"] == 0


@pytest.mark.parametrize("algorithm", ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"])
def test_a_signed_token_is_accepted_until_it_expires(secured, key, algorithm):
    answer = log_in(secured, key.token({"alg": algorithm}))
    assert answer["ErrorCode"] == 0 and 0 < answer["SessionLifetimeMs"] <= 3_600_000


def with_public_key_as_secret(key):
    public = openssl("rsa", "-in", key.path, "-pubout").encode()
    return key.token({"alg": "HS256"}, sign=lambda data: hmac.digest(public, data, "sha256"))


def with_swapped_claims(key):
    header, _, signature = key.token().split(".")
    return f"{header}.{key.token(sub='admin').split('.')[1]}.{signature}"


HOSTILE = {
    "unsigned": lambda key: key.token({"alg": "none"}, sign=lambda _: b""),
    "public-key-as-hmac-secret": with_public_key_as_secret,
    "swapped-claims": with_swapped_claims,
    "foreign-key-id": lambda key: key.token({"kid": "../../etc/passwd"}),
    "expired": lambda key: key.token(exp=int(time.time()) - 31),
    "not-yet-valid": lambda key: key.token(nbf=int(time.time()) + 600),
    "without-expiry": lambda key: key.token(exp=None),
    "without-subject": lambda key: key.token(sub=None),
    "other-audience": lambda key: key.token(aud="billing"),
    "other-issuer": lambda key: key.token(iss="other"),
    "nested-header": lambda _: oauth.encode(b'{"x":' + b"[" * 10_000) + ".e30.AA",
    "huge": lambda _: "a." * 200_000,
}


@pytest.mark.parametrize("kind", HOSTILE)
def test_a_hostile_token_is_rejected(secured, key, kind):
    answer = log_in(secured, HOSTILE[kind](key))
    assert (answer["ErrorCode"], answer["ErrorMessage"]) == (sasl.SASL_AUTHENTICATION_FAILED, '{"status":"invalid_token"}')


def test_a_valid_token_cannot_follow_a_rejected_one(secured, key):
    with Wire(secured.addresses["OAUTH"]) as wire:
        sasl.handshake(wire, "OAUTHBEARER")
        first, second = (next(sasl.tokens("OAUTHBEARER", "", token)) for token in ("a.b.c", key.token()))
        assert sasl.authenticate(wire, first)["AuthBytes"] == b'{"status":"invalid_token"}'
        assert sasl.authenticate(wire, second)["ErrorCode"] == sasl.SASL_AUTHENTICATION_FAILED


def test_a_token_that_expired_within_the_clock_skew_opens_no_session(secured, key):
    with Wire(secured.addresses["OAUTH"]) as wire:
        assert sasl.log_in(wire, "OAUTHBEARER", "", key.token(exp=int(time.time()) - 1))["ErrorCode"] == 0
        with pytest.raises(Closed):
            wire.call("Metadata", version=9, Topics=[])


def test_a_new_key_is_fetched_on_demand_but_not_for_every_token(secured, provider, directory, key):
    second = oauth.SigningKey(directory, "second")
    assert is_accepted(secured, key.token())
    provider.keys = [key, second]
    assert is_accepted(secured, second.token())
    before = provider.requests
    for number in range(40):
        assert not is_accepted(secured, key.token({"kid": f"forged-{number}"}, sign=lambda _: b"x"))
    assert 0 < provider.requests - before <= 32
    assert is_accepted(secured, second.token())


def test_a_removed_key_is_revoked(secured, directory, key):
    token = key.token(sub=None, client_id="service")
    assert is_accepted(secured, token, "EAGER") and 'principal="User:service"' in secured.output()
    (directory / "eager.json").write_text(oauth.key_set(oauth.SigningKey(directory, "replacement")))
    eventually(lambda: not is_accepted(secured, token, "EAGER"))


def test_keys_from_an_untrusted_endpoint_are_not_used(secured, key):
    with pytest.raises(Closed):
        log_in(secured, key.token(), "DISTRUSTING")
    assert "cannot fetch the JWKS" in secured.log_path.read_text()
