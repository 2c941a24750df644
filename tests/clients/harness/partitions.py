"""Writes, reads and administers a partition of any `Source`, and retries while its leader or coordinator changes."""

from . import batches
from .mirror import read_batches
from .transactions import GROUP_KEY, READ_COMMITTED, Client, Protocol, code
from .waiting import eventually
from .wire import alter_config, describe_config, produce

TOPIC = 2
PREFERRED, UNCLEAN = 0, 1
# The transactional requests that Kafka 2.8 understands.
OLD_PROTOCOL = Protocol(produce=9, offset_commit=3, end=3, add_offsets=3, init=4)


def send(cluster, topic, batch, partition=0, retry=True):
    with Client(cluster.bootstrap) as client:
        return client.request(lambda: produce(client.leader(topic, partition), topic, batch, partition), retry)


def write(cluster, topic, records, partition=0, **options):
    """Writes a batch for each text, or pair of key and value. Each letter of a string is thus a record."""
    for record in records:
        batch = batches.batch([record.encode() if isinstance(record, str) else record], **options)
        assert code(send(cluster, topic, batch, partition)) == "NONE"


def records(cluster, topic, partition=0):
    """Maps the offset of each record, aborted or not, to its key and value."""
    data = (batch for batch in read_batches(cluster, topic, partition) if not batch.attributes & batches.CONTROL)
    return {offset: (key, value) for batch in data for offset, _, key, value in batch.records()}


def text(cluster, topic, partition=0):
    """The values of all records, joined."""
    return b"".join(value for _, value in records(cluster, topic, partition).values()).decode()


def stable_offset(cluster, topic):
    with Client(cluster.bootstrap) as client:
        return client.end_offset(topic, isolation_level=READ_COMMITTED)


def on_coordinator(cluster, group, call, retry=True):
    with Client(cluster.bootstrap) as client:
        return client.request(lambda: call(client.coordinator(group, GROUP_KEY)), retry)


def commit(cluster, group, topic, offset, leader_epoch=-1, **member):
    row = {"PartitionIndex": 0, "CommittedOffset": offset, "CommittedLeaderEpoch": leader_epoch}
    body = {"GroupId": group, "Topics": [{"Name": topic, "Partitions": [row]}], **member}
    answer = on_coordinator(cluster, group, lambda it: it.call("OffsetCommit", body, 8)["Topics"][0]["Partitions"][0])
    assert code(answer) == "NONE"


def committed(cluster, group, topic):
    with Client(cluster.bootstrap) as client:
        return client.committed(group, topic)


def wait_committed(cluster, group, topic, offset):
    def check():
        assert committed(cluster, group, topic) == offset
        return True

    eventually(check, 60)


def delete_records(cluster, topic, offset):
    """Returns the name of the error."""
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": offset}]}]
    with cluster.to_leaders(topic)(0) as wire:
        return code(wire.call("DeleteRecords", Topics=topics, TimeoutMs=30_000)["Topics"][0]["Partitions"][0])


def delete_topic(cluster, topic):
    with cluster.anyone() as wire:
        assert (
            code(wire.call("DeleteTopics", {"TopicNames": [topic], "TimeoutMs": 30_000}, 5)["Responses"][0]) == "NONE"
        )


def grow(cluster, topic, count):
    """Returns the name of the error."""
    topics = [{"Name": topic, "Count": count, "Assignments": None}]
    with cluster.anyone() as wire:
        return code(wire.call("CreatePartitions", Topics=topics, TimeoutMs=30_000)["Results"][0])


def configure(cluster, topic, settings):
    """Returns the name of the error."""
    with cluster.anyone() as wire:
        return code(alter_config(wire, TOPIC, topic, settings))


def settings_of(cluster, topic):
    with cluster.anyone() as wire:
        return {key: entry["Value"] for key, entry in describe_config(wire, TOPIC, topic)[1].items()}


def topic_names(cluster):
    with cluster.anyone() as wire:
        return {row["Name"] for row in wire.call("Metadata", Topics=None)["Topics"] if not row["IsInternal"]}


def elect(cluster, topic, leader, kind=PREFERRED):
    """Makes a replica the leader of partition 0."""

    def is_elected():
        replicas = sorted(cluster.partitions(topic)[0]["ReplicaNodes"], key=lambda number: number != leader)
        with cluster.anyone() as wire:
            if kind == PREFERRED:
                topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Replicas": replicas}]}]
                wire.call("AlterPartitionReassignments", Topics=topics)
            wire.call("ElectLeaders", ElectionType=kind, TopicPartitions=[{"Topic": topic, "Partitions": [0]}])
        return all(cluster.partitions(topic, number)[0]["LeaderId"] == leader for number in cluster.running())

    eventually(is_elected, 60, pause=0.02)


def elect_next(cluster, topic):
    """Moves the leadership of a partition that has a replica on every broker."""
    elect(cluster, topic, cluster.leader(topic) % len(cluster.brokers) + 1)
