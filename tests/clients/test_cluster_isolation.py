"""A broker that is cut off from the others, or hangs, while clients and administrators still reach it."""

import contextlib
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from test_cluster_distance import readiness
from test_cluster_durability import create, write
from test_cluster_incidents import ottla
from test_groups_wire import code, commit, heartbeat, is_ready, join, stable

from harness import batches
from harness.cluster import Cluster
from harness.queues import Member, configure, only_partition
from harness.relays import RelayedCluster
from harness.transactions import COMMIT, GROUP_KEY, STATE_TOPIC, TRANSACTION_KEY, TV1, Client
from harness.waiting import eventually
from harness.wire import Closed, error_name, fetch, produce

pytestmark = [
    pytest.mark.ottla_only("Kafka's coordinators have no lease"),
    pytest.mark.own_security("relays a listener of its own"),
    pytest.mark.timeout(180),
]

SETTINGS = {
    "broker.session.timeout.ms": 3000,
    "broker.heartbeat.interval.ms": 300,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "group.min.session.timeout.ms": 1000,
    "group.consumer.heartbeat.interval.ms": 500,
    "group.consumer.min.heartbeat.interval.ms": 500,
}


@pytest.fixture
def cluster():
    with RelayedCluster(settings=SETTINGS) as item:
        yield item


def key_at(cluster, number, key_type, prefix="key"):
    """A group or transactional id that the broker coordinates."""
    body = {"KeyType": key_type, "CoordinatorKeys": [f"{prefix}-{index}" for index in range(10)]}
    with cluster.brokers[number].wire() as wire:
        keys = eventually(
            lambda: [
                row["Key"] for row in wire.call("FindCoordinator", body, 4)["Coordinators"] if row["NodeId"] == number
            ]
        )
        eventually(lambda: cluster.is_whole(STATE_TOPIC if key_type == TRANSACTION_KEY else "__consumer_offsets"), 30)
        eventually(lambda: key_type == TRANSACTION_KEY or is_ready(wire, keys[0]))
    return keys[0]


def roles(cluster):
    """The ids of the brokers, with the controller first."""
    controller = cluster.controller()
    return sorted(cluster.brokers, key=lambda number: number != controller)


def isolate(cluster, number):
    cluster.isolated.add(number)
    cluster.wait_unlisted(number)
    eventually(lambda: "controller session expired" in cluster.brokers[number].output(500), 30)


def errors_in(value):
    """The names of the errors at any depth of a response."""
    if isinstance(value, dict):
        own = {error_name(item) for key, item in value.items() if key.endswith("ErrorCode") and item}
        return own | errors_in(list(value.values()))
    return set().union(*map(errors_in, value)) if isinstance(value, list) else set()


def join_request(group, member):
    timeouts = {"SessionTimeoutMs": 60_000, "RebalanceTimeoutMs": 60_000}
    return {
        "GroupId": group,
        "MemberId": member,
        "ProtocolType": "consumer",
        "Protocols": [{"Name": "range", "Metadata": b""}],
        **timeouts,
    }


def coordinator_requests(group, joined, producer):
    member = {"GroupId": group, "MemberId": joined["MemberId"], "GenerationId": joined["GenerationId"]}
    offsets = {"GroupId": group, "Topics": [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 1}]}]}
    return [
        ("JoinGroup", join_request(group, ""), 9),
        ("SyncGroup", member, 4),
        ("Heartbeat", member, 4),
        ("LeaveGroup", {"GroupId": group, "Members": [{"MemberId": joined["MemberId"]}]}, 5),
        ("ConsumerGroupHeartbeat", {"GroupId": group, "MemberId": "member", "MemberEpoch": 2}, 1),
        ("ConsumerGroupDescribe", {"GroupIds": [group]}, 1),
        ("DescribeGroups", {"Groups": [group]}, 5),
        ("DeleteGroups", {"GroupsNames": [group]}, 2),
        ("OffsetCommit", offsets, 9),
        ("OffsetFetch", {"Groups": [{"GroupId": group, "Topics": None}]}, 9),
        ("OffsetDelete", {"GroupId": group, "Topics": [{"Name": "t", "Partitions": [{"PartitionIndex": 0}]}]}, 0),
        ("TxnOffsetCommit", producer.identity | offsets, 4),
        ("InitProducerId", producer.identity | {"TransactionTimeoutMs": 60_000}, 4),
        ("AddPartitionsToTxn", producer.add_request(("t", 0)), 3),
        ("AddOffsetsToTxn", producer.identity | {"GroupId": group}, 3),
        ("EndTxn", producer.identity | {"Committed": False}, 4),
        ("DescribeTransactions", {"TransactionalIds": [producer.transactional_id]}, 0),
    ]


def test_an_isolated_broker_answers_for_no_coordinator_and_tears_no_transaction(cluster):
    first, second, number = roles(cluster)
    victim = cluster.brokers[number]
    create(cluster, [first, second])
    create(cluster, [number, first, second], topic="led")
    group, transactional_id = key_at(cluster, number, GROUP_KEY), key_at(cluster, number, TRANSACTION_KEY)
    with victim.wire() as wire, victim.wire() as newcomer, Client(cluster.brokers[first].bootstrap) as client:
        joined = stable(wire, group, session_ms=60_000, rebalance_ms=60_000)
        parked = newcomer.send("JoinGroup", join_request(group, join(wire, group)["MemberId"]), 9)
        isolate(cluster, number)
        assert code(newcomer.receive(parked)) == "NOT_COORDINATOR"
        producer = client.producer(transactional_id, TV1)
        producer.write("t", "live")
        for request in coordinator_requests(group, joined, producer):
            assert errors_in(wire.call(*request)) == {"NOT_COORDINATOR"}, request
        lookups = [
            ("FindCoordinator", {"Key": key, "KeyType": kind}, 3) for kind, key in enumerate([group, transactional_id])
        ]
        for request in [("ListGroups",), ("ListTransactions",), *lookups]:
            assert code(wire.call(*request)) == "COORDINATOR_NOT_AVAILABLE", request
        assert code(produce(wire, "led", batches.batch([b"x"]), acks=1)) == "NOT_LEADER_OR_FOLLOWER"

        status, text = ottla(victim, "transaction", "abort", "--topic", "t", "--partition", "0", "--start-offset", "0")
        assert status == 1 and "is not hanging" in text, text
        producer.finish(COMMIT)
        assert client.read("t") == ["live"]
        cluster.isolated.clear()
        eventually(lambda: code(wire.call("ListTransactions")) == "NONE", 30)


def test_commands_follow_the_successor_of_a_hung_controller_which_then_serves_no_old_offset(cluster):
    number, other, third = roles(cluster)
    victim = cluster.brokers[number]
    create(cluster, [other, third])
    group = key_at(cluster, number, GROUP_KEY)
    with victim.wire() as wire, Client(cluster.brokers[other].bootstrap) as client:
        assert code(commit(wire, group, "t", 10)) == "NONE"
        victim.signal(signal.SIGSTOP)
        cluster.isolated.add(number)
        hung_first = SimpleNamespace(bootstrap=f"{victim.bootstrap},{cluster.brokers[other].bootstrap}")
        # With this timeout, a command that waits for the hung broker outlasts the test.
        status, text = ottla(hung_first, "config", "set", "topic/t", "retention.ms=123456", "--request-timeout", "600")
        assert status == 0, text
        cluster.wait_unlisted(number)
        assert code(client.request(lambda: commit(client.coordinator(group, GROUP_KEY), group, "t", 20))) == "NONE"
        victim.signal(signal.SIGCONT)
        seen = set()

        def has_noticed():
            seen.add(code(wire.call("OffsetFetch", {"GroupId": group, "Topics": None}, 7)))
            return "no quorum" in victim.output(500)

        eventually(has_noticed, 30)
        assert seen == {"NOT_COORDINATOR"}


def test_health_names_a_leader_that_is_cut_off_before_its_session_expires():
    with RelayedCluster(settings={"broker.session.timeout.ms": 600_000, "replica.lag.time.max.ms": 600_000}) as cluster:
        first, second, number = roles(cluster)
        create(cluster, [number, first, second])
        cluster.isolated.add(number)
        status, text = ottla(cluster.brokers[first], "cluster", "health")
        assert status == 1 and f"broker {number} has stale metadata" in text, text


def test_clients_that_know_only_an_isolated_leader_find_its_successor(cluster):
    first, second, number = roles(cluster)
    victim = cluster.brokers[number]
    create(cluster, [number, first, second])
    producer = Producer({"bootstrap.servers": victim.bootstrap})
    consumer = Consumer({"bootstrap.servers": victim.bootstrap, "group.id": "g", "enable.auto.commit": False})
    with contextlib.closing(consumer):
        consumer.assign([TopicPartition("t", 0, 0)])
        producer.produce("t", b"before")
        assert producer.flush(30) == 0
        assert eventually(lambda: consumer.poll(0.1), 30).value() == b"before"
        isolate(cluster, number)
        failures = []
        producer.produce("t", b"after", on_delivery=lambda error, _: failures.append(error))
        assert (producer.flush(60), failures) == (0, [None])
        assert eventually(lambda: consumer.poll(0.1), 60).value() == b"after"
    status, text = ottla(victim, "cluster", "health")
    assert status == 1 and "the bootstrap broker is cut off from the active controller" in text, text


def test_an_isolated_broker_gives_no_leader_hint_and_turns_a_share_consumer_away(cluster):
    first, second, number = roles(cluster)
    victim = cluster.brokers[number]
    create(cluster, [number, first, second], topic="led")
    create(cluster, [first, second], topic="elsewhere")
    members = {topic: Member(cluster.bootstrap, "queue", topic, victim.wire()) for topic in ("led", "elsewhere")}

    def hints(topic):
        with victim.wire() as wire:
            answers = [produce(wire, topic, batches.batch([b"value"]), version=12), fetch(wire, topic, 0)]
        member = members[topic]
        answers.append(only_partition(member.wire.receive(member.begin_fetch())))
        assert [error_name(answer["ErrorCode"]) for answer in answers] == ["NOT_LEADER_OR_FOLLOWER"] * 3
        return [answer["CurrentLeader"].get("LeaderId", -1) for answer in answers]

    assert hints("elsewhere") == [first] * 3
    isolate(cluster, number)
    assert hints("elsewhere") == [-1] * 3
    assert hints("led") == [-1] * 3
    with pytest.raises(Closed):
        members["led"].wire.call("Metadata", Topics=[{"Name": "led"}])


def test_a_consumer_leaves_the_follower_in_its_rack_when_that_leaves_the_isr():
    selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    cluster = RelayedCluster(settings={"replica.selector.class": selector, "replica.lag.time.max.ms": 3000})
    for number, broker in cluster.brokers.items():
        broker.settings["broker.rack"] = f"r{number}"
    with cluster:
        controller, leader, follower = roles(cluster)
        create(cluster, [leader, follower, controller])
        producer = Producer({"bootstrap.servers": cluster.bootstrap})
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "g", "client.rack": f"r{follower}"})

        def send_and_receive(value):
            producer.produce("t", value)
            assert producer.flush(30) == 0
            return eventually(lambda: consumer.poll(0.1), 30).value() == value

        with contextlib.closing(consumer):
            consumer.assign([TopicPartition("t", 0, 0)])
            assert send_and_receive(b"first") and send_and_receive(b"from the follower")
            cluster.broken_links.append({leader, follower})
            assert send_and_receive(b"from the leader")
            assert follower not in cluster.partitions("t")[0]["IsrNodes"]


def test_a_broker_is_not_ready_while_it_is_cut_off(cluster):
    victim = roles(cluster)[-1]
    isolate(cluster, victim)
    eventually(lambda: "cut off from the controller" in readiness(cluster.brokers[victim]), 30)
    assert [readiness(cluster.brokers[number]) for number in cluster.running()] == ["ok", "ok"]
    cluster.isolated.clear()
    eventually(lambda: readiness(cluster.brokers[victim]) == "ok", 30)


def test_the_survivor_of_a_lost_quorum_stays_ready():
    with Cluster(settings=SETTINGS) as cluster:
        survivor, *others = (cluster.brokers[number] for number in roles(cluster))
        eventually(lambda: readiness(survivor) == "ok", 30)
        for broker in others:
            broker.signal(signal.SIGSTOP)
        eventually(lambda: "cut off from the controller" in readiness(survivor), 30)
        others[0].kill()
        eventually(lambda: readiness(survivor) == "ok", 30)


def test_a_leader_that_resumes_after_its_session_notices_the_expiry_before_any_heartbeat():
    with Cluster(settings=SETTINGS) as cluster:
        controller, second, number = roles(cluster)
        create(cluster, [number, second, controller])
        write(cluster)
        leader = cluster.brokers[number]
        expiries = leader.output(500).count("controller session expired")
        leader.signal(signal.SIGSTOP)
        time.sleep(SETTINGS["broker.session.timeout.ms"] / 1000 + 1)
        leader.signal(signal.SIGCONT)
        # Its next heartbeat succeeds, so a check that followed it would never see the expiry.
        eventually(lambda: leader.output(500).count("controller session expired") > expiries)
        assert write(cluster) == 2


def test_without_a_quorum_stored_records_stay_readable(cluster):
    number, second, third = roles(cluster)
    create(cluster, [number, second, third])
    with cluster.brokers[number].wire() as wire:
        assert code(eventually(lambda: produce(wire, "t", batches.batch([b"stored"])))) == "NONE"
    cluster.isolated.update(cluster.brokers)
    eventually(lambda: "controller session expired" in cluster.brokers[number].output(500), 30)
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "g", "enable.auto.commit": False})
    with contextlib.closing(consumer):
        consumer.assign([TopicPartition("t", 0, 0)])
        assert eventually(lambda: consumer.poll(0.1), 30).value() == b"stored"


CHANGES = [
    "topic create new",
    "topic alter t --partitions 2",
    "topic delete t",
    "config set topic/t retention.ms=1ms",
    "group delete g",
    "group reset-offsets g --topic t --to-latest --execute",
    "transaction terminate x",
    "transaction find-hanging",
    "transaction abort --topic t --partition 0 --start-offset 0",
    "cluster cordon 1",
    "cluster unregister 2 --force",
    "cluster features --set transaction.version=0 --downgrade",
]


def test_no_command_changes_anything_without_a_quorum_and_members_outlast_the_outage(cluster):
    number = roles(cluster)[-1]
    broker = cluster.brokers[number]
    create(cluster, [number])
    group = key_at(cluster, number, GROUP_KEY)
    with broker.wire() as wire, ThreadPoolExecutor(len(CHANGES)) as pool:
        joined = stable(wire, group, session_ms=3000)
        member = (group, joined["MemberId"], joined["GenerationId"])
        cluster.isolated.update(cluster.brokers)
        eventually(lambda: heartbeat(wire, *member) == "NOT_COORDINATOR", 30)
        # Each command waits for several probes of the quorum, which together exceed the member's session timeout.
        for line, (status, text) in zip(
            CHANGES, pool.map(lambda line: ottla(broker, *line.split()), CHANGES), strict=True
        ):
            assert status == 1 and "the metadata may be stale: no quorum" in text, (line, text)
    cluster.isolated.clear()
    with Client(cluster.bootstrap) as client:
        eventually(lambda: heartbeat(client.coordinator(group, GROUP_KEY), *member) == "NONE", 30)


@pytest.mark.long
@pytest.mark.parametrize("group_protocol", ["classic", "consumer"])
def test_a_subscribed_consumer_moves_to_the_successor_and_finds_the_offset_of_a_transaction(cluster, group_protocol):
    first, second, number = roles(cluster)
    create(cluster, [first, second])
    group, transactional_id = key_at(cluster, number, GROUP_KEY), key_at(cluster, first, TRANSACTION_KEY)
    settings = {"group.id": group, "group.protocol": group_protocol, "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": cluster.brokers[number].bootstrap, **settings})
    with contextlib.closing(consumer), Client(cluster.brokers[first].bootstrap) as client:
        consumer.subscribe(["t"])
        eventually(lambda: consumer.poll(0.1) or consumer.assignment(), 30)
        isolate(cluster, number)
        producer = client.producer(transactional_id)
        producer.send_offset(group, "t", 20)
        producer.finish(COMMIT)

        def answer():
            with contextlib.suppress(KafkaException):
                return consumer.committed([TopicPartition("t", 0)], 5)
            return None

        assert eventually(answer, 60)[0].offset == 20


def test_until_its_session_expires_a_replaced_coordinator_answers_with_an_old_offset():
    with RelayedCluster(settings={**SETTINGS, "broker.session.timeout.ms": 600_000}) as cluster:
        first, second, number = roles(cluster)
        create(cluster, [first, second])
        group = key_at(cluster, number, GROUP_KEY)
        with cluster.brokers[number].wire() as old, cluster.brokers[first].wire() as wire:
            assert errors_in(old.call(*offset_commit(group, 1))) == set()
            cluster.isolated.add(number)
            assert code(wire.call("UnregisterBroker", BrokerId=number)) == "NONE"
            with cluster.brokers[second].wire() as other:
                eventually(lambda: any(not errors_in(it.call(*offset_commit(group, 2))) for it in (wire, other)))
            (answer,) = old.call("OffsetFetch", {"Groups": [{"GroupId": group, "Topics": None}]}, 9)["Groups"]
        assert answer["Topics"][0]["Partitions"][0]["CommittedOffset"] == 1


def offset_commit(group, offset):
    topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": offset}]}]
    return "OffsetCommit", {"GroupId": group, "Topics": topics}, 9


def test_a_broker_that_loses_its_network_at_the_stop_signal_does_not_wait_for_a_permit():
    settings = {**SETTINGS, "ottla.shutdown.permit.timeout.ms": 600_000, "ottla.shutdown.together": "false"}
    with RelayedCluster(settings=settings) as cluster:
        number = roles(cluster)[-1]
        cluster.isolated.add(number)
        broker = cluster.brokers[number]
        broker.signal(signal.SIGTERM)
        assert broker.wait_exit() == 0
        assert "no other broker responds" in broker.output()


def test_a_new_queue_follows_a_setting_that_its_leader_has_not_received():
    settings = {"broker.session.timeout.ms": 60_000}
    settings |= {f"{topic}.topic.replication.factor": 1 for topic in ("offsets", "share.coordinator.state")}
    with RelayedCluster(settings=settings) as cluster:
        controller, leader, other = roles(cluster)
        bootstrap = cluster.brokers[other].bootstrap
        create(cluster, [leader])
        write(cluster)
        Member(bootstrap, "creates-the-internal-topics", "t").start()
        with cluster.anyone() as wire:
            body = {"KeyType": GROUP_KEY, "CoordinatorKeys": [f"queue-{index}" for index in range(50)]}
            rows = wire.call("FindCoordinator", body, 4)["Coordinators"]
        groups = [row["Key"] for row in rows if row["NodeId"] == other][:3]
        assert groups
        cluster.broken_links.append({controller, leader})
        with cluster.brokers[controller].wire() as wire:
            for group in groups:
                configure(wire, group, {"share.auto.offset.reset": "earliest"})
        members = [Member(bootstrap, group, "t") for group in groups]
        early = [member.fetch(wait_ms=200) for member in members]
        cluster.broken_links.clear()
        for member, deliveries in zip(members, early, strict=True):
            assert (deliveries or eventually(member.fetch)) == {0: 1}
