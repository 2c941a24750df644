"""A renewal that would cut a broker off is refused and reported, and the nodes can still reconnect."""

import shutil
import ssl
import textwrap
import time

import pytest

from harness import acls, brokers
from harness.certificates import Authority
from harness.cluster import Cluster
from harness.distance import DistantCluster
from harness.logins import Gate, serves
from harness.tools import run
from harness.waiting import eventually
from harness.wire import Wire

pytestmark = [pytest.mark.ottla_only("Kafka does not reload stores by itself"), pytest.mark.timeout(300)]


class Secured(Cluster):
    """Brokers with one listener, which trust `old` and the administrator's CA. Each has its own files."""

    def __init__(self, folder, size=3):
        super_users = "User:CN=admin" + "".join(f";User:CN=broker-{number + 1}" for number in range(size))
        super().__init__(size, {**acls.AUTHORIZER, "super.users": super_users, "ottla.tls.reload.interval.ms": 50})
        self.folder = folder
        self.old, self.new, self.staff = (Authority(folder, name) for name in ("old", "new", "staff"))
        admin = self.staff.issue("admin")
        (folder / "both.crt").write_text(self.old.pem + self.new.pem)
        stores = f"ssl.truststore.location={folder}/both.crt\nssl.keystore.location={admin.keystore}"
        (folder / "admin").write_text(f"security.protocol=SSL\n{stores}")
        for number, broker in self.brokers.items():
            self.trust(number, self.old)
            broker.settings |= self.old.broker_settings(self.old.issue(f"broker-{number}"), "required")
            broker.settings |= dict.fromkeys(["listeners", "advertised.listeners"], f"SSL://{broker.bootstrap}")
            broker.settings["ssl.truststore.location"] = folder / f"{number}.crt"
            broker.tls = self.old.context(admin)
            broker.tls.load_verify_locations(self.new.certificate)

    def trust(self, number, *authorities):
        (self.folder / f"{number}.crt").write_text("".join(ca.pem for ca in (self.staff, *authorities)))

    def renew(self, number, ca, subject=None):
        ca.issue(subject or f"broker-{number}").keystore.replace(self.brokers[number].settings["ssl.keystore.location"])

    def ottla(self, *arguments, through=None, check=True):
        login = ["-b", (through or self).bootstrap, "--command-config", self.folder / "admin"]
        return run([brokers.Ottla.binary(), *arguments, *login], check=check)

    def await_health(self, words, exit_code=1, through=None):
        def is_reported():
            status, text = self.ottla("cluster", "health", through=through, check=False)
            assert status == exit_code and words in text, text
            return True

        eventually(is_reported, 60)

    def reconnect(self, number):
        self.brokers[number].stop()
        self.brokers[number].restart()
        eventually(lambda: self.is_whole("t"), 90)


@pytest.fixture
def cluster(tmp_path):
    with Secured(tmp_path) as item:
        item.create("t", 6)
        yield item


def test_brokers_reconnect_after_a_wrong_subject_and_after_the_removal_of_their_ca(cluster):
    visitor = cluster.old.context(cluster.old.issue("admin"))
    cluster.renew(1, cluster.old, "/O=Shop/CN=broker-1")
    cluster.await_health("User:CN=broker-1,O=Shop, which is not in super.users")
    eventually(lambda: "may not start again" in cluster.ottla("cluster", "can-restart", 1, check=False)[1])
    assert serves(cluster.brokers[1].bootstrap, visitor)
    cluster.trust(1, cluster.new)
    cluster.await_health("applies only to clients")
    assert not serves(cluster.brokers[1].bootstrap, visitor)
    assert cluster.ottla("user", "disconnect", "CN=broker-2", check=False)[0] == 1
    cluster.reconnect(2)


def test_brokers_that_share_no_partition_yet_know_each_other_after_the_removal_of_their_ca(tmp_path):
    with Secured(tmp_path, 6) as cluster:
        logs = [broker.log_path for broker in cluster.brokers.values()]
        eventually(lambda: all("all 5 other running nodes know" in log.read_text() for log in logs), 60)
        cluster.await_health("healthy", 0)
        for number in cluster.brokers:
            cluster.trust(number, cluster.new)
        for number in cluster.brokers:
            cluster.await_health(f"broker {number} has a problem")
        cluster.create("t", 6, 6)
        for partition in range(6):
            cluster.ottla("produce", "t", "-p", partition, "record")
        assert cluster.is_whole("t")


def test_a_controller_whose_renewed_certificate_is_revoked_steps_down_until_it_has_another(tmp_path):
    cluster = Secured(tmp_path)
    lists = tmp_path / "lists"
    lists.write_text(cluster.old.revocation_list())
    for broker in cluster.brokers.values():
        broker.settings["ottla.tls.crl.location"] = lists
    with cluster:
        cluster.create("t", 3)
        cluster.await_health("healthy", 0)
        number = cluster.controller()
        stolen = cluster.old.issue(f"broker-{number}")
        stolen.keystore.replace(cluster.brokers[number].settings["ssl.keystore.location"])
        eventually(lambda: "reloaded the TLS" in cluster.brokers[number].log_path.read_text())
        lists.write_text(cluster.old.revocation_list(stolen))
        cluster.await_health("was revoked", through=cluster.brokers[number])
        other = number % 3 + 1
        eventually(lambda: number not in cluster.sees(other), 60)
        eventually(lambda: cluster.controller() != number, 60)
        cluster.renew(number, cluster.old)
        eventually(lambda: cluster.is_whole("t"), 90)


def test_a_broker_that_changes_its_ca_first_waits_for_the_others(cluster):
    cluster.trust(1, cluster.new)
    cluster.renew(1, cluster.new)
    cluster.await_health("ssl.keystore.location: a trial connection to node 2 fails")
    for number in (2, 3):
        cluster.trust(number, cluster.old, cluster.new)
    cluster.await_health("applies only to clients, because a trial connection to node 2 fails")
    cluster.reconnect(2)
    for number in (2, 3):
        cluster.trust(number, cluster.new)
        cluster.renew(number, cluster.new)
    cluster.await_health("healthy", 0)
    cluster.reconnect(3)


@pytest.mark.parametrize("isolation", ["dropped", "closed"])
@pytest.mark.parametrize("has_dedicated", [False, True])
def test_an_isolated_node_keeps_the_stores_with_which_it_can_return(tmp_path, has_dedicated, isolation):
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    cluster = DistantCluster({"ottla.tls.reload.interval.ms": 50}, has_dedicated=has_dedicated)
    protocols = "PEER:PLAINTEXT,CONTROLLER:SSL" if has_dedicated else "PEER:SSL"
    for node in cluster.nodes.values():
        has_tls_listener = node in cluster.dedicated or not has_dedicated
        node.settings |= old.broker_settings(old.issue("node"), "required" if has_tls_listener else "none")
        node.settings["listener.security.protocol.map"] = f"CLIENT:PLAINTEXT,{protocols}"
    broker = cluster.brokers[1]
    trusted = broker.settings["ssl.truststore.location"] = tmp_path / "trusted.pem"
    trusted.write_text(old.pem)
    with cluster:
        eventually(lambda: f"all {len(cluster.nodes) - 1} other running nodes" in broker.log_path.read_text(), 60)
        (unused_port,) = brokers.free_ports(1)
        for proxy in cluster.proxies.values():
            proxy.is_blocked = isolation == "dropped"
            proxy.target_port = unused_port
            proxy.reset()
        trusted.write_text(new.pem)
        new.issue("node").keystore.replace(broker.settings["ssl.keystore.location"])
        eventually(lambda: "does not respond to a trial connection" in broker.log_path.read_text(), 30)
        for number, proxy in cluster.proxies.items():
            proxy.is_blocked = False
            proxy.target_port = cluster.nodes[number].ports[2]
            proxy.reset()
        eventually(lambda: "it refuses the certificate" in broker.log_path.read_text(), 30)
        eventually(lambda: all(cluster.sees(number) == {1, 2, 3} for number in cluster.brokers), 60)
        cluster.create("t", 3)
        eventually(lambda: cluster.is_whole("t"), 60)


def test_a_broker_that_is_down_holds_up_no_renewal_and_is_not_taken_for_checked(cluster):
    cluster.brokers[3].kill()
    cluster.renew(1, cluster.old)
    eventually(lambda: "reloaded the TLS" in cluster.brokers[1].log_path.read_text(), 60)
    eventually(lambda: "of broker 3 were not checked" in cluster.ottla("cluster", "can-restart", 3, check=False)[1])


def test_a_disconnection_waits_until_the_former_certificate_of_a_node_is_refused(tmp_path):
    cluster = Secured(tmp_path)
    leaked = cluster.new.issue("broker-1")
    shutil.copy(leaked.keystore, cluster.brokers[1].settings["ssl.keystore.location"])
    cluster.brokers[2].settings["ottla.tls.reload.interval.ms"] = 600_000
    for number in cluster.brokers:
        cluster.trust(number, cluster.old, cluster.new)
    with cluster:
        cluster.create("t", 6)
        cluster.renew(1, cluster.old)
        eventually(lambda: "reloaded the TLS" in cluster.brokers[1].log_path.read_text())
        assert serves(cluster.brokers[2].bootstrap, cluster.old.context(leaked))
        cluster.trust(2, cluster.old)
        cluster.ottla("user", "disconnect", "CN=anyone")
        assert not serves(cluster.brokers[2].bootstrap, cluster.old.context(leaked))


def test_the_health_check_names_a_dedicated_controller_that_refuses_a_renewal(tmp_path):
    cluster = DistantCluster({"ottla.tls.reload.interval.ms": 50}, tmp_path, has_dedicated=True)
    (controller,) = cluster.dedicated
    content = Authority(tmp_path).issue("controller").keystore.read_text()
    store = controller.settings["ssl.keystore.location"] = tmp_path / "controller.pem"
    store.write_text(content)
    health = [brokers.Ottla.binary(), "cluster", "health", "-b", cluster.bootstrap]
    finding = f"controller {controller.node_id} has a problem with its certificates"
    with cluster:
        store.write_text("damaged")
        eventually(lambda: finding in run(health, check=False)[1], 30)
        store.write_text(content)
        eventually(lambda: run(health, check=False)[0] == 0, 30)


def test_a_controller_admits_the_brokers_of_a_removed_ca_until_they_have_renewed(tmp_path):
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    cluster = DistantCluster({"ottla.tls.reload.interval.ms": 50}, has_dedicated=True)
    (controller,) = cluster.dedicated
    trusted = tmp_path / "trusted.pem"
    trusted.write_text(old.pem + new.pem)
    former = old.issue("broker")
    store = tmp_path / "broker.pem"
    shutil.copy(former.keystore, store)
    for node in cluster.nodes.values():
        node.settings |= new.broker_settings(new.issue("controller"), "required")
        node.settings["listener.security.protocol.map"] = "CLIENT:PLAINTEXT,PEER:SSL,CONTROLLER:SSL"
        node.settings["ssl.truststore.location"] = trusted
    for broker in cluster.brokers.values():
        broker.settings["ssl.keystore.location"] = store

    def admits(certificate):
        try:
            with Wire(cluster.proxies[controller.node_id].address, tls=new.context(certificate)) as wire:
                return "ApiKeys" in wire.call("ApiVersions", version=0)
        except (ConnectionError, ssl.SSLError):
            return False

    with cluster:
        eventually(lambda: "all 3 other running nodes" in controller.log_path.read_text(), 60)
        trusted.write_text(new.pem)
        eventually(lambda: "node 1 could not connect again" in controller.log_path.read_text())
        assert admits(former)
        assert not admits(old.issue("visitor"))
        cluster.proxies[controller.node_id].reset()
        cluster.create("t", 3)
        new.issue("broker").keystore.replace(store)
        eventually(lambda: not admits(former), 60)
        health = [brokers.Ottla.binary(), "cluster", "health", "-b", cluster.bootstrap]
        eventually(lambda: run(health, check=False)[0] == 0, 60)


def test_a_listener_for_clients_keeps_its_host_and_its_intermediate_ca(tmp_path):
    root = Authority(tmp_path)
    issuing = root.intermediate("issuing")
    store = tmp_path / "store.pem"
    store.write_text(issuing.issue("broker").keystore.read_text() + issuing.pem)
    with Gate({"ssl.keystore.location": store, "ottla.tls.reload.interval.ms": 20}, {"SSL": "SSL"}) as broker:
        for content, cause in [
            (root.intermediate("next").issue("broker").keystore.read_text() + issuing.pem, "CA 'CN=next' that signed"),
            (issuing.issue("broker").keystore.read_text(), "intermediate CA 'CN=issuing'"),
            (issuing.issue("broker", ["DNS:other"]).keystore.read_text() + issuing.pem, "is not valid for name"),
        ]:
            store.write_text(content)
            eventually(lambda words=cause: words in broker.log_path.read_text())
            assert serves(broker.addresses["SSL"], root.context())


def test_renewals_follow_the_key_rollover_of_a_root_to_its_end(tmp_path):
    former = Authority(tmp_path / "former")
    current = Authority(tmp_path / "current")
    links = former.certify(current).pem + current.certify(former).pem
    store, trusted = tmp_path / "store.pem", tmp_path / "trusted.pem"
    store.write_text(current.issue("broker").keystore.read_text() + links)
    trusted.write_text(Authority(tmp_path, "clients").pem)
    settings = {"ssl.keystore.location": store, "ssl.truststore.location": trusted, "ottla.tls.reload.interval.ms": 20}
    with Gate(settings, {"SSL": "SSL"}) as broker:
        store.write_text(current.issue("broker").keystore.read_text() + links)
        eventually(lambda: "reloaded the TLS" in broker.log_path.read_text())
        store.write_text(current.issue("broker").keystore.read_text())
        eventually(lambda: "lacks the intermediate CA 'CN=test-ca'" in broker.log_path.read_text())
        assert serves(broker.addresses["SSL"], former.context())
        trusted.write_text(current.pem)
        eventually(lambda: not serves(broker.addresses["SSL"], former.context()))
        assert serves(broker.addresses["SSL"], current.context())


@pytest.mark.parametrize("name", ["upper", "test-ca"], ids=["intermediate CA", "new key of the root"])
def test_a_renewal_keeps_every_level_of_the_chain_valid(tmp_path, name):
    root = Authority(tmp_path)
    upper = root.intermediate(name)
    issuing = upper.intermediate("issuing")
    expired = root.certify(upper, days=0).pem
    time.sleep(1)  # It is valid only in the second of its issue.
    store = tmp_path / "store.pem"
    store.write_text(issuing.issue("broker").keystore.read_text() + issuing.pem + upper.pem)
    with Gate({"ssl.keystore.location": store, "ottla.tls.reload.interval.ms": 20}, {"SSL": "SSL"}) as broker:
        for above, outcome in [
            ("", f"lacks the intermediate CA 'CN={name}'"),
            (expired, f"'CN={name}' expired"),
            (upper.pem + root.pem, "reloaded the TLS"),
        ]:
            store.write_text(issuing.issue("broker").keystore.read_text() + issuing.pem + above)
            eventually(lambda words=outcome: words in broker.log_path.read_text())
            assert serves(broker.addresses["SSL"], root.context())


def test_a_ca_that_is_commented_out_is_removed(tmp_path):
    ca, partner = Authority(tmp_path), Authority(tmp_path, "partner")
    trusted = tmp_path / "trusted.pem"
    trusted.write_text(ca.pem + partner.pem)
    settings = ca.broker_settings(ca.issue("broker"), "required")
    settings |= {"ssl.truststore.location": trusted, "ottla.tls.reload.interval.ms": 20}
    with Gate(settings, {"SSL": "SSL"}) as broker:
        visitor = ca.context(partner.issue("visitor"))
        assert serves(broker.addresses["SSL"], visitor)
        trusted.write_text(textwrap.indent(partner.pem, "# ") + ca.pem)
        eventually(lambda: not serves(broker.addresses["SSL"], visitor))
        assert serves(broker.addresses["SSL"], ca.context(ca.issue("alice")))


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
        assert "User:CN=broker, which is not in super.users (on SSL)" in broker.log_path.read_text()
        ca.issue(*renewal).keystore.replace(own.keystore)
        eventually(lambda: ("reloaded the TLS" if is_allowed else "cannot reload") in broker.log_path.read_text())
