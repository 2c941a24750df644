"""Writes topics, records, offsets and dead letters through the Kafka protocol."""

import contextlib
import uuid

from confluent_kafka import Consumer, TopicPartition

from harness import queues
from harness.batches import batch
from harness.transactions import GROUP_KEY, Client, Producer, code
from harness.waiting import eventually
from harness.wire import create_topic, produce

from .nodes import PATIENCE


class Data(Client):
    @property
    def wire(self):
        return self._wire(self.addresses[0])

    def create(self, topic, partitions=1, configs=None, replicas=-1, on=None):
        """`on` is the broker that holds the only replica of the only partition."""
        placed = [{"PartitionIndex": 0, "BrokerIds": [on]}] if on else []
        answer = create_topic(self.wire, topic, -1 if on else partitions, configs, replicas, assignments=placed)
        assert code(answer) == "NONE", answer
        eventually(lambda: all(self.end_offset(topic, index) == 0 for index in range(partitions)), PATIENCE)
        eventually(lambda: all(self.partition_count(topic, address) for address in self.addresses), PATIENCE)
        return topic

    def partition_count(self, topic, address=None):
        wire = self._wire(address) if address else self.wire
        answer = wire.call("Metadata", Topics=[{"Name": topic}], AllowAutoTopicCreation=False)
        return len(answer["Topics"][0]["Partitions"])

    def write(self, topic, records, partition=0, **options):
        """Appends one batch, and returns the end offset."""
        encoded = batch(records, **options)
        answer = self.request(lambda: produce(self.leader(topic, partition), topic, encoded, partition))
        assert code(answer) == "NONE", answer
        return answer["BaseOffset"] + len(records)

    def consume(self, topic, count, partition=0):
        """The key, the value and the headers of the first records, as librdkafka reads them."""
        settings = {"bootstrap.servers": self.addresses[0], "group.id": "unused", "enable.auto.commit": False}
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(topic, partition, 0)])
            return [(it.key(), it.value(), it.headers() or []) for it in consumer.consume(count, PATIENCE)]

    def commit(self, group, topic, offsets, **member):
        rows = [{"PartitionIndex": index, "CommittedOffset": offset} for index, offset in enumerate(offsets)]
        body = {"GroupId": group, "Topics": [{"Name": topic, "Partitions": rows}], **member}

        def send():
            return self.coordinator(group, GROUP_KEY).call("OffsetCommit", body, 9)["Topics"][0]["Partitions"][0]

        assert code(self.request(send)) == "NONE"

    def join(self, group, *topics):
        """Adds a member, and returns the fields with which it commits."""
        body = {"GroupId": group, "MemberId": str(uuid.uuid4()), "RebalanceTimeoutMs": 60_000, "TopicPartitions": []}

        def send():
            wire = self.coordinator(group, GROUP_KEY)
            wire.client_id = f"{group}-1"
            return wire.call("ConsumerGroupHeartbeat", body | {"SubscribedTopicNames": list(topics)})

        answer = self.request(send)
        assert code(answer) == "NONE", answer
        return {"MemberId": body["MemberId"], "GenerationIdOrMemberEpoch": answer["MemberEpoch"]}

    def reject(self, queue, topic, count):
        """Makes dead letters of the first records of a topic, in `dlq.TOPIC`."""
        prefix = "errors.deadletterqueue"
        letters = self.create(f"dlq.{topic}", configs={f"{prefix}.group.enable": "true"})
        settings = {f"{prefix}.topic.name": letters, f"{prefix}.copy.record.enable": "true"}
        queues.configure(self.wire, queue, settings)
        self.reject_next(queue, topic, range(count))

    def reject_next(self, queue, topic, offsets):
        member = queues.Member(self.addresses[0], queue, topic)
        with member.client:
            assert list(eventually(lambda: member.fetch(len(offsets), 500), PATIENCE)) == list(offsets)
            assert member.ack((offsets[0], offsets[-1], queues.REJECT)) == 0
            eventually(lambda: self.end_offset(f"dlq.{topic}") == offsets.stop, PATIENCE)

    def hang(self, topic):
        """Opens a transaction that no coordinator knows. The broker must not verify transactions."""
        body = Producer(self, "lost").copy(id=4_000_000, epoch=0).produce_request(topic, "hanging")
        answer = self.leader(topic).call("Produce", body, 9)
        assert code(answer["Responses"][0]["PartitionResponses"][0]) == "NONE"
