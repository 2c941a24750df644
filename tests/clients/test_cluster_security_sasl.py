"""Brokers that authenticate to each other with SASL, from the founding of the cluster on."""

import struct

import pytest

from harness import brokers, sasl
from harness.certificates import Authority
from harness.cluster import Cluster
from harness.security import Profile
from harness.tools import run
from harness.waiting import eventually
from harness.wire import Closed, Wire

pytestmark = pytest.mark.ottla_only("Kafka needs the brokers' SCRAM credentials when its storage is formatted")


class Member(brokers.Ottla):
    profile = None

    def wire(self, **options):
        return super().wire(profile=self.profile, **options)


def secured_cluster(directory, mechanism, uses_tls, overrides=None):
    """The only listener uses SASL, and its sessions are short, so that brokers re-authenticate."""
    (directory / "users").write_text("admin=admin-cluster-secret\n")
    settings = {
        "listener.security.protocol.map": f"PLAINTEXT:SASL_{'SSL' if uses_tls else 'PLAINTEXT'}",
        "sasl.enabled.mechanisms": mechanism,
        "sasl.mechanism.inter.broker.protocol": mechanism,
        "sasl.jaas.config": sasl.jaas(mechanism, username="broker", password="broker-cluster-secret"),
        "connections.max.reauth.ms": 3000,
        "ottla.scram.bootstrap.users.file": directory / "users",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:broker;User:admin",
        **(overrides or {}),
    }
    authority = Authority(directory)
    cluster = Cluster(settings=settings | (authority.broker_settings(authority.issue("broker")) if uses_tls else {}), make=Member)
    for member in cluster.brokers.values():
        member.profile = Profile(ca=str(authority.certificate) * uses_tls, mechanism=mechanism, user="admin",
                                 password="admin-cluster-secret")
    return cluster


@pytest.mark.parametrize("mechanism, uses_tls", [("SCRAM-SHA-512", True), ("PLAIN", False)])
def test_a_cluster_is_founded_replicates_and_restarts(tmp_path, mechanism, uses_tls):
    with secured_cluster(tmp_path, mechanism, uses_tls) as cluster:
        config = cluster.brokers[1].profile.write_properties(tmp_path / "client.properties")

        def ottla(*arguments, stdin=None):
            return run([brokers.Ottla.binary(), *arguments, "-b", cluster.bootstrap, "--command-config", config], stdin)

        eventually(lambda: cluster.voters() == {1, 2, 3}, 60)
        cluster.create("orders")
        ottla("produce", "orders", stdin="before\n")
        password = ottla("user", "create", "alice").strip()
        for member in cluster.brokers.values():
            eventually(lambda: sasl.authentications(member, result="reauthentication_success") > 0, 60)
            assert sasl.authentications(member, result="reauthentication_failure") == 0

        for member in cluster.brokers.values():
            member.kill()
        cluster.start()
        eventually(lambda: cluster.is_whole("orders"), 60)
        ottla("produce", "orders", stdin="after\n")
        assert ottla("consume", "orders", "--from-beginning", "-n", 2).split() == ["before", "after"]
        for member in cluster.brokers.values():
            with Wire(member.bootstrap, profile=Profile(ca=member.profile.ca)) as wire:
                assert sasl.log_in(wire, mechanism, "alice", password)["ErrorCode"] == 0
            assert "cluster-secret" not in member.log_path.read_text()


def test_a_broker_that_waits_for_its_quorum_serves_only_authenticated_brokers(tmp_path):
    def peer_handshake(wire):
        body = b'{"from":9,"wants_grant":false}'
        wire.send_raw(struct.pack(">ihhih", 10 + len(body), 10000, 0, 1, -1) + body)
        return wire.read_frame()

    cluster = secured_cluster(tmp_path, "SCRAM-SHA-256", False)
    try:
        address = cluster.brokers[1].launch().bootstrap
        with eventually(lambda: Wire(address), 60) as wire, pytest.raises(Closed):
            peer_handshake(wire)
        with Wire(address) as wire, pytest.raises(Closed):
            sasl.log_in(wire, "SCRAM-SHA-256", "broker", "wrong")
        with Wire(address) as wire:
            assert sasl.log_in(wire, "SCRAM-SHA-256", "broker", "broker-cluster-secret")["ErrorCode"] == 0
            assert b'"node":1' in peer_handshake(wire)
    finally:
        cluster.destroy()
