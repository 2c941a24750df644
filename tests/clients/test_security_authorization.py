"""Every API without its permission fails with Kafka's error and changes nothing; with it, it succeeds."""

import uuid
from typing import NamedTuple

import pytest

from conftest import wait_for_leader
from harness import acls, brokers, sasl, schema
from harness.acls import (
    ALL, ALTER, ALTER_CONFIGS, CLUSTER_ACTION, CLUSTER_DENIED, CREATE, DELETE, DENY, DESCRIBE, DESCRIBE_CONFIGS, GROUP,
    GROUP_DENIED, IDEMPOTENT_WRITE, PREFIXED, READ, TOPIC, TOPIC_DENIED, TRANSACTIONAL_ID, TRANSACTIONAL_ID_DENIED,
    WRITE, Acl,
)
from harness.batches import TRANSACTIONAL, batch
from harness.transactions import ABORT, Client
from harness.waiting import eventually
from harness.wire import ERRORS, alter_config, create_topic, describe_config, list_offset, produce, topic_id

DENIALS = {TOPIC_DENIED, GROUP_DENIED, CLUSTER_DENIED, TRANSACTIONAL_ID_DENIED}
NOT_ATTEMPTED = ERRORS["OPERATION_NOT_ATTEMPTED"]
OPEN_APIS = {"ApiVersions", "SaslHandshake", "SaslAuthenticate", "DescribeCluster"}
LISTING_APIS = {"ListGroups", "ListTransactions"}


@pytest.fixture(scope="module")
def broker():
    """Has the topics `t` and `u` with one record each, on which the groups `g` and `h` have committed."""
    settings = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}
    with acls.guard(brokers.flavour()(settings)) as item, item.wire() as admin:
        for topic in "tu":
            assert create_topic(admin, topic)["ErrorCode"] == 0
            wait_for_leader(admin, topic, 60)
            assert produce(admin, topic, batch([b"x"]))["ErrorCode"] == 0
        eventually(lambda: admin.call("FindCoordinator", Key="g", version=3)["ErrorCode"] == 0, 60)
        for group in "gh":
            eventually(lambda: codes(admin.call("OffsetCommit", commit(group, "t", "u", offset=1), 8)) == {0}, 60)
        item.topic_id = topic_id(admin, "t")
        yield item


@pytest.fixture
def alice(broker):
    with acls.connect(broker) as connection:
        yield connection


def codes(answer) -> set[int]:
    """The error codes at every depth of a response."""
    if isinstance(answer, list):
        return set().union(*map(codes, answer))
    if not isinstance(answer, dict):
        return set()
    return codes(list(answer.values())) | {answer[key] for key in ("ErrorCode", "PartitionErrorCode") if key in answer}


def commit(group, *topics, offset=0):
    partitions = [{"PartitionIndex": 0, "CommittedOffset": offset}]
    return {"GroupId": group, "Topics": [{"Name": topic, "Partitions": partitions} for topic in topics]}


def fetch_request(*topics, offset=0, **fields):
    partitions = [{"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20}]
    return {"MinBytes": 1, "Topics": [{**topic, "Partitions": partitions} for topic in topics], **fields}


def heartbeat(group, **fields):
    joining = {"MemberEpoch": 0, "RebalanceTimeoutMs": 60_000, "TopicPartitions": [], "MemberId": "member"}
    return {"GroupId": group, **joining, **fields}


def on_topic(operation, name="t"):
    return Acl(operation, TOPIC, name)


def on_group(operation, name="g"):
    return Acl(operation, GROUP, name)


def on_transaction(operation, name="x"):
    return Acl(operation, TRANSACTIONAL_ID, name)


class Case(NamedTuple):
    """A request that fails with `error` if the principal has every permission but the `needed` ones."""

    api: str
    body: dict
    error: int
    needed: list[Acl]
    version: int | None = None
    is_repeatable: bool = True


def cases(known_id):
    name, both = {"Name": "t"}, {"Name": "t", "TopicId": known_id}
    records = {"Acks": -1, "TimeoutMs": 30_000, "TopicData": [{**both, "PartitionData": [{"Index": 0, "Records": batch([b"y"])}]}]}
    fetched = {"Topic": "t", "TopicId": known_id}
    indexes = [{**both, "PartitionIndexes": [0]}]
    committed = {**commit("g"), "Topics": [{**both, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 0}]}]}
    offsets = {"GroupId": "g", "Topics": [{**name, "PartitionIndexes": [0]}], "Groups": [{"GroupId": "g", "Topics": indexes}]}
    deleted_offsets = {"GroupId": "g", "Topics": [{**name, "Partitions": [{"PartitionIndex": 0}]}]}
    member = {"GroupId": "g", "MemberId": "unknown"}
    protocol = {"ProtocolType": "consumer", "SessionTimeoutMs": 10_000, "Protocols": [{"Name": "range"}]}
    voter = {"ClusterId": brokers.CLUSTER_ID, "VoterId": 9, "VoterDirectoryId": uuid.uuid4()}
    producer = {"TransactionalId": "x", "ProducerId": 1, "ProducerEpoch": 0}
    added = [{**name, "Partitions": [0]}]
    add_as_client = {"V3AndBelowTransactionalId": "x", "V3AndBelowTopics": added}
    in_transaction = batch([b"y"], producer=(1, 0, 0), attributes=TRANSACTIONAL)
    transactional_records = {**records, "TransactionalId": "x", "TopicData": [{**both, "PartitionData": [{"Records": in_transaction}]}]}
    marker = {"Markers": [{"ProducerId": 1, "Topics": [{**name, "PartitionIndexes": [0]}]}]}

    def transaction(api, body, *versions):
        return [Case(api, body, TRANSACTIONAL_ID_DENIED, [on_transaction(WRITE)], version) for version in versions]

    def topic(api, body, operation, *versions, **options):
        return [Case(api, body, TOPIC_DENIED, [on_topic(operation)], version, **options) for version in versions or [None]]

    def group(api, body, operation, *versions, **options):
        return [Case(api, body, GROUP_DENIED, [on_group(operation)], version, **options) for version in versions or [None]]

    def cluster(api, body, operation, *versions):
        return [Case(api, body, CLUSTER_DENIED, [Acl(operation)], version) for version in versions or [None]]

    def configs(make, kind, resource, key):
        owner = {"ResourceType": kind, "ResourceName": resource}
        changed = {"Resources": [{**owner, "Configs": [{"Name": key, "Value": "50000"}]}]}
        return [
            *make("DescribeConfigs", {"Resources": [{**owner, "ConfigurationKeys": None}]}, DESCRIBE_CONFIGS),
            *make("AlterConfigs", changed, ALTER_CONFIGS),
            *make("IncrementalAlterConfigs", changed, ALTER_CONFIGS),
        ]

    new_topic = {"Topics": [{"Name": "new", "NumPartitions": 1, "ReplicationFactor": 1}], "timeoutMs": 30_000}
    may_create, may_delete = [on_topic(CREATE, "new"), Acl(CREATE)], [on_topic(DELETE), Acl(DELETE)]
    quota = {"Entity": [{"EntityType": "user", "EntityName": "x"}], "Ops": [{"Key": "producer_byte_rate", "Value": 1e6}]}
    return [
        *topic("Produce", records, WRITE, 3, 12, 13),
        *topic("Fetch", fetch_request(fetched), READ, 4, 12, None),
        Case("Fetch", fetch_request(fetched, ReplicaId=7), TOPIC_DENIED, [Acl(CLUSTER_ACTION)], 12, is_repeatable=False),
        *topic("ListOffsets", {"ReplicaId": -1, "Topics": [{**name, "Partitions": [{"Timestamp": -1}]}]}, DESCRIBE, 1, None),
        *topic("ListOffsets", {"ReplicaId": 7, "Topics": [{**name, "Partitions": [{"Timestamp": -1}]}]}, DESCRIBE),
        Case("OffsetForLeaderEpoch", {"Topics": [{"Topic": "t", "Partitions": [{}]}]}, TOPIC_DENIED,
             [on_topic(DESCRIBE), Acl(CLUSTER_ACTION)]),
        *topic("Metadata", {"Topics": [name]}, DESCRIBE, 0, None),
        *topic("Metadata", {"Topics": [{"Name": None, "TopicId": known_id}]}, DESCRIBE),
        Case("Metadata", {"Topics": [{"Name": "new"}]}, TOPIC_DENIED, may_create, is_repeatable=False),
        *topic("DescribeTopicPartitions", {"Topics": [name], "Cursor": None}, DESCRIBE),
        *topic("DescribeProducers", {"Topics": [{**name, "PartitionIndexes": [0]}]}, READ),
        *topic("DeleteRecords", {"Topics": [{**name, "Partitions": [{"Offset": 1}]}], "TimeoutMs": 30_000}, DELETE, is_repeatable=False),
        *topic("CreatePartitions", {"Topics": [{**name, "Count": 2, "Assignments": None}], "TimeoutMs": 30_000}, ALTER, is_repeatable=False),
        Case("CreateTopics", new_topic, TOPIC_DENIED, may_create, is_repeatable=False),
        Case("DeleteTopics", {"TopicNames": ["t"], "TimeoutMs": 30_000}, TOPIC_DENIED, may_delete, 5, is_repeatable=False),
        Case("DeleteTopics", {"Topics": [{"TopicId": known_id}], "TimeoutMs": 30_000}, TOPIC_DENIED, may_delete, is_repeatable=False),
        *configs(topic, 2, "t", "retention.ms"),
        *configs(group, 32, "g", "consumer.session.timeout.ms"),
        *configs(cluster, 4, "", "log.cleaner.backoff.ms"),
        *configs(cluster, 16, "metrics", "interval.ms"),
        *cluster("DescribeConfigs", {"Resources": [{"ResourceType": 8, "ResourceName": "1"}]}, DESCRIBE_CONFIGS),
        *cluster("IncrementalAlterConfigs", {"Resources": [{"ResourceType": 8, "ResourceName": "1"}]}, ALTER_CONFIGS),
        *group("FindCoordinator", {"Key": "g", "CoordinatorKeys": ["g"]}, DESCRIBE, 0, None),
        *group("JoinGroup", {**member, **protocol}, READ, 0, None),
        *group("SyncGroup", {**member, "ProtocolType": "consumer", "ProtocolName": "range"}, READ),
        *group("Heartbeat", member, READ),
        *group("LeaveGroup", {**member, "Members": [{"MemberId": "unknown"}]}, READ, 0, None),
        *group("ConsumerGroupHeartbeat", heartbeat("g", SubscribedTopicNames=["t"]), READ, is_repeatable=False),
        *topic("ConsumerGroupHeartbeat", heartbeat("g", SubscribedTopicNames=["u", "t"]), DESCRIBE, is_repeatable=False),
        *group("OffsetCommit", committed, READ, 2, 9, 10),
        *topic("OffsetCommit", committed, READ, 9, 10),
        *group("OffsetFetch", offsets, DESCRIBE, 1, 7, 10),
        *topic("OffsetFetch", offsets, DESCRIBE, 1, 9, 10),
        *group("OffsetDelete", deleted_offsets, DELETE, is_repeatable=False),
        *topic("OffsetDelete", deleted_offsets, READ, is_repeatable=False),
        *group("DescribeGroups", {"Groups": ["g"]}, DESCRIBE),
        *group("ConsumerGroupDescribe", {"GroupIds": ["g"]}, DESCRIBE),
        *group("ShareGroupDescribe", {"GroupIds": ["g"]}, DESCRIBE),
        *group("DescribeShareGroupOffsets", {"Groups": [{"GroupId": "g"}]}, DESCRIBE),
        *group("ShareGroupHeartbeat", member, READ),
        *group("ShareFetch", member, READ),
        *group("ShareAcknowledge", member, READ),
        *group("AlterShareGroupOffsets", {"GroupId": "g"}, READ),
        *group("DeleteShareGroupOffsets", {"GroupId": "g"}, DELETE),
        *topic("ShareGroupHeartbeat", {**member, "SubscribedTopicNames": ["t"]}, DESCRIBE),
        *topic("DescribeShareGroupOffsets", {"Groups": [{"GroupId": "g", "Topics": [{"TopicName": "t", "Partitions": [0]}]}]}, DESCRIBE),
        *topic("AlterShareGroupOffsets", {"GroupId": "g", "Topics": [{"TopicName": "t", "Partitions": [{}]}]}, READ),
        *group("DeleteGroups", {"GroupsNames": ["g"]}, DELETE, is_repeatable=False),
        Case("InitProducerId", {"TransactionalId": None}, CLUSTER_DENIED, [Acl(IDEMPOTENT_WRITE), on_topic(WRITE, "*")], 4),
        *transaction("InitProducerId", {"TransactionalId": "x"}, 0, 4),
        Case("FindCoordinator", {"KeyType": 1, "CoordinatorKeys": ["x"]}, TRANSACTIONAL_ID_DENIED,
             [on_transaction(DESCRIBE)], is_repeatable=False),
        Case("DescribeTransactions", {"TransactionalIds": ["x"]}, TRANSACTIONAL_ID_DENIED, [on_transaction(DESCRIBE)]),
        *transaction("Produce", transactional_records, 3, 11, 13),
        *topic("Produce", {**records, "TransactionalId": ""}, WRITE, 9),
        *topic("Produce", transactional_records, WRITE, 11, 13),
        *transaction("AddPartitionsToTxn", add_as_client, 0, 3),
        *topic("AddPartitionsToTxn", add_as_client, WRITE, 0, 3),
        *cluster("AddPartitionsToTxn", {"Transactions": [{**producer, "Topics": added}]}, CLUSTER_ACTION, 4, 5),
        *transaction("AddOffsetsToTxn", {**producer, "GroupId": "g"}, 0, 4),
        *group("AddOffsetsToTxn", {**producer, "GroupId": "g"}, READ, 0, 4),
        *transaction("TxnOffsetCommit", {**producer, **commit("g", "t")}, 0, 5),
        *group("TxnOffsetCommit", {**producer, **commit("g", "t")}, READ, 0, 5),
        *topic("TxnOffsetCommit", {**producer, **commit("g", "t")}, READ, 0, 5),
        *transaction("EndTxn", producer, 0, 5),
        *[Case("WriteTxnMarkers", marker, CLUSTER_DENIED, [Acl(ALTER), Acl(CLUSTER_ACTION)], version) for version in (1, 2)],
        *cluster("DescribeAcls", acls.EVERY_ACL.filter(), DESCRIBE),
        *cluster("CreateAcls", {"Creations": [Acl(ALL, principal="User:bob").creation()]}, ALTER),
        *cluster("DeleteAcls", {"Filters": [acls.EVERY_ACL._replace(permission=DENY).filter()]}, ALTER),
        *cluster("DescribeUserScramCredentials", {"Users": [{"Name": "x"}]}, DESCRIBE),
        *cluster("AlterUserScramCredentials", {"Upsertions": [sasl.upsertion("x", "y")]}, ALTER),
        *cluster("DescribeClientQuotas", {}, DESCRIBE_CONFIGS),
        *cluster("AlterClientQuotas", {"Entries": [quota]}, ALTER_CONFIGS),
        *cluster("ListConfigResources", {}, DESCRIBE_CONFIGS),
        *cluster("DescribeLogDirs", {"Topics": None}, DESCRIBE),
        *cluster("AlterReplicaLogDirs", {"Dirs": [{"Path": "/none", "Topics": [{**name, "Partitions": [0]}]}]}, ALTER),
        *cluster("ElectLeaders", {"TopicPartitions": [{"Topic": "t", "Partitions": [0]}]}, ALTER, 0, None),
        *cluster("AlterPartitionReassignments", {"Topics": [{**name, "Partitions": [{"Replicas": [1]}]}]}, ALTER),
        *cluster("ListPartitionReassignments", {}, DESCRIBE),
        *cluster("DescribeQuorum", {"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]}, DESCRIBE),
        *cluster("UpdateFeatures", {"FeatureUpdates": [{"Feature": "none", "MaxVersionLevel": 1}]}, ALTER),
        *cluster("UnregisterBroker", {"BrokerId": 9}, ALTER),
        *cluster("AddRaftVoter", {**voter, "Listeners": [{"Name": "CONTROLLER", "Host": "localhost", "Port": 1}]}, ALTER),
        *cluster("RemoveRaftVoter", voter, ALTER),
    ]


def state(admin):
    """Everything that the requests of `cases` would change."""
    topics = admin.call("Metadata", Topics=None)["Topics"]
    resources = [(2, "t"), (32, "g"), (4, "")]
    return (
        sorted((topic["Name"], len(topic["Partitions"])) for topic in topics if not topic["IsInternal"]),
        [list_offset(admin, "t", timestamp)["Offset"] for timestamp in (-2, -1)],
        [describe_config(admin, kind, name)[1] for kind, name in resources],
        admin.call("OffsetFetch", GroupId="g", Topics=None, version=7),
        admin.call("ListGroups"),
        admin.call("ListTransactions"),
        admin.call("DescribeUserScramCredentials", Users=None),
        admin.call("DescribeClientQuotas"),
    )


def test_a_request_without_its_permission_fails_and_changes_nothing(broker, wire, alice):
    everything = [Acl(ALL, kind, "*") for kind in (TOPIC, GROUP, TRANSACTIONAL_ID)] + [Acl(ALL)]
    before, wrong = state(wire), []
    for case in cases(broker.topic_id):
        granted = everything + [acl._replace(permission=DENY) for acl in case.needed]
        acls.replace(wire, granted)
        answer = alice.call(case.api, case.body, case.version)
        if codes(answer) - {0} != {case.error} or acls.describe(wire) != set(granted):
            wrong.append((case.api, case.version, answer))
    assert not wrong
    assert state(wire) == before


@pytest.mark.ottla_only("Kafka has more APIs")
def test_every_advertised_api_has_a_case(broker, wire):
    covered = {case.api for case in cases(broker.topic_id)} | OPEN_APIS | LISTING_APIS
    assert set(wire.advertised()) - set(map(schema.key_of, covered)) == set()


def test_listings_omit_what_may_not_be_described(wire, alice):
    acls.replace(wire, [on_topic(READ), on_group(READ)])
    assert [topic["Name"] for topic in alice.call("Metadata", Topics=None)["Topics"]] == ["t"]
    assert [topic["Name"] for topic in alice.call("DescribeTopicPartitions", Cursor=None)["Topics"]] == ["t"]
    assert [group["GroupId"] for group in alice.call("ListGroups")["Groups"]] == ["g"]
    assert [topic["Name"] for topic in alice.call("OffsetFetch", GroupId="g", Topics=None, version=7)["Topics"]] == ["t"]
    acls.replace(wire, [Acl(DESCRIBE)])
    assert {"g", "h"} <= {group["GroupId"] for group in alice.call("ListGroups")["Groups"]}


def test_a_hidden_topic_looks_like_a_missing_one(broker, wire, alice):
    acls.replace(wire, [])
    for api, body in [
        ("Metadata", lambda name: {"Topics": [{"Name": name}], "IncludeTopicAuthorizedOperations": True}),
        ("DescribeTopicPartitions", lambda name: {"Topics": [{"Name": name}], "Cursor": None}),
        ("DeleteTopics", lambda name: {"Topics": [{"Name": name}], "TimeoutMs": 30_000}),
    ]:
        hidden, missing = (alice.call(api, body(name)) for name in "tz")
        assert codes(hidden) - {0} == {TOPIC_DENIED}
        assert str(hidden) == str(missing).replace("'z'", "'t'")
    by_id = {"Topics": [{"Name": None, "TopicId": broker.topic_id}]}
    assert alice.call("Metadata", by_id)["Topics"][0]["Name"] is None
    assert alice.call("DeleteTopics", {**by_id, "TimeoutMs": 30_000})["Responses"][0]["Name"] is None
    acls.replace(wire, [on_topic(DESCRIBE, "*")])
    assert alice.call("DeleteTopics", {**by_id, "TimeoutMs": 30_000})["Responses"][0]["Name"] == "t"
    assert codes(alice.call("DeleteTopics", Topics=[{"Name": "z"}], TimeoutMs=30_000)) == {3}


def test_the_allowed_part_of_a_request_succeeds(wire, alice):
    acls.replace(wire, [on_topic(ALL), on_group(READ), Acl(CREATE, TOPIC, "mine", PREFIXED)])
    data = [{"Name": name, "PartitionData": [{"Index": 0, "Records": batch([b"y"])}]} for name in "ut"]
    new = [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1} for name in ("mine-1", "theirs")]

    def by_name(entries):
        return {entry.get("Name") or entry["Topic"]: max(codes(entry)) for entry in entries}

    expected = {"t": 0, "u": TOPIC_DENIED}
    assert by_name(alice.call("Produce", {"Acks": 1, "TimeoutMs": 30_000, "TopicData": data}, 9)["Responses"]) == expected
    assert by_name(alice.call("Fetch", fetch_request({"Topic": "u"}, {"Topic": "t"}), 12)["Responses"]) == expected
    assert by_name(alice.call("OffsetCommit", commit("g", "u", "t"), 8)["Topics"]) == expected
    created = alice.call("CreateTopics", Topics=new, timeoutMs=30_000)["Topics"]
    assert by_name(created) == {"mine-1": 0, "theirs": TOPIC_DENIED}
    mine = next(topic for topic in created if topic["Name"] == "mine-1")
    assert (mine["TopicConfigErrorCode"], mine["Configs"] or [], mine["NumPartitions"]) == (TOPIC_DENIED, [], -1)


def test_transactions_show_and_accept_only_what_is_allowed(broker, wire, alice):
    acls.replace(wire, [on_transaction(WRITE, "mine"), on_topic(WRITE)])
    with Client(broker.bootstrap) as admin:
        admin.producer("theirs")
        mine = admin.producer("mine")
        assert codes(alice.call("AddPartitionsToTxn", mine.add_request(("t", 0), ("u", 0)), 3)) == {TOPIC_DENIED, NOT_ATTEMPTED}
        assert mine.describe()["TransactionState"] == "Empty"
        assert set(mine.add(("t", 0), ("u", 0)).values()) == {"NONE"}
        assert [row["TransactionalId"] for row in alice.call("ListTransactions")["TransactionStates"]] == ["mine"]
        described = alice.call("DescribeTransactions", TransactionalIds=["mine"])["TransactionStates"][0]
        assert [topic["Topic"] for topic in described["Topics"]] == ["t"]
        mine.finish(ABORT)


def test_a_fetch_session_loses_a_revoked_topic(wire, alice):
    acls.replace(wire, [on_topic(READ)])
    first = alice.call("Fetch", fetch_request({"Topic": "t"}, SessionEpoch=0), 12)
    assert codes(first) == {0} and first["SessionId"]
    acls.replace(wire, [])
    partition = alice.call("Fetch", fetch_request(SessionId=first["SessionId"], SessionEpoch=1), 12)["Responses"][0]["Partitions"][0]
    assert partition["ErrorCode"] == TOPIC_DENIED and not partition["Records"]


@pytest.mark.ottla_only("Kafka checks a fetch only when it arrives")
def test_a_waiting_fetch_gets_no_records_after_its_permission_is_revoked(wire, alice):
    acls.replace(wire, [on_topic(READ), on_topic(CREATE, "marker"), on_topic(DESCRIBE, "marker")])
    end = list_offset(wire, "t", -1)["Offset"]
    waiting = alice.send("Fetch", fetch_request({"Topic": "t"}, offset=end, MaxWaitMs=600_000), 12)
    # Requests start in order, so the fetch is waiting once the next request has had its effect.
    alice.send("Metadata", Topics=[{"Name": "marker"}])
    eventually(lambda: topic_id(wire, "marker"))
    acls.replace(wire, [])
    assert produce(wire, "t", batch([b"secret"]))["ErrorCode"] == 0
    partition = alice.receive(waiting)["Responses"][0]["Partitions"][0]
    assert partition["ErrorCode"] == TOPIC_DENIED and not partition["Records"]


def test_a_regular_expression_matches_only_visible_topics(broker, wire, alice):
    acls.replace(wire, [on_topic(READ), on_group(READ, "regex"), on_group(DESCRIBE, "regex")._replace(principal="User:bob")])
    member = alice.call("ConsumerGroupHeartbeat", heartbeat("regex", SubscribedTopicRegex="t|u"))

    def assigned():
        nonlocal member
        if not (member["Assignment"] or {}).get("TopicPartitions"):
            member = alice.call("ConsumerGroupHeartbeat", GroupId="regex", MemberId="member", MemberEpoch=member["MemberEpoch"])
        return (member["Assignment"] or {}).get("TopicPartitions")

    assert [topic["TopicId"] for topic in eventually(assigned, 60)] == [broker.topic_id]
    assert codes(alice.call("ConsumerGroupDescribe", GroupIds=["regex"])) == {0}
    with acls.connect(broker, "bob") as bob:
        described = bob.call("ConsumerGroupDescribe", GroupIds=["regex"])["Groups"][0]
    assert (described["ErrorCode"], described["Members"]) == (TOPIC_DENIED, [])


def test_authorized_operations_are_computed(wire, alice):
    def bits(*operations):
        return sum(1 << operation for operation in operations)

    def of_cluster():
        return alice.call("DescribeCluster", IncludeClusterAuthorizedOperations=True)["ClusterAuthorizedOperations"]

    acls.replace(wire, [on_topic(WRITE), on_topic(ALTER_CONFIGS), on_group(READ), Acl(CREATE)])
    topic = alice.call("Metadata", Topics=[{"Name": "t"}], IncludeTopicAuthorizedOperations=True)["Topics"][0]
    assert topic["TopicAuthorizedOperations"] == bits(WRITE, DESCRIBE, ALTER_CONFIGS, DESCRIBE_CONFIGS)
    group = alice.call("DescribeGroups", Groups=["g"], IncludeAuthorizedOperations=True)["Groups"][0]
    assert group["AuthorizedOperations"] == bits(READ, DESCRIBE)
    assert of_cluster() == 0
    acls.replace(wire, [Acl(CREATE), Acl(ALTER)])
    assert of_cluster() == bits(CREATE, ALTER, DESCRIBE)


def test_secrets_are_not_described_even_to_a_super_user(wire):
    assert alter_config(wire, 4, "1", {"log.cleaner.backoff.ms": 1000})["ErrorCode"] == 0
    assert acls.PASSWORD not in str(describe_config(wire, 4, "1"))


def test_each_needed_permission_suffices(broker, wire, alice):
    """Runs last, because its requests take effect."""
    wrong = []
    for case in (case for case in cases(broker.topic_id) if case.is_repeatable):
        # The requests about offsets and transactions need permissions on several resources.
        resources = {TOPIC_DENIED: on_topic(ALL), GROUP_DENIED: on_group(ALL), TRANSACTIONAL_ID_DENIED: on_transaction(ALL)}
        other = [acl for error, acl in resources.items() if case.error in resources and error != case.error]
        for acl in case.needed:
            acls.replace(wire, [acl, *other])
            if codes(answer := alice.call(case.api, case.body, case.version)) & DENIALS:
                wrong.append((case.api, case.version, acl, answer))
    assert not wrong
