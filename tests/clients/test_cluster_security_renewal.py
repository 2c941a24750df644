"""A renewal that would cut a broker off is refused and reported, and the nodes can still reconnect."""

import shutil

import pytest

from harness import acls, brokers
from harness.certificates import Authority
from harness.cluster import Cluster
from harness.logins import Gate, serves
from harness.tools import run
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("Kafka does not reload stores by itself"), pytest.mark.timeout(300)]


def test_brokers_reconnect_after_a_wrong_subject_and_after_the_removal_of_their_ca(tmp_path):
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    admin, visitor = new.issue("admin"), old.issue("admin")
    super_users = ";".join(f"User:CN={name}" for name in ("admin", "broker-1", "broker-2", "broker-3"))
    cluster = Cluster(3, {**acls.AUTHORIZER, "super.users": super_users, "ottla.tls.reload.interval.ms": 50})
    for number, broker in cluster.brokers.items():
        (tmp_path / f"{number}.crt").write_text(old.pem + new.pem)
        broker.settings |= old.broker_settings(old.issue(f"broker-{number}"), "required")
        broker.settings |= dict.fromkeys(["listeners", "advertised.listeners"], f"SSL://{broker.bootstrap}")
        broker.settings["ssl.truststore.location"] = tmp_path / f"{number}.crt"
        broker.tls = old.context(admin)
    first, second, _ = cluster.brokers.values()
    login = ["-b", first.bootstrap, "--command-config", old.write_properties(tmp_path / "admin", admin)]

    def await_problem(words):
        eventually(lambda: words in run([brokers.Ottla.binary(), "cluster", "health", *login], check=False)[1], 60)

    with cluster:
        cluster.create("t", 6)
        shutil.copy(old.issue("/O=Shop/CN=broker-1").keystore, first.settings["ssl.keystore.location"])
        await_problem("User:CN=broker-1,O=Shop, which is not in super.users")
        assert serves(first.bootstrap, old.context(visitor))
        first.settings["ssl.truststore.location"].write_text(new.pem)
        await_problem("applies only to clients")
        assert not serves(first.bootstrap, old.context(visitor))
        second.stop()
        second.restart()
        eventually(lambda: cluster.is_whole("t"), 90)


def test_a_listener_for_clients_keeps_its_host_and_its_intermediate_ca(tmp_path):
    root = Authority(tmp_path)
    issuing = root.intermediate("issuing")
    store = tmp_path / "store.pem"
    store.write_text(issuing.issue("broker").keystore.read_text() + issuing.pem)
    with Gate({"ssl.keystore.location": store, "ottla.tls.reload.interval.ms": 20}, {"SSL": "SSL"}) as broker:
        for content, cause in [
            (issuing.issue("broker").keystore.read_text(), "intermediate CA 'CN=issuing'"),
            (issuing.issue("broker", ["DNS:other"]).keystore.read_text() + issuing.pem, "is not valid for name"),
        ]:
            store.write_text(content)
            eventually(lambda words=cause: words in broker.log_path.read_text())
            assert serves(broker.addresses["SSL"], root.context())


@pytest.mark.parametrize("is_allowed", [False, True])
@pytest.mark.parametrize(
    ("setting", "renewal"),
    [("ssl.allow.dn.changes", ["other"]), ("ssl.allow.san.changes", ["broker", ["DNS:other"]])],
)
def test_a_setting_allows_other_names(tmp_path, setting, renewal, is_allowed):
    ca = Authority(tmp_path)
    own = ca.issue("broker")
    broker = Gate(ca.broker_settings(own, "required") | acls.AUTHORIZER, {"SSL": "SSL"})
    broker.settings |= {
        setting: str(is_allowed).lower(),
        "inter.broker.listener.name": "SSL",
        "controller.quorum.voters": f"1@{broker.addresses['SSL']}",
        "ssl.endpoint.identification.algorithm": "",
        "ottla.tls.reload.interval.ms": 20,
    }
    with broker:
        ca.issue(*renewal).keystore.replace(own.keystore)
        eventually(lambda: ("reloaded the TLS" if is_allowed else "cannot reload") in broker.log_path.read_text())
