"""Clients that send exactly the requests that they are told to, so that no count depends on batching."""

import io
import struct
from dataclasses import dataclass

from harness import batches
from harness.brokers import Broker
from harness.cluster import Cluster
from harness.waiting import eventually
from harness.wire import topic_id

TIMEOUT_SECONDS = 90
FETCH = (1, 16)
PRODUCE_VERSION = 11


class Producer:
    """An idempotent producer whose batches have one record."""

    def __init__(self, broker: Broker, topic: str, record_bytes: int) -> None:
        self.wire = broker.wire(timeout=TIMEOUT_SECONDS, client_id=topic)
        self.topic = topic
        self.record = bytes(record_bytes)
        self.ends: dict[int, int] = {}
        self.id: int = eventually(self._new_id, TIMEOUT_SECONDS)["ProducerId"]

    def _new_id(self) -> object:
        answer = self.wire.call("InitProducerId", {"TransactionalId": None, "TransactionTimeoutMs": 60_000}, 2)
        return answer["ErrorCode"] == 0 and answer

    def send(self, partitions: list[int]) -> None:
        data = []
        for index in partitions:
            sequence = self.ends.get(index, 0)
            data.append({"Index": index, "Records": batches.batch([self.record], producer=(self.id, 0, sequence))})
            self.ends[index] = sequence + 1
        body = {"Acks": -1, "TimeoutMs": 60_000, "TopicData": [{"Name": self.topic, "PartitionData": data}]}
        results = self.wire.call("Produce", body, PRODUCE_VERSION)["Responses"][0]["PartitionResponses"]
        assert all(result["ErrorCode"] == 0 for result in results), results


class Response(io.BytesIO):
    def take(self, layout: str) -> tuple[int, ...]:
        return struct.unpack(layout, self.read(struct.calcsize(layout)))

    def length(self) -> int:
        """Reads the length of a compact array or of compact bytes."""
        value = 0
        for shift in range(0, 35, 7):
            byte = self.read(1)[0]
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                break
        return max(value - 1, 0)


class Consumer:
    """A fetch session that always has a request waiting. It encodes by hand, to keep up with fifty of them."""

    def __init__(self, broker: Broker, topic: str, partitions: list[int]) -> None:
        self.wire = broker.wire(timeout=TIMEOUT_SECONDS)
        self.topic_id: bytes = topic_id(self.wire, topic).bytes
        self.client_id = topic.encode()
        self.session = 0
        self.epoch = 0
        self.request(dict.fromkeys(partitions, 0))

    def request(self, offsets: dict[int, int]) -> None:
        assert len(offsets) < 0x7F
        rows = b"".join(struct.pack(">iiqiqix", index, -1, at, -1, -1, 1 << 20) for index, at in offsets.items())
        topics = b"\2" + self.topic_id + bytes([len(offsets) + 1]) + rows + b"\0" if offsets else b"\1"
        header = struct.pack(">hhih", *FETCH, 1, len(self.client_id)) + self.client_id + b"\0"
        limits = struct.pack(">iiibii", 60_000, 1, 50 << 20, 0, self.session, self.epoch)
        frame = header + limits + topics + b"\1\1\0"
        self.wire.send_raw(struct.pack(">i", len(frame)) + frame)
        self.epoch += 1

    def receive(self) -> dict[int, int]:
        """Returns the next offset of each partition that has returned a batch."""
        response = Response(self.wire.read_frame())
        error, self.session = response.take(">9xhi")
        assert error == 0 and self.session != 0, f"error {error}, or no session"
        offsets = {}
        for _ in range(response.length()):
            response.take(">16x")
            for _ in range(response.length()):
                index, error = response.take(">ih29x")
                assert error == 0, f"error {error}"
                if records := response.read(response.length()):
                    offsets[index] = int.from_bytes(records[:8], "big") + 1
                response.take(">x")
            response.take(">x")
        return offsets

    def read_up_to(self, ends: dict[int, int]) -> None:
        while ends:
            offsets = self.receive()
            ends = {index: end for index, end in ends.items() if offsets.get(index) != end}
            self.request(offsets)


@dataclass(frozen=True)
class Shape:
    partitions: int
    consumers: int
    batches_per_request: int
    record_bytes: int
    requests: int


class Load:
    """Writes to each broker in turn. A request leaves when all consumers have the records of the previous one."""

    def __init__(self, cluster: Cluster, topic: str, shape: Shape) -> None:
        brokers = list(cluster.brokers.values())
        replicas = [[(index + step) % 3 + 1 for step in range(3)] for index in range(shape.partitions)]
        assignments = [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in enumerate(replicas)]
        cluster.create(topic, -1, -1, assignments=assignments)
        self.shape = shape
        self.turn = 0
        self.led = [list(range(node, shape.partitions, 3)) for node in range(3)]
        self.producers = [Producer(broker, topic, shape.record_bytes) for broker in brokers]
        self.consumers = [
            [Consumer(broker, topic, led) for _ in range(shape.consumers)]
            for broker, led in zip(brokers, self.led, strict=True)
        ]

    def run(self, requests: int) -> None:
        width = self.shape.batches_per_request
        for _ in range(requests):
            step, node = divmod(self.turn, 3)
            self.turn += 1
            led = self.led[node]
            chosen = [led[(step * width + offset) % len(led)] for offset in range(width)]
            self.producers[node].send(chosen)
            ends = {index: self.producers[node].ends[index] for index in chosen}
            for consumer in self.consumers[node]:
                consumer.read_up_to(ends)
