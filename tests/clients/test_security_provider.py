"""An identity provider that is briefly down, has a private CA, or is behind a proxy."""

import base64

import pytest

from harness import brokers, oauth, sasl
from harness.certificates import Authority
from harness.logins import Gate
from harness.tunnel import tunnel
from harness.waiting import eventually
from harness.wire import Closed, Wire

pytestmark = pytest.mark.ottla_only("Kafka needs a callback handler, and has no setting for a proxy")


@pytest.fixture
def provider(tmp_path):
    authority = Authority(tmp_path)
    with oauth.JwksEndpoint(authority.issue("idp"), [oauth.SigningKey(tmp_path, "first")]) as endpoint:
        endpoint.trust = f"-Djavax.net.ssl.trustStore={authority.certificate}"
        yield endpoint


@pytest.fixture
def proxy(provider):
    with tunnel(provider.server_address) as server:
        yield server


def validating(url, java_options, settings=None):
    own = {"sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": url}
    return Gate(oauth.CLAIM_SETTINGS | own | (settings or {}), environment={"KAFKA_OPTS": java_options})


def test_a_new_key_is_fetched_as_soon_as_the_provider_is_back(provider, tmp_path):
    (first,) = provider.keys
    second = oauth.SigningKey(tmp_path, "second")
    with validating(provider.url, provider.trust) as broker:
        eventually(lambda: broker.accepts(first.token()))
        provider.keys = []
        # A client tries again after a closed connection, but not after a refusal.
        with Wire(broker.addresses["SASL"]) as wire, pytest.raises(Closed):
            sasl.log_in(wire, "OAUTHBEARER", "", second.token())
        assert broker.accepts(first.token())
        assert "cannot fetch its signing keys" in broker.ottla("cluster", "health").stderr
        assert "refuses all tokens" in broker.ottla("cluster", "permit", "ask", "1", "--force").stderr
        provider.keys = [second]
        eventually(lambda: not broker.accepts(first.token()), 30)
        assert broker.accepts(second.token())


@pytest.mark.parametrize("status", [200, 503])
def test_a_listener_is_unhealthy_until_it_has_a_key(provider, status):
    provider.status_without_keys = status
    (key,) = provider.keys
    provider.keys = []
    with validating(provider.url, provider.trust) as broker:
        eventually(lambda: "SASL of broker 1 refuses every token" in broker.ottla("cluster", "health").stdout)
        provider.keys = [key]
        eventually(lambda: broker.ottla("cluster", "health").returncode == 0, 30)


def test_a_damaged_trust_store_leaves_the_previous_one_in_use(provider, tmp_path):
    with validating(provider.url, provider.trust) as broker:
        eventually(lambda: broker.accepts(provider.keys[0].token()))
        Authority(tmp_path).certificate.write_text("damaged")
        provider.keys = [oauth.SigningKey(tmp_path, "second")]
        assert broker.accepts(provider.keys[0].token())
        eventually(lambda: "cannot reload the trust store for the JWKS endpoint" in broker.log_path.read_text())


@pytest.mark.parametrize("source", ["setting", "java"])
def test_the_keys_are_fetched_through_a_proxy(provider, proxy, source):
    closed = f"127.0.0.1:{brokers.free_ports(1)[0]}"
    options = provider.trust
    settings = {"ottla.oauthbearer.jwks.proxy.credentials": "ann:p@ss"}
    if source == "java":
        options += f" -Dhttps.proxyHost=127.0.0.1 -Dhttps.proxyPort={proxy.server_port} -Dhttp.nonProxyHosts="
    else:
        settings["listener.name.sasl.ottla.oauthbearer.jwks.proxy.url"] = f"http://127.0.0.1:{proxy.server_port}"
    with validating(f"https://{closed}/jwks", options, settings) as broker:
        eventually(lambda: broker.accepts(provider.keys[0].token()))
        assert "no effect" not in broker.log_path.read_text()
    assert proxy.seen == {(closed, "Basic " + base64.b64encode(b"ann:p@ss").decode())}


def test_an_excepted_host_is_reached_directly(provider, proxy):
    options = f"{provider.trust} -Dhttps.proxyHost=127.0.0.1 -Dhttps.proxyPort={proxy.server_port}"
    with validating(provider.url, f'{options} -Dhttp.nonProxyHosts="*.test|127.*"') as broker:
        eventually(lambda: broker.accepts(provider.keys[0].token()))
    assert not proxy.seen


@pytest.mark.parametrize("url", ["127.0.0.1:3128", "socks5://127.0.0.1", "http://ann:hunter2@127.0.0.1:3128"])
def test_a_malformed_proxy_stops_the_start(provider, url):
    refusal = validating(provider.url, provider.trust, {"ottla.oauthbearer.jwks.proxy.url": url}).refusal()
    assert "must be http://HOST:PORT" in refusal and "hunter2" not in refusal
