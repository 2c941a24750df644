"""A share consumer that sends each request when a test asks for it."""

import copy
import json
import uuid

from . import batches
from .transactions import Client
from .waiting import eventually
from .wire import alter_config, produce, topic_id

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
GROUP_CONFIG = 32
SETTINGS = {
    "group.share.min.record.lock.duration.ms": 1000,
    "group.share.assignment.interval.ms": 0,
    "share.coordinator.state.topic.num.partitions": 3,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 1,
}


def configure(wire, group, settings=None):
    settings = {"share.auto.offset.reset": "earliest", **(settings or {})}
    answer = alter_config(wire, GROUP_CONFIG, group, {key: str(value) for key, value in settings.items()})
    assert answer["ErrorCode"] == 0, answer


def only_partition(answer):
    assert answer["ErrorCode"] == 0, answer
    return answer["Responses"][0]["Partitions"][0]


def deliveries(answer):
    """The delivery count of each acquired offset."""
    entry = only_partition(answer)
    assert entry["ErrorCode"] == 0, entry
    sent = {record[0] for batch in batches.parse(entry["Records"]) for record in batch.records()}
    ranges = entry["AcquiredRecords"]
    counts = {at: row["DeliveryCount"] for row in ranges for at in range(row["FirstOffset"], row["LastOffset"] + 1)}
    assert counts.keys() <= sent
    return counts


class Member:
    """Joins a group and consumes partition 0. `wire` replaces the connection to the leader."""

    def __init__(self, bootstrap, group, topic, wire=None):
        self.client, self.topic = Client(bootstrap), topic
        self.ids = {"GroupId": group, "MemberId": uuid.uuid4().hex}
        eventually(self.join, 60)
        self.wire, self.epoch = wire or self.client.leader(topic), 0
        self.partition = 0
        self.topic_id = topic_id(self.client.leader(topic), topic)

    def at_leader_of(self, partition):
        """The same member, with a session for another partition."""
        other = copy.copy(self)
        other.wire, other.epoch, other.partition = self.client.leader(self.topic, partition), 0, partition
        return other

    def ask(self, api, **fields):
        return self.client.coordinator(self.ids["GroupId"], 0).call(api, **fields)

    def join(self):
        answer = self.ask("ShareGroupHeartbeat", **self.ids, MemberEpoch=0, SubscribedTopicNames=[self.topic])
        assert answer["ErrorCode"] == 0, answer
        return [index for row in answer["Assignment"]["TopicPartitions"] for index in row["Partitions"]]

    def send(self, api, acks=(), partition=None, **fields):
        rows = [{"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": kinds} for first, last, *kinds in acks]
        entry = {"PartitionIndex": self.partition if partition is None else partition, "AcknowledgementBatches": rows}
        topics = [{"TopicId": self.topic_id, "Partitions": [entry]}]
        body = {**self.ids, "ShareSessionEpoch": self.epoch, "Topics": topics}
        self.epoch += "ShareSessionEpoch" not in fields
        return self.wire.send(api, body | fields, 2)

    def call(self, api, acks=(), **fields):
        return self.wire.receive(self.send(api, acks, **fields))

    def begin_fetch(self, records=500, wait_ms=10_000, **fields):
        limits = {"MaxRecords": records, "BatchSize": records, "MaxWaitMs": wait_ms, "ShareAcquireMode": 1}
        return self.send("ShareFetch", **limits | fields)

    def fetch(self, records=500, wait_ms=10_000, **fields):
        return deliveries(self.wire.receive(self.begin_fetch(records, wait_ms, **fields)))

    def ack(self, *acks):
        """Each acknowledgement is the first offset, the last offset and the types. Returns the error code."""
        is_renewal = any(RENEW in ack[2:] for ack in acks)
        return only_partition(self.call("ShareAcknowledge", acks, IsRenewAck=is_renewal))["ErrorCode"]

    def close(self):
        assert self.call("ShareAcknowledge", ShareSessionEpoch=-1)["ErrorCode"] == 0
        assert self.ask("ShareGroupHeartbeat", **self.ids, MemberEpoch=-1)["ErrorCode"] == 0

    def progress(self):
        """The start offset and the lag."""
        group = {"GroupId": self.ids["GroupId"], "Topics": [{"TopicName": self.topic, "Partitions": [0]}]}
        entry = self.ask("DescribeShareGroupOffsets", Groups=[group])["Groups"][0]["Topics"][0]["Partitions"][0]
        assert entry["ErrorCode"] == 0, entry
        return entry["StartOffset"], entry["Lag"]

    def start(self):
        """Fetches until the group's start offset is resolved."""
        eventually(lambda: self.fetch(wait_ms=50) == {} and self.progress()[0] >= 0)
        return self


class Queue:
    """A declared queue with one topic of the same name."""

    def __init__(self, shell, bootstrap, name):
        self.shell, self.bootstrap, self.name = shell, bootstrap, name

    def create(self, options=""):
        self.shell(f"ottla queue create {self.name} {options}")
        return self

    def write(self, records, partition=0, **options):
        with Client(self.bootstrap) as client:
            answer = produce(
                client.leader(self.name, partition), self.name, batches.batch(records, **options), partition=partition
            )
        assert answer["ErrorCode"] == 0, answer
        return self

    def member(self, wire=None):
        return Member(self.bootstrap, self.name, self.name, wire)

    def counts(self, *names):
        described = json.loads(self.shell(f"ottla queue describe {self.name} -o json"))
        return [described[name] for name in names]

    def wait_for(self, **expected):
        def has_counts():
            assert dict(zip(expected, self.counts(*expected), strict=True)) == expected
            return True

        eventually(has_counts, 30)

    def letters(self, *names):
        """The values of these headers in each dead letter."""
        with Client(self.bootstrap) as client:
            count = sum(len(batch.records()) for batch in client.batches(f"dlq.{self.name}"))
        lines = self.shell(f"ottla consume dlq.{self.name} --from earliest -n {count} -f json").splitlines()
        headers = [{row["name"]: row["value"] for row in json.loads(line)["headers"]} for line in lines]
        return [tuple(found.get(f"__dlq.errors.{name}") for name in names) for found in headers]
