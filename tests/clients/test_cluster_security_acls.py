"""Three brokers with an authorizer, which share one listener and one CA with their clients."""

import pytest

from harness import acls
from harness.acls import ALL, CLUSTER_ACTION, READ, TOPIC, TOPIC_DENIED, WRITE, Acl
from harness.batches import batch
from harness.brokers import Ottla, for_each
from harness.certificates import Authority
from harness.waiting import eventually
from harness.wire import Closed, call_private, create_topic, fetch, produce

pytestmark = pytest.mark.ottla_only("Ottla's inter-broker requests")
PEER_HANDSHAKE, PEER_QUORUM, PEER_FORWARD, PEER_WAKE_FETCH, PEER_PROGRESS = range(10_000, 10_005)
HANDSHAKE = {"from": 9, "cluster_id": None, "candidate": None, "wants_grant": False}
REFUSAL = {"unauthorized_principal": "User:CN=alice"}


class SecureCluster:
    def __init__(self, folder, super_users):
        self.authority = Authority(folder)
        self.certificates = {name: self.authority.issue(name) for name in ("broker", "admin", "alice")}
        settings = {
            **acls.AUTHORIZER,
            **self.authority.broker_settings(self.certificates["broker"], "required"),
            "listener.security.protocol.map": "PLAINTEXT:SSL",
            "super.users": super_users,
            "metadata.log.max.record.bytes.between.snapshots": 4096,
        }
        self.brokers = [Ottla(settings, node_id=number) for number in (1, 2, 3)]
        for broker in self.brokers:
            broker.settings["controller.quorum.bootstrap.servers"] = ",".join(item.bootstrap for item in self.brokers)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for_each(self.brokers, Ottla.destroy)

    def connect(self, broker, user):
        return broker.wire(timeout=60, tls=self.authority.context(self.certificates[user]))

    def wait_for(self, condition):
        """Waits until `condition` holds for an administrator's connection to each broker."""

        def holds(broker):
            with self.connect(broker, "admin") as wire:
                return condition(wire)

        eventually(lambda: all(map(holds, self.brokers)), 90)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with SecureCluster(tmp_path_factory.mktemp("pki"), "User:CN=broker;User:CN=admin") as item:
        for broker in item.brokers:
            broker.launch()
        item.wait_for(lambda wire: len(wire.call("Metadata", Topics=[])["Brokers"]) == 3)
        yield item


def grant(cluster, granted):
    with cluster.connect(cluster.brokers[1], "admin") as admin:
        acls.replace(admin, granted)
    cluster.wait_for(lambda wire: acls.describe(wire) == set(granted))


def test_a_client_certificate_cannot_speak_as_a_broker(cluster):
    first = cluster.brokers[0]
    grant(cluster, [Acl(ALL, TOPIC, "*", principal="User:CN=alice")])
    with cluster.connect(first, "admin") as admin, cluster.connect(first, "alice") as alice:
        assert create_topic(admin, "t", replication_factor=-1, partitions=-1,
                            assignments=[{"PartitionIndex": 0, "BrokerIds": [1, 2, 3]}])["ErrorCode"] == 0
        # With acks=all, this also shows that the followers may fetch.
        eventually(lambda: produce(alice, "t", batch([b"x"]), timeout_ms=30_000)["ErrorCode"] == 0, 60)
        partitions = [{"Partition": 0, "FetchOffset": 1}]
        answer = alice.call("Fetch", {"ReplicaId": 2, "Topics": [{"Topic": "t", "Partitions": partitions}]}, 12)
        assert answer["Responses"][0]["Partitions"][0]["ErrorCode"] == TOPIC_DENIED
        cluster_id = call_private(admin, PEER_HANDSHAKE, HANDSHAKE)["cluster_id"]
        deletion = {"Control": {"DeleteTopics": {"topics": [{"Name": "t"}]}}}
        assert call_private(alice, PEER_HANDSHAKE, HANDSHAKE) == REFUSAL
        assert call_private(alice, PEER_FORWARD, {"cluster_id": cluster_id, "question": deletion}) == REFUSAL
        assert call_private(alice, PEER_PROGRESS, {"cluster_id": cluster_id, "probes": []}) == REFUSAL
        assert fetch(alice, "t", 0)["Records"]
    for key in (PEER_QUORUM, PEER_WAKE_FETCH):
        with cluster.connect(first, "alice") as alice, pytest.raises(Closed):
            call_private(alice, key, {})
    assert all(f'api="{api}" operation="ClusterAction"' in first.output(1000) for api in ("Fetch", "PeerQuorum", "PeerWakeFetch"))
    grant(cluster, [Acl(CLUSTER_ACTION, principal="User:CN=alice")])
    with cluster.connect(first, "alice") as alice:
        assert call_private(alice, PEER_HANDSHAKE, HANDSHAKE)["cluster_id"] == cluster_id


def test_acls_survive_snapshots_and_a_crash_and_do_not_apply_until_they_are_current(cluster):
    granted = [Acl(CLUSTER_ACTION, principal="User:CN=alice")]
    grant(cluster, granted)
    first, *others = cluster.brokers
    with cluster.connect(first, "admin") as admin:
        for operation in (READ, WRITE):
            more = [Acl(operation, TOPIC, f"topic-{number}") for number in range(300)]
            assert not any(acls.create(admin, more))
            granted += more
        granted.remove(*acls.delete(admin, granted[-1]))
    eventually(lambda: any(b"topic-0" in path.read_bytes() for path in first.data_dirs[0].rglob("*.checkpoint")), 60)
    for broker in cluster.brokers:
        broker.kill()
    first.launch()
    eventually(lambda: cluster_id_of(cluster, first), 60)
    with cluster.connect(first, "alice") as alice:
        assert call_private(alice, PEER_HANDSHAKE, HANDSHAKE) == REFUSAL
    for broker in others:
        broker.launch()
    cluster.wait_for(lambda wire: acls.describe(wire) == set(granted))


def cluster_id_of(cluster, broker):
    with cluster.connect(broker, "admin") as admin:
        return call_private(admin, PEER_HANDSHAKE, HANDSHAKE)["cluster_id"]


def test_a_broker_that_is_no_super_user_logs_what_to_configure(tmp_path):
    with SecureCluster(tmp_path, "User:CN=admin") as cluster:
        broker = cluster.brokers[0].launch()
        cluster.brokers[1].launch()
        advice = 'does not authorize this broker: add its principal "User:CN=broker" to super.users'
        eventually(lambda: advice in broker.output() and "add its principal to super.users" in broker.output(), 60)
