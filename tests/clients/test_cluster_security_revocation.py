"""Revoked credentials on brokers that are starting or cut off."""

import contextlib
import signal

import pytest
from test_cluster_security_sasl import secured_cluster

from harness import brokers, sasl
from harness.logins import SCRAM, is_open, logs_in, session
from harness.relays import RelayedCluster
from harness.tools import complete
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka admits the users that a broker last knew")

POLICY_VIOLATION = 44


def test_a_starting_broker_admits_only_brokers(tmp_path):
    with secured_cluster(tmp_path, SCRAM, False, {"ottla.sasl.inter.broker.users": "successor"}) as cluster:
        *others, late = cluster.brokers.values()
        with others[0].wire() as wire:
            sasl.set_password(wire, "successor", "secret")
        with others[0].wire() as wire:
            sasl.set_password(wire, "alice", "secret")
        eventually(lambda: logs_in(late.bootstrap, SCRAM, "alice", "secret"))
        late.stop()
        with others[0].wire() as wire:
            assert sasl.alter_users(wire, deletions=[{"Name": "alice", "Mechanism": 2}]) == {"alice": 0}
        for broker in others:
            broker.signal(signal.SIGSTOP)
        late.launch()
        eventually(lambda: logs_in(late.bootstrap, SCRAM, "successor", "secret"))
        assert not logs_in(late.bootstrap, SCRAM, "alice", "secret")
        for broker in others:
            broker.signal(signal.SIGCONT)
        while not logs_in(late.bootstrap, SCRAM, "admin", late.profile.password):
            assert not logs_in(late.bootstrap, SCRAM, "alice", "secret")
        assert not logs_in(late.bootstrap, SCRAM, "alice", "secret")


@pytest.mark.parametrize("is_strict", [False, True])
def test_a_revocation_reaches_a_broker_that_was_cut_off(is_strict):
    settings = {"sasl.enabled.mechanisms": SCRAM, "ottla.sasl.require.current.metadata": str(is_strict).lower()}
    cluster = RelayedCluster(settings=settings)
    addresses = [f"127.0.0.1:{port}" for port in brokers.free_ports(3)]
    for broker, address in zip(cluster.brokers.values(), addresses, strict=True):
        for key in ("listeners", "advertised.listeners"):
            broker.settings[key] += f",SASL://{address}"
        broker.settings["listener.security.protocol.map"] += ",SASL:SASL_PLAINTEXT"

    def user(*arguments, **options):
        return complete([brokers.Ottla.binary(), "user", *arguments, "-b", cluster.brokers[1].bootstrap], **options)

    with cluster, contextlib.ExitStack() as stack:
        password = user("create", "alice").stdout.strip()
        eventually(lambda: all(logs_in(address, SCRAM, "alice", password) for address in addresses))
        wires = [stack.enter_context(session(address, SCRAM, "alice", password)) for address in addresses]
        cluster.isolated.add(3)
        cluster.wait_unlisted(3)
        assert user("delete", "alice").returncode == 0
        partly = user("disconnect", "alice")
        assert (partly.returncode, "broker 3" in partly.stderr) == (1, True), partly
        assert not any(map(is_open, wires))
        assert logs_in(addresses[2], SCRAM, "alice", password) != is_strict
        meanwhile = [] if is_strict else [stack.enter_context(session(addresses[2], SCRAM, "alice", password))]

        cluster.isolated.clear()
        eventually(lambda: cluster.sees(1) == {1, 2, 3} and not any(map(is_open, meanwhile)), 60)
        eventually(lambda: user("disconnect", "alice").returncode == 0, 60)
        assert not logs_in(addresses[2], SCRAM, "alice", password)


def test_the_login_of_the_brokers_is_replaced_as_documented(tmp_path):
    settings = {
        "ottla.sasl.inter.broker.users": "broker,successor",
        "super.users": "User:broker;User:successor;User:admin",
    }
    with secured_cluster(tmp_path, SCRAM, False, settings) as cluster:
        with cluster.anyone() as wire:
            assert sasl.alter_users(wire, [sasl.upsertion("broker", "another")]) == {"broker": POLICY_VIOLATION}
        for user in ("broker", "successor"):
            with cluster.anyone() as wire:
                sasl.set_password(wire, user, f"{user}-cluster-secret")
        cluster.create("orders")
        for broker in cluster.brokers.values():
            broker.stop()
            broker.settings["sasl.jaas.config"] = sasl.jaas(
                SCRAM, username="successor", password="successor-cluster-secret"
            )
            broker.restart()
            eventually(lambda: cluster.is_whole("orders"), 60)
        with cluster.anyone() as wire:
            assert sasl.alter_users(wire, deletions=[{"Name": "broker", "Mechanism": 2}]) == {"broker": 0}
        cluster.create("payments")
        assert not any(
            logs_in(it.bootstrap, SCRAM, "broker", "broker-cluster-secret") for it in cluster.brokers.values()
        )


def test_the_first_users_cannot_contradict_the_login_of_the_brokers(tmp_path):
    cluster = secured_cluster(tmp_path, SCRAM, False)
    (tmp_path / "users").write_text("broker=another")
    with pytest.raises(brokers.StartFailed, match="with another password"), cluster.brokers[1]:
        pass
    cluster.destroy()
