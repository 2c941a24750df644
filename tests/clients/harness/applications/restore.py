"""The applications' part in the loss and the restore of their cluster. The caller operates the cluster."""

import json

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from . import karapace, topics
from .debezium import Debezium
from .streams import WordCount


class Orders(karapace.Karapace):
    """Confluent's serializer writes each order with a new version of its schema."""

    CONTEXT = SerializationContext("orders", MessageField.VALUE)

    def __init__(self, servers):
        super().__init__(servers)
        self.orders = []

    def deploy(self, cluster):
        cluster.create("orders")
        self.start(cluster.bootstrap)

    def start(self, address):
        self.address = address
        super().start(address)

    def client(self):
        return SchemaRegistryClient({"url": f"http://127.0.0.1:{self.port}"})

    def feed(self):
        order = {f"field_{number}": number for number in range(len(self.orders) + 1)}
        fields = [{"name": name, "type": "int", "default": 0} for name in order]
        serialize = AvroSerializer(self.client(), json.dumps({"type": "record", "name": "Order", "fields": fields}))
        topics.produce(self.address, "orders", {0: [serialize(order, self.CONTEXT)]})
        self.orders.append(order)

    def verify(self):
        deserialize = AvroDeserializer(self.client())
        assert [deserialize(value, self.CONTEXT) for _, value in topics.read(self.address, "orders")] == self.orders


class Restore:
    """Connect with Debezium, Kafka Streams with exactly_once_v2, and Karapace if it is installed."""

    def __init__(self, servers):
        self.counter = WordCount(servers, "counter", keeps_state=False)
        self.others = [Debezium(servers), *([Orders(servers)] if karapace.PYTHON else [])]

    def run_until(self, cluster, lose):
        """`lose` backs the cluster up and destroys it, while the counter is processing its input."""
        for application in (*self.others, self.counter):
            application.deploy(cluster)
            application.feed()
            application.verify()
        for application in self.others:
            application.stop()
        self.counter.feed()
        lose()
        self.counter.crash()

    def continue_at(self, address):
        for application in (*self.others, self.counter):
            application.start(address)
            application.verify()
            application.feed()
            application.verify()
