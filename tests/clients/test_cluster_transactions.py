"""Transactions stay atomic while coordinators and leaders fail, move and change the transaction version."""

import contextlib
import dataclasses
import itertools
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import acls, batches, sasl
from harness.acls import GROUP, READ, TOPIC, TRANSACTIONAL_ID, WRITE, Acl
from harness.cluster import Cluster
from harness.transactions import ABORT, COMMIT, COMPLETE, RETRIABLE, STATE_TOPIC, TV1, TV2, Client, Producer, code
from harness.waiting import eventually
from harness.wire import Wire, produce
from test_cluster_durability import kill, kill_all, start
from test_cluster_security_sasl import secured_cluster
from test_transactions_clients import LIBRARIES

pytestmark = [pytest.mark.ottla_only("Kafka needs settings for small clusters"), pytest.mark.timeout(300)]

OFFSETS_TOPIC = "__consumer_offsets"
SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    # The tests choose the replicas by reassignment, and the controller would add more up to this factor.
    "transaction.state.log.replication.factor": 1,
}
PARTITIONS = range(3)
UPGRADE, SAFE_DOWNGRADE = 1, 2


@pytest.fixture(scope="module")
def shared_cluster():
    with Cluster(settings=SETTINGS) as cluster, Client(cluster.bootstrap) as client:
        client.producer("first")
        client.committed("first", "none")
        yield cluster


@pytest.fixture
def cluster(shared_cluster):
    """Repairs what the previous test did to the cluster."""
    heal(shared_cluster)
    move_state(shared_cluster, [1, 2, 3])
    return shared_cluster


@pytest.fixture
def client(cluster):
    with Client(cluster.bootstrap) as item:
        yield item


def create(cluster, topic, partitions=1, replicas=None):
    """Creates a topic, and waits until every broker knows it, since any of them may be the coordinator."""
    if replicas:
        cluster.create(topic, -1, -1, assignments=[{"PartitionIndex": 0, "BrokerIds": replicas}])
    else:
        cluster.create(topic, partitions)


def heal(cluster, *topics):
    """Starts the stopped brokers, and waits until any one broker may fail again."""
    start(cluster, *[number for number, broker in cluster.brokers.items() if not broker.is_running])
    eventually(lambda: all(cluster.sees(number) == set(cluster.brokers) for number in cluster.brokers), 60)
    eventually(lambda: len(cluster.voters()) == 3 and all(map(cluster.is_whole, [STATE_TOPIC, OFFSETS_TOPIC, *topics])), 60)


def move_state(cluster, replicas):
    moved = [{"Name": STATE_TOPIC, "Partitions": [{"PartitionIndex": 0, "Replicas": replicas}]}]

    def is_moved():
        with cluster.anyone() as wire:
            wire.call("AlterPartitionReassignments", {"TimeoutMs": 30_000, "Topics": moved}, 0)
        row = cluster.partitions(STATE_TOPIC)[0]
        return row["ReplicaNodes"] == replicas and cluster.is_whole(STATE_TOPIC)

    eventually(is_moved, 60)


def set_transaction_version(cluster, level):
    def level_of(broker):
        with broker.wire() as wire:
            features = wire.call("ApiVersions", version=4, ClientSoftwareName="a", ClientSoftwareVersion="1")["FinalizedFeatures"]
        return next((item["MaxVersionLevel"] for item in features if item["Name"] == "transaction.version"), 0)

    kind = UPGRADE if level >= level_of(cluster.brokers[1]) else SAFE_DOWNGRADE
    update = {"Feature": "transaction.version", "MaxVersionLevel": level, "UpgradeType": kind}
    with cluster.anyone() as wire:
        answer = wire.call("UpdateFeatures", {"FeatureUpdates": [update], "timeoutMs": 30_000}, 2)
    assert code(answer) == "NONE", answer
    eventually(lambda: all(level_of(broker) == level for broker in cluster.brokers.values()), 60)


class Load:
    """A producer that writes the number of each transaction to every partition and as an offset. Every third aborts."""

    def __init__(self, client, topic, protocol):
        self.client, self.topic, self.name = client, topic, f"{topic}-end{protocol.end}"
        self.producer, self.committed, self.is_stopping = client.producer(self.name, protocol), [], False

    def run(self):
        for number in itertools.count():
            for partition in PARTITIONS:
                self.producer.write(self.topic, f"{self.name} {number}", partition)
            self.producer.send_offset(self.name, self.topic, number)
            result = ABORT if number % 3 == 2 else COMMIT
            assert self.producer.end(result) == "NONE"
            if result == COMMIT:
                self.committed.append(number)
            if self.is_stopping:
                return self.producer.wait_for(COMPLETE[result])

    def verify(self):
        for partition in PARTITIONS:
            eventually(lambda: self.client.is_stable(self.topic, partition), 60)
            values = [value.split() for value in self.client.read(self.topic, partition)]
            assert [int(number) for name, number in values if name == self.name] == self.committed
        assert self.client.committed(self.name, self.topic) == self.committed[-1]


@contextlib.contextmanager
def under_load(cluster, topic):
    """Runs a producer of each protocol and verifies their output. Yields a function that waits for more commits."""
    create(cluster, topic, len(PARTITIONS))
    with Client(cluster.bootstrap) as first, Client(cluster.bootstrap) as second, ThreadPoolExecutor() as pool:
        loads = [Load(first, topic, TV1), Load(second, topic, TV2)]
        running = [pool.submit(load.run) for load in loads]

        def progress():
            for load, future in zip(loads, running):
                wanted = len(load.committed) + 3
                eventually(lambda: len(load.committed) >= wanted or future.done(), 90)
                assert not future.done(), future.result()

        try:
            progress()
            yield progress
        finally:
            for load in loads:
                load.is_stopping = True
        for future in running:
            future.result()
        for load in loads:
            load.verify()


def test_only_the_coordinator_serves_a_transactional_id(cluster, client, name):
    create(cluster, name)
    producer, other = client.producer(name), cluster.leader(STATE_TOPIC) % 3 + 1
    with cluster.brokers[other].wire() as wire:
        added = wire.call("AddPartitionsToTxn", producer.add_request((name, 0)), 3)["ResultsByTopicV3AndBelow"]
        answers = [
            wire.call("InitProducerId", {"TransactionalId": name, "TransactionTimeoutMs": 1000}, 5),
            wire.call("AddOffsetsToTxn", {**producer.identity, "GroupId": name}),
            wire.call("EndTxn", producer.identity),
            wire.call("DescribeTransactions", TransactionalIds=[name])["TransactionStates"][0],
            {"ErrorCode": added[0]["ResultsByPartition"][0]["PartitionErrorCode"]},
        ]
        assert {code(answer) for answer in answers} == {"NOT_COORDINATOR"}
        assert wire.call("ListTransactions")["TransactionStates"] == []


def test_markers_carry_the_current_leader_epoch_of_a_coordinator_that_has_not_moved(cluster, client, name):
    """A broker can miss the term of another coordinator, whose markers would fence any with an older epoch."""
    create(cluster, name)
    producer, before = client.producer(name), cluster.partitions(STATE_TOPIC)[0]
    leader = before["LeaderId"]
    # The removal of a replica raises the leader epoch.
    move_state(cluster, [leader, leader % 3 + 1])

    def epoch_of_next_marker():
        producer.write(name, "value")
        producer.finish(COMMIT)
        with cluster.brokers[cluster.leader(name)].wire() as wire:
            answer = wire.call("DescribeProducers", Topics=[{"Name": name, "PartitionIndexes": [0]}])
        return answer["Topics"][0]["Partitions"][0]["ActiveProducers"][0]["CoordinatorEpoch"]

    eventually(lambda: epoch_of_next_marker() > before["LeaderEpoch"], 30)


@pytest.mark.smoke
def test_killing_coordinators_and_leaders_under_load_tears_no_transaction(cluster, name):
    with under_load(cluster, name) as progress:
        for topic in (STATE_TOPIC, OFFSETS_TOPIC, name):
            cluster.brokers[cluster.leader(topic)].kill()
            progress()
            heal(cluster, name)
            progress()


def test_killing_all_brokers_under_load_tears_no_transaction(cluster, name):
    with under_load(cluster, name) as progress:
        kill_all(cluster)
        heal(cluster, name)
        progress()


def test_moving_the_state_partition_under_load_tears_no_transaction(cluster, name):
    with under_load(cluster, name) as progress:
        for _ in range(4):
            coordinator = cluster.leader(STATE_TOPIC)
            move_state(cluster, sorted({1, 2, 3} - {coordinator}))
            progress()


@pytest.mark.parametrize(("protocol", "result"), [(TV1, ABORT), (TV2, COMMIT)], ids=["TV1-abort", "TV2-commit"])
def test_a_prepared_transaction_is_completed_by_the_next_coordinator(cluster, client, name, protocol, result):
    """The only replica of one partition is down, so its marker cannot be written."""
    move_state(cluster, [1, 2])
    offline, online = f"{name}-offline", f"{name}-online"
    create(cluster, offline, replicas=[3])
    create(cluster, online, replicas=[1, 2])
    producer = client.producer(name, protocol)
    for topic in (offline, online):
        producer.write(topic, "a")
    producer.send_offset(name, online, 1)
    kill(cluster, 3)
    repeated = producer.copy()
    assert producer.end(result) == "NONE"
    assert producer.describe()["TransactionState"] == ("PrepareCommit" if result == COMMIT else "PrepareAbort")
    concurrent = "CONCURRENT_TRANSACTIONS"
    assert repeated.end(result, retry=False) == Producer(client, name).init(retry=False) == concurrent
    assert producer.add((online, 0), retry=False) == {(online, 0): concurrent}
    eventually(lambda: client.is_stable(online), 60)
    assert producer.produce(online, "next", retry=False) == (concurrent if protocol.is_tv2 else "NOT_ENOUGH_REPLICAS")
    cluster.brokers[cluster.leader(STATE_TOPIC)].kill()
    heal(cluster)
    repeated.finish(result)
    assert client.read(offline) == client.read(online) == ["a"] * result
    assert client.is_stable(offline) and client.committed(name, online) == (1 if result == COMMIT else -1)


def test_fencing_without_enough_replicas_does_not_use_up_epochs(cluster, client, name):
    """Each failed attempt used to bump the epoch in Kafka (KAFKA-19367)."""
    move_state(cluster, [1, 2])
    create(cluster, name)
    zombie = client.producer(name)
    zombie.write(name, "zombie")
    kill(cluster, 3 - cluster.leader(STATE_TOPIC))
    eventually(lambda: len(cluster.partitions(STATE_TOPIC)[0]["IsrNodes"]) == 1, 60)
    assert {Producer(client, name).init(retry=False) for _ in range(100)} <= RETRIABLE
    heal(cluster)
    successor = client.producer(name)
    assert (successor.id, successor.epoch) == (zombie.id, 2)
    assert client.read(name) == [] and client.is_stable(name)


def test_a_first_batch_is_retriable_while_there_is_no_coordinator(cluster, client, name, protocol):
    move_state(cluster, [3])
    create(cluster, name, replicas=[1, 2])
    producer = client.producer(name, protocol)
    producer.add((name, 0))
    kill(cluster, 3)
    assert (producer.produce(name, "a", retry=False), client.end_offset(name)) == ("NOT_ENOUGH_REPLICAS", 0)
    heal(cluster)
    producer.write(name, "a")
    producer.finish(COMMIT)
    assert client.read(name) == ["a"]


def test_the_transaction_version_changes_under_load(cluster, client, name):
    with under_load(cluster, name) as progress:
        for level in (1, 0, 2):
            set_transaction_version(cluster, level)
            progress()
            scenario = f"{name}-{level}"
            create(cluster, f"{scenario}-in")
            create(cluster, f"{scenario}-out", 2)
            client.request(lambda: produce(client.leader(f"{scenario}-in"), f"{scenario}-in", batches.batch([b"a", b"b"])))
            assert LIBRARIES["franz-go"](cluster.brokers[1].bootstrap, scenario) == ["fenced", "a", "successor"]
            assert client.markers(f"{scenario}-out")[0] == (COMMIT, int(level == 2))
        # The next coordinator loads records of every version.
        cluster.brokers[cluster.leader(STATE_TOPIC)].kill()
        progress()


@pytest.mark.own_security("has its own users and certificates")
def test_a_user_with_minimal_acls_commits_across_brokers_over_sasl_ssl(tmp_path, name):
    """The brokers verify partitions and write markers with their own principal."""
    needed = [Acl(WRITE, TRANSACTIONAL_ID, name), Acl(READ, GROUP, name), Acl(READ, TOPIC, name), Acl(WRITE, TOPIC, name)]

    def knows_alice(broker):
        with broker.wire() as admin, Wire(broker.bootstrap, profile=alice):
            return acls.describe(admin) == set(needed)

    with secured_cluster(tmp_path, "SCRAM-SHA-512", uses_tls=True, overrides={"connections.max.reauth.ms": 0}) as cluster:
        create(cluster, name, len(PARTITIONS))
        alice = dataclasses.replace(cluster.brokers[1].profile, user="alice", password="alice-secret")
        with cluster.anyone() as admin:
            assert not any(acls.create(admin, needed))
            admin.call("AlterUserScramCredentials", Upsertions=[sasl.upsertion(alice.user, alice.password, alice.mechanism)])
        eventually(lambda: all(map(knows_alice, cluster.brokers.values())), 60)
        with Client(cluster.bootstrap, alice) as client:
            for offset, (protocol, result) in enumerate(itertools.product((TV1, TV2), (COMMIT, ABORT))):
                producer = client.producer(name, protocol)
                for partition in PARTITIONS:
                    producer.write(name, str(offset), partition)
                producer.send_offset(name, name, offset)
                producer.finish(result)
            assert [client.read(name, partition) for partition in PARTITIONS] == [["0", "2"]] * len(PARTITIONS)
            assert client.committed(name, name) == 2
