"""Describes everything that a cluster stores, as clients see it, in a form that JSON preserves.

The description leaves out what a restart may change, such as leaders. Archives contain such descriptions, so a
field can be added here only if the comparison tolerates its absence.
"""

import hashlib
import json
from typing import Any

from builds import BROKER, GROUP, METADATA_VERSION, TOPIC, finalized_levels, succeed

from harness import acls, batches, quotas, schema
from harness.mirror import CLUSTER_ADMIN
from harness.transactions import GROUP_KEY, READ_COMMITTED, Client
from harness.waiting import eventually
from harness.wire import Wire, call_private, describe_config, list_offset

from .archive import MIRROR_LEVEL, TIER_LEVEL, StoredCluster

# DescribeConfigs reports these sources for the settings of a topic, a broker, all brokers and a group.
DYNAMIC_SOURCES = {1, 2, 3, 8}
EARLIEST, MAX_TIMESTAMP = -2, -3
MAX_GENERATION = 20
HAS_DELETE_HORIZON = 0x40


def pick(row: dict[str, Any], *keys: str) -> dict[str, Any]:
    return {key: row[key] for key in keys}


def _serves(wire: Wire, api: str) -> bool:
    return schema.key_of(api) in wire.advertised()


def _settings(wire: Wire, kind: int, name: str) -> dict[str, str]:
    answer, entries = describe_config(wire, kind, name)
    succeed([answer])
    return {key: entry["Value"] for key, entry in entries.items() if entry["ConfigSource"] in DYNAMIC_SOURCES}


def _topic(wire: Wire, topic: dict[str, Any]) -> dict[str, Any]:
    replicas = {row["PartitionIndex"]: row["ReplicaNodes"] for row in topic["Partitions"]}
    # The controller maintains the settings of internal topics.
    settings = {} if topic["IsInternal"] else _settings(wire, TOPIC, topic["Name"])
    return {"id": topic["TopicId"], "replicas": replicas, "settings": settings}


def stored_batches(client: Client, topic: str, index: int) -> list[batches.Batch]:
    offset = client.request(lambda: list_offset(client.leader(topic, index), topic, EARLIEST, index))["Offset"]
    end, found = client.end_offset(topic, index), []
    while offset < end:
        # A fetch has no records until they have been loaded from the disk or the bucket.
        found += batches.parse(eventually(lambda at=offset: client.fetch(topic, at, index)["Records"], 60))
        assert found[-1].last_offset >= offset, f"{topic}/{index} has no batch at {offset}"
        offset = found[-1].last_offset + 1
    return found


def _partition(client: Client, topic: str, index: int) -> dict[str, Any]:
    stored, wire = stored_batches(client, topic, index), client.leader(topic, index)

    def end_of(epoch: int) -> Any:
        asked = [{"Topic": topic, "Partitions": [{"Partition": index, "LeaderEpoch": epoch}]}]
        return succeed(wire.call("OffsetForLeaderEpoch", Topics=asked)["Topics"][0]["Partitions"])[0]["EndOffset"]

    def offset_at(time: int) -> Any:
        return succeed([client.request(lambda: list_offset(wire, topic, time, index))])[0]["Offset"]

    times = [EARLIEST, MAX_TIMESTAMP, *(batch.max_timestamp for batch in stored)]
    answer = wire.call("DescribeProducers", Topics=[{"Name": topic, "PartitionIndexes": [index]}])
    producers = succeed(answer["Topics"][0]["Partitions"])[0]["ActiveProducers"]
    fields = ("ProducerEpoch", "LastSequence", "CurrentTxnStartOffset")
    # Each replica's cleaner writes its own delete horizon into the batches that have tombstones.
    digests = {batch.base_offset: hashlib.sha256(batch.data).hexdigest()[:16] for batch in stored}
    digests |= {batch.base_offset: "cleaned" for batch in stored if batch.attributes & HAS_DELETE_HORIZON}
    return {
        "end": client.end_offset(topic, index),
        "last_stable_offset": client.end_offset(topic, index, READ_COMMITTED),
        "batches": digests,
        "offsets_by_time": {at: offset_at(at) for at in times},
        "epoch_ends": {epoch: end_of(epoch) for epoch in {batch.leader_epoch for batch in stored}},
        "producers": {row["ProducerId"]: pick(row, *fields) for row in producers},
    }


def _classic_group(wire: Wire, name: str) -> dict[str, Any]:
    group = succeed(wire.call("DescribeGroups", Groups=[name])["Groups"])[0]

    def generation(member: str) -> int:
        """No API reports the generation, but a heartbeat succeeds only with the right one."""
        beats = (wire.call("Heartbeat", GroupId=name, MemberId=member, GenerationId=n) for n in range(MAX_GENERATION))
        return [beat["ErrorCode"] for beat in beats].index(0)

    fields = ("GroupInstanceId", "ClientId", "ClientHost", "MemberMetadata", "MemberAssignment")
    members = {
        row["MemberId"]: pick(row, *fields) | {"generation": generation(row["MemberId"])} for row in group["Members"]
    }
    return pick(group, "GroupState", "ProtocolType", "ProtocolData") | {"members": members}


def _consumer_group(wire: Wire, name: str) -> dict[str, Any]:
    group = succeed(wire.call("ConsumerGroupDescribe", GroupIds=[name])["Groups"])[0]

    def member(row: dict[str, Any]) -> dict[str, Any]:
        fields = ("InstanceId", "RackId", "MemberEpoch", "ClientId", "SubscribedTopicNames", "SubscribedTopicRegex")
        return pick(row, *fields) | {
            key: {topic["TopicName"]: sorted(topic["Partitions"]) for topic in row[key]["TopicPartitions"]}
            for key in ("Assignment", "TargetAssignment")
        }

    members = {row["MemberId"]: member(row) for row in group["Members"]}
    return pick(group, "GroupState", "GroupEpoch", "AssignmentEpoch", "AssignorName") | {"members": members}


def _share_group(wire: Wire, name: str) -> dict[str, Any]:
    group = succeed(wire.call("ShareGroupDescribe", GroupIds=[name])["Groups"])[0]
    members = {row["MemberId"]: pick(row, "MemberEpoch", "SubscribedTopicNames") for row in group["Members"]}

    def progress() -> dict[str, Any]:
        answer = wire.call("DescribeShareGroupOffsets", Groups=[{"GroupId": name, "Topics": None}])
        topics = succeed(answer["Groups"])[0]["Topics"]
        rows = ((topic["TopicName"], row) for topic in topics for row in succeed(topic["Partitions"]))
        return {f"{topic}/{row['PartitionIndex']}": pick(row, "StartOffset", "Lag") for topic, row in rows}

    # The share coordinator may still be loading.
    return pick(group, "GroupState", "GroupEpoch") | {"members": members, "progress": eventually(progress, 60)}


def _group(client: Client, name: str, kind: str) -> dict[str, Any]:
    def offsets(is_stable: bool) -> dict[str, Any]:
        body = {"GroupId": name, "Topics": None, "RequireStable": is_stable}
        answer = client.request(lambda: client.coordinator(name, GROUP_KEY).call("OffsetFetch", body, 7))
        fields = ("CommittedOffset", "CommittedLeaderEpoch", "Metadata", "ErrorCode")
        rows = ((topic["Name"], row) for topic in succeed([answer])[0]["Topics"] for row in topic["Partitions"])
        return {f"{topic}/{row['PartitionIndex']}": pick(row, *fields) for topic, row in rows}

    found: dict[str, Any] = {"type": kind, "offsets": {}}
    if kind != "share":
        found |= {"offsets": offsets(False), "stable_offsets": offsets(True)}
    wire = client.coordinator(name, GROUP_KEY)
    describe = {"classic": _classic_group, "consumer": _consumer_group, "share": _share_group}[kind]
    return found | describe(wire, name) | {"settings": _settings(wire, GROUP, name)}


def _transaction(client: Client, name: str) -> dict[str, Any]:
    row = succeed([client.describe(name)])[0]
    fields = ("TransactionState", "TransactionTimeoutMs", "TransactionStartTimeMs", "ProducerId", "ProducerEpoch")
    return pick(row, *fields) | {"topics": {topic["Topic"]: sorted(topic["Partitions"]) for topic in row["Topics"]}}


def _security(wire: Wire) -> dict[str, Any]:
    if not _serves(wire, "DescribeAcls"):
        return {"acls": [], "users": {}, "quotas": {}}
    users = succeed(wire.call("DescribeUserScramCredentials", Users=None)["Results"])
    return {
        "acls": sorted(acls.describe(wire)),
        "users": {row["User"]: {c["Mechanism"]: c["Iterations"] for c in row["CredentialInfos"]} for row in users},
        "quotas": {json.dumps(sorted(entity)): limits for entity, limits in quotas.describe(wire).items()},
    }


def administer(cluster: StoredCluster, request: Any) -> Any:
    """Repeats a request of the ClusterAdmin API until it succeeds, since the controller may be changing."""

    def attempt() -> Any:
        with cluster.anyone() as wire:
            answer = call_private(wire, CLUSTER_ADMIN, request)
        assert "failed" not in answer, answer
        return answer

    return eventually(attempt, 60)


def move_plans(cluster: StoredCluster) -> dict[str, Any]:
    fields = ("id", "reason", "state", "limits", "total", "pending", "moving", "done", "skipped")
    plans = administer(cluster, {"describe_move_plans": {}})["move_plans"]["plans"]
    return {plan["name"]: pick(plan, *fields) for plan in plans}


def _mirrors(cluster: StoredCluster) -> dict[str, Any]:
    def topic(row: dict[str, Any]) -> dict[str, Any]:
        partitions = [pick(partition, "state", "failure", "stop_offset", "aborted") for partition in row["partitions"]]
        return pick(row, "has_failed_over") | {"partitions": partitions}

    def mirror(row: dict[str, Any]) -> dict[str, Any]:
        topics = {item["name"]: topic(item) for item in row["topics"]}
        return pick(row, "source_cluster_id", "config", "started", "is_paused") | {"topics": topics}

    return {row["name"]: mirror(row) for row in administer(cluster, {"mirror": {"describe": {}}})["mirror"]["mirrors"]}


def _handovers(cluster: StoredCluster) -> dict[str, Any]:
    mirrors = administer(cluster, {"mirror": {"describe": {}}})["mirror"]["mirrors"]
    rows = ((mirror["name"], row) for mirror in mirrors for row in mirror.get("handovers", []))
    return {f"{name}/{row['id']}": pick(row, "intent", "step", "topics", "groups", "queues") for name, row in rows}


def _origins(cluster: StoredCluster) -> dict[str, Any]:
    def origin(row: dict[str, Any]) -> dict[str, Any]:
        stops = [pick(stop, "offset", "source_epoch") for stop in row["stops"] or []]
        return pick(row, "source_cluster_id", "source_topic_id", "generation", "stopped_ms") | {"stops": stops}

    rows = administer(cluster, {"mirror": {"describe_origins": {}}})["mirror"]["origins"]
    return {row["name"]: origin(row) for row in rows}


def _listed(client: Client, wire: Wire, api: str, field: str) -> Any:
    """Waits until the broker's coordinators have loaded their partitions, and lists their content."""
    return succeed([client.request(lambda: wire.call(api, {}))])[0][field] if _serves(wire, api) else []


def describe(cluster: StoredCluster) -> Any:
    """Returns the state by section, and within a section by name."""
    state: dict[str, Any] = {"brokers": {}, "groups": {}, "transactions": {}, "partitions": {}}
    with Client(cluster.bootstrap) as client, cluster.anyone() as wire:
        metadata = wire.call("Metadata", Topics=None)
        state["cluster"] = {"id": metadata["ClusterId"], "levels": finalized_levels(wire)}
        state["topics"] = {topic["Name"]: _topic(wire, topic) for topic in succeed(metadata["Topics"])}
        state["security"] = _security(wire)
        if state["cluster"]["levels"][METADATA_VERSION] >= MIRROR_LEVEL:
            state |= {"move_plans": move_plans(cluster), "mirrors": _mirrors(cluster), "origins": _origins(cluster)}
        if state["cluster"]["levels"][METADATA_VERSION] >= TIER_LEVEL:
            state["handovers"] = _handovers(cluster)
        for node_id, broker in cluster.brokers.items():
            with broker.wire() as own:
                state["brokers"][node_id] = _settings(own, BROKER, str(node_id))
                for row in _listed(client, own, "ListGroups", "Groups"):
                    state["groups"][row["GroupId"]] = _group(client, row["GroupId"], row["GroupType"].lower())
                for row in _listed(client, own, "ListTransactions", "TransactionStates"):
                    state["transactions"][row["TransactionalId"]] = _transaction(client, row["TransactionalId"])
        for name, topic in state["topics"].items():
            for index in [] if name.startswith("__") else topic["replicas"]:
                state["partitions"][f"{name}/{index}"] = _partition(client, name, index)
    return json.loads(json.dumps(state, default=lambda item: item.hex() if isinstance(item, bytes) else str(item)))


def assert_same(found: Any, expected: Any, path: str = "state") -> None:
    """Compares two descriptions, and names the first place where they differ."""
    if isinstance(found, dict) and isinstance(expected, dict):
        assert sorted(found) == sorted(expected), path
        for key in expected:
            assert_same(found[key], expected[key], f"{path}.{key}")
    else:
        assert found == expected, path
