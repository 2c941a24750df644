"""A transactional producer and a `read_committed` consumer on the raw protocol, for one broker or a cluster."""

import copy
import struct
from typing import NamedTuple

from . import batches
from .waiting import eventually
from .wire import Wire, error_name, fetch, list_offset, topic_id

STATE_TOPIC = "__transaction_state"
COMMIT, ABORT = True, False
COMPLETE = {COMMIT: "CompleteCommit", ABORT: "CompleteAbort"}
READ_UNCOMMITTED, READ_COMMITTED = 0, 1
GROUP_KEY, TRANSACTION_KEY = 0, 1
DEADLINE_SECONDS = 60
# The errors after which every client repeats its request.
RETRIABLE = {
    "COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE", "NOT_COORDINATOR", "CONCURRENT_TRANSACTIONS",
    "NOT_LEADER_OR_FOLLOWER", "NOT_ENOUGH_REPLICAS", "NOT_ENOUGH_REPLICAS_AFTER_APPEND", "REQUEST_TIMED_OUT",
    "KAFKA_STORAGE_ERROR", "OFFSET_NOT_AVAILABLE",
}


class Protocol(NamedTuple):
    """The request versions of a client, from which the broker infers the transaction protocol."""

    produce: int
    offset_commit: int
    end: int
    add_partitions: int = 3
    add_offsets: int = 4
    init: int = 5

    @property
    def is_tv2(self):
        """Whether partitions are added implicitly and each transaction has its own epoch (KIP-890)."""
        return self.end >= 5


TV1, TV2 = Protocol(11, 4, 4), Protocol(12, 5, 5)


def code(answer):
    return error_name(answer["ErrorCode"])


def partition_codes(topics):
    """Maps (topic, partition) to the error name, for the topics of an AddPartitionsToTxn response."""
    return {
        (topic["Name"], row["PartitionIndex"]): error_name(row["PartitionErrorCode"])
        for topic in topics
        for row in topic["ResultsByPartition"]
    }


def marker_of(batch):
    """COMMIT or ABORT for a control batch, and None for a batch of data."""
    if not batch.attributes & batches.CONTROL:
        return None
    return struct.unpack(">hh", batch.records()[0][2])[1] == 1


class Client:
    """Routes requests to leaders and coordinators, and repeats them after retriable errors."""

    def __init__(self, bootstrap, profile=None):
        self.addresses, self.profile = bootstrap.split(","), profile
        self.wires = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.disconnect()

    def disconnect(self):
        while self.wires:
            self.wires.popitem()[1].close()

    def _wire(self, address):
        if address not in self.wires:
            self.wires[address] = Wire(address, timeout=DEADLINE_SECONDS, profile=self.profile)
        return self.wires[address]

    def coordinator(self, key, key_type=TRANSACTION_KEY):
        found = self._wire(self.addresses[0]).call("FindCoordinator", {"Key": key, "KeyType": key_type}, 3)
        assert code(found) == "NONE", found
        return self._wire(f"{found['Host']}:{found['Port']}")

    def leader(self, topic, partition=0):
        answer = self._wire(self.addresses[0]).call("Metadata", Topics=[{"Name": topic}], AllowAutoTopicCreation=False)
        leaders = {row["PartitionIndex"]: row["LeaderId"] for row in answer["Topics"][0]["Partitions"]}
        addresses = {row["NodeId"]: f"{row['Host']}:{row['Port']}" for row in answer["Brokers"]}
        return self._wire(addresses[leaders[partition]])

    def request(self, send, retry=True):
        """Calls `send` until a broker responds and, with `retry`, until the error is not retriable."""

        def attempt():
            try:
                answer = send()
            except OSError:
                self.disconnect()
                self.addresses.append(self.addresses.pop(0))
                raise
            assert not (retry and code(answer) in RETRIABLE), code(answer)
            return answer

        return eventually(attempt, DEADLINE_SECONDS, pause=0.01)

    def producer(self, transactional_id, protocol=TV2, timeout_ms=600_000):
        """An initialized producer, which has fenced its predecessor."""
        producer = Producer(self, transactional_id, protocol, timeout_ms)
        assert producer.init() == "NONE"
        return producer

    def end_offset(self, topic, partition=0, isolation_level=READ_UNCOMMITTED):
        """The high watermark, or the last stable offset for READ_COMMITTED."""
        answer = self.request(lambda: list_offset(self.leader(topic, partition), topic, -1, partition, None, isolation_level))
        assert code(answer) == "NONE"
        return answer["Offset"]

    def fetch(self, topic, offset=0, partition=0, **options):
        answer = self.request(lambda: fetch(self.leader(topic, partition), topic, offset, partition, max_wait_ms=0, **options))
        assert code(answer) == "NONE"
        return answer

    def batches(self, topic, partition=0, isolation_level=READ_UNCOMMITTED):
        """Yields the batches of a partition, and drops aborted ones by the list in each response as consumers do."""
        offset, end = 0, self.end_offset(topic, partition, isolation_level)
        while offset < end:
            answer = self.fetch(topic, offset, partition, isolation_level=isolation_level)
            aborted = [(row["ProducerId"], row["FirstOffset"]) for row in answer["AbortedTransactions"] or []]
            for batch in batches.parse(answer["Records"] or b""):
                begun = [row for row in aborted if row[0] == batch.producer_id and row[1] <= batch.last_offset]
                if marker_of(batch) is ABORT:
                    aborted = [row for row in aborted if row not in begun]
                if not begun:
                    yield batch
                offset = batch.last_offset + 1

    def records(self, topic, partition=0, isolation_level=READ_COMMITTED):
        """The key and value of each record that a consumer sees."""
        data = (batch for batch in self.batches(topic, partition, isolation_level) if marker_of(batch) is None)
        return [(key, value) for batch in data for _, _, key, value in batch.records()]

    def read(self, topic, partition=0, isolation_level=READ_COMMITTED):
        """The values that a consumer sees, as text."""
        return [value.decode() for _, value in self.records(topic, partition, isolation_level)]

    def markers(self, topic, partition=0):
        """The result and the producer epoch of each marker."""
        return [(marker_of(batch), batch.producer_epoch) for batch in self.batches(topic, partition) if marker_of(batch) is not None]

    def is_stable(self, topic, partition=0):
        """Whether the partition has no open transaction."""
        return self.end_offset(topic, partition, READ_COMMITTED) == self.end_offset(topic, partition)

    def committed(self, group, topic, partition=0, require_stable=True):
        """The group's offset, or the name of the error."""
        body = {"GroupId": group, "Topics": [{"Name": topic, "PartitionIndexes": [partition]}], "RequireStable": require_stable}

        def send():
            answer = self.coordinator(group, GROUP_KEY).call("OffsetFetch", body, 7)
            return answer if answer["ErrorCode"] else answer["Topics"][0]["Partitions"][0]

        answer = self.request(send)
        return code(answer) if answer["ErrorCode"] else answer["CommittedOffset"]

    def describe(self, transactional_id):
        body = {"TransactionalIds": [transactional_id]}
        return self.request(lambda: self.coordinator(transactional_id).call("DescribeTransactions", body)["TransactionStates"][0])


class Producer:
    """The methods for single requests return the name of the error; `write`, `send_offset` and `finish` must succeed."""

    def __init__(self, client, transactional_id, protocol=TV2, timeout_ms=600_000):
        self.client, self.transactional_id, self.protocol, self.timeout_ms = client, transactional_id, protocol, timeout_ms
        self.id, self.epoch, self.sequences = -1, -1, {}

    def copy(self, **changes):
        """A producer that keeps the current epoch and sequences, from which a test can send late or repeated requests."""
        other = copy.copy(self)
        vars(other).update(sequences=dict(self.sequences), **changes)
        return other

    @property
    def identity(self):
        return {"TransactionalId": self.transactional_id, "ProducerId": self.id, "ProducerEpoch": self.epoch}

    def _call(self, api, body, version, retry):
        return self.client.request(lambda: self.client.coordinator(self.transactional_id).call(api, body, version), retry)

    def _adopt(self, answer):
        if code(answer) == "NONE":
            self.id, self.epoch, self.sequences = answer["ProducerId"], answer["ProducerEpoch"], {}
        return code(answer)

    def init(self, retry=True):
        """Sends InitProducerId with the current id and epoch, if there are any (KIP-360)."""
        body = {**self.identity, "TransactionTimeoutMs": self.timeout_ms}
        return self._adopt(self._call("InitProducerId", body, self.protocol.init, retry))

    def add_request(self, *partitions):
        topics = [{"Name": topic, "Partitions": [index for name, index in partitions if name == topic]} for topic in dict(partitions)]
        return {f"V3AndBelow{key}": value for key, value in {**self.identity, "Topics": topics}.items()}

    def add(self, *partitions, retry=True):
        """Sends AddPartitionsToTxn, and returns the error of each (topic, partition)."""

        def send():
            wire = self.client.coordinator(self.transactional_id)
            topics = wire.call("AddPartitionsToTxn", self.add_request(*partitions), self.protocol.add_partitions)["ResultsByTopicV3AndBelow"]
            return {"ErrorCode": topics[0]["ResultsByPartition"][0]["PartitionErrorCode"], "Topics": topics}

        return partition_codes(self.client.request(send, retry)["Topics"])

    def add_group(self, group, retry=True):
        return code(self._call("AddOffsetsToTxn", {**self.identity, "GroupId": group}, self.protocol.add_offsets, retry))

    def produce_request(self, topic, value, partition=0, sequence=0, attributes=batches.TRANSACTIONAL):
        records = batches.batch([value.encode()], producer=(self.id, self.epoch, sequence), attributes=attributes)
        data = {"Name": topic, "PartitionData": [{"Index": partition, "Records": records}]}
        if self.protocol.produce >= 13:
            data["TopicId"] = topic_id(self.client.leader(topic, partition), topic)
        return {"TransactionalId": self.transactional_id, "Acks": -1, "TimeoutMs": 30_000, "TopicData": [data]}

    def produce(self, topic, value, partition=0, retry=True, **options):
        sequence = self.sequences.get((topic, partition), 0)
        body = self.produce_request(topic, value, partition, **{"sequence": sequence, **options})

        def send():
            answer = self.client.leader(topic, partition).call("Produce", body, self.protocol.produce)
            return answer["Responses"][0]["PartitionResponses"][0]

        error = code(self.client.request(send, retry))
        self.sequences[topic, partition] = sequence + (error == "NONE")
        return error

    def commit_offset(self, group, topic, offset, partition=0, retry=True, **member):
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "CommittedOffset": offset}]}]
        body = {**self.identity, "GroupId": group, "Topics": topics, **member}

        def send():
            answer = self.client.coordinator(group, GROUP_KEY).call("TxnOffsetCommit", body, self.protocol.offset_commit)
            return answer["Topics"][0]["Partitions"][0]

        return code(self.client.request(send, retry))

    def end(self, result, retry=True):
        answer = self._call("EndTxn", {**self.identity, "Committed": result}, self.protocol.end, retry)
        return self._adopt(answer) if self.protocol.is_tv2 else code(answer)

    def write(self, topic, value, partition=0):
        if not self.protocol.is_tv2:
            assert self.add((topic, partition)) == {(topic, partition): "NONE"}
        assert self.produce(topic, value, partition) == "NONE"

    def send_offset(self, group, topic, offset, partition=0, **member):
        if not self.protocol.is_tv2:
            assert self.add_group(group) == "NONE"
        assert self.commit_offset(group, topic, offset, partition, **member) == "NONE"

    def finish(self, result):
        """Ends the transaction and waits until its markers are written."""
        assert self.end(result) == "NONE"
        self.wait_for(COMPLETE[result])

    def describe(self):
        return self.client.describe(self.transactional_id)

    def wait_for(self, state):
        def has_state():
            assert self.describe()["TransactionState"] == state
            return True

        eventually(has_state, DEADLINE_SECONDS, pause=0.01)
