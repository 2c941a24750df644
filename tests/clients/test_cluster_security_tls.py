"""Mutual TLS between brokers: rotation of certificates and CAs, and enabling it in a running cluster."""

import contextlib
import hashlib
import ssl
import struct

import pytest

from harness import brokers
from harness.certificates import Authority, mount_secret
from harness.cluster import Cluster
from harness.waiting import eventually
from harness.wire import Wire
from ledger import LedgerProducer
from test_cluster import finish, more, under_load
from test_groups_metrics import scrape

pytestmark = [pytest.mark.ottla_only("Kafka does not reload stores by itself"), pytest.mark.timeout(300)]

PEER_HANDSHAKE = 10_000


def stores(directory, listener):
    prefix = f"listener.name.{listener.lower()}."
    return {
        prefix + "ssl.keystore.location": directory,
        prefix + "ssl.truststore.location": directory,
        prefix + "ssl.client.auth": "required",
        "ottla.tls.reload.interval.ms": 50,
    }


def listen(broker, **addresses):
    listeners = ",".join(f"{name}://{address}" for name, address in addresses.items())
    broker.settings.update({"listeners": listeners, "advertised.listeners": listeners})


def await_in_use(cluster, own, *authorities):
    """Waits until every broker reports exactly these certificates."""
    paths = [own.certificate, *(authority.certificate for authority in authorities)]
    expected = {hashlib.sha256(ssl.PEM_cert_to_DER_cert(path.read_text())).hexdigest() for path in paths}
    for broker in cluster.brokers.values():
        eventually(lambda: expected == {key.split('"')[-2] for key in scrape(broker) if "fingerprint=" in key}, 60)


def answers_as_a_broker(address, context):
    """Whether the broker answers the first request that other brokers send."""
    request = struct.pack(">hhih", PEER_HANDSHAKE, 0, 1, -1) + b'{"from": 9, "wants_grant": false}'
    with contextlib.suppress(OSError), Wire(address, tls=context) as wire:
        wire.send_raw(struct.pack(">i", len(request)) + request)
        return b"cluster_id" in wire.read_frame()
    return False


def roll(cluster, ledger, settings, numbers=(1, 2, 3)):
    for number in numbers:
        broker = cluster.brokers[number]
        assert broker.stop()[1] == 0
        broker.settings.update(settings)
        broker.restart()
        eventually(lambda: cluster.is_whole(ledger.topic), 90)
        more(ledger, 100)


def test_certificates_and_the_ca_change_under_load(tmp_path):
    old, new, secret = Authority(tmp_path, "old"), Authority(tmp_path, "new"), tmp_path / "secret"
    (tmp_path / "both.crt").write_text(old.pem + new.pem)
    first, renewed, last = old.issue("broker"), old.issue("broker"), new.issue("broker")
    mount_secret(secret, first.secret(old.pem))
    cluster = Cluster(3, {"security.inter.broker.protocol": "SSL", **stores(secret, "INTERNAL")})
    internal = [f"127.0.0.1:{port}" for port in brokers.free_ports(3)]
    for broker, address in zip(cluster.brokers.values(), internal):
        listen(broker, SSL=broker.bootstrap, INTERNAL=address)
        broker.settings.update({
            "listener.security.protocol.map": "SSL:SSL,INTERNAL:SSL",
            "inter.broker.listener.name": "INTERNAL",
            "controller.quorum.bootstrap.servers": ",".join(internal),
            "ssl.keystore.location": secret,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:CN=broker;User:ANONYMOUS",
        })
        broker.tls = ssl.create_default_context(cafile=tmp_path / "both.crt")
    with cluster:
        assert answers_as_a_broker(internal[0], old.context(first))
        assert not answers_as_a_broker(internal[0], old.context(old.issue("client")))
        assert not answers_as_a_broker(internal[0], old.context())
        cluster.create("t", 6)
        security = {"security.protocol": "SSL", "ssl.ca.location": str(tmp_path / "both.crt")}
        ledger = LedgerProducer(cluster.bootstrap, "t", 6, acks="all", **security).start()
        for own, trusted in [(renewed, [old]), (renewed, [old, new]), (last, [old, new]), (last, [new])]:
            mount_secret(secret, own.secret("".join(authority.pem for authority in trusted)))
            await_in_use(cluster, own, *trusted)
            more(ledger, 100)
        assert not any("ISR shrink" in broker.log_path.read_text() for broker in cluster.brokers.values())

        # The other brokers can reconnect only if they also dial with the new certificate and CA.
        roll(cluster, ledger, {}, numbers=[cluster.controller()])
        mount_secret(secret, first.secret(new.pem))
        eventually(lambda: "other brokers would reject" in cluster.brokers[1].log_path.read_text(), 60)
        finish(cluster, ledger)


@pytest.mark.long
def test_three_rolling_restarts_secure_an_open_cluster(tmp_path):
    authority = Authority(tmp_path)
    mount_secret(tmp_path / "secret", authority.issue("broker").secret(authority.pem))
    cluster = Cluster(3, {"inter.broker.listener.name": "INTERNAL"})
    internal = [f"127.0.0.1:{port}" for port in brokers.free_ports(3)]
    for broker, address in zip(cluster.brokers.values(), internal):
        listen(broker, PLAINTEXT=broker.bootstrap, INTERNAL=address)
        broker.settings["listener.security.protocol.map"] = "INTERNAL:PLAINTEXT"
        broker.settings["controller.quorum.bootstrap.servers"] = ",".join(internal)
    with cluster:
        ledger = under_load(cluster)
        secured = {"listener.security.protocol.map": "INTERNAL:SSL", **stores(tmp_path / "secret", "INTERNAL")}
        for mode in ("allow", "prefer", "require"):
            roll(cluster, ledger, {**secured, "ottla.inter.broker.tls.mode": mode})
        finish(cluster, ledger)
        assert not any("authentication failed" in item.log_path.read_text() for item in cluster.brokers.values())
        with pytest.raises(ConnectionError), Wire(internal[0]) as wire:
            wire.call("ApiVersions", version=0)
