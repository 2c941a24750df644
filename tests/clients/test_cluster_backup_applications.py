"""Real applications continue after six brokers with default settings have lost all their volumes."""

import contextlib
import json

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from harness.applications import karapace, topics
from harness.applications.debezium import Debezium
from harness.applications.servers import Servers
from harness.applications.streams import WordCount
from harness.backups import PENDING, lose
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.recovery import ottla
from harness.tiers import MARKS

pytestmark = [*MARKS, pytest.mark.long, pytest.mark.timeout(1800)]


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


@contextlib.contextmanager
def six_brokers(settings):
    def in_rack(shared, node_id):
        return Ottla(shared | {"broker.rack": f"rack-{node_id % 3}"}, node_id=node_id)

    with Cluster(6, make=in_rack, defaults=settings) as cluster:
        yield cluster


def test_applications_continue_where_the_backup_ends(bucket, tmp_path):
    with Servers(tmp_path) as servers:
        counter = WordCount(servers, "counter", keeps_state=False)
        others = [Debezium(servers), *([Orders(servers)] if karapace.PYTHON else [])]
        with six_brokers(bucket.settings()) as old:
            for application in (*others, counter):
                application.deploy(old)
                application.feed()
                application.verify()
            for application in others:
                application.stop()
            # The moment falls into the processing of this input, and the counter runs until the brokers are gone.
            counter.feed()
            ottla("cluster", "upload", "-b", old.bootstrap)
            lose(old)
            counter.crash()

        with six_brokers(bucket.settings() | PENDING) as new:
            ottla("cluster", "restore", "--execute", "--take-over", "-b", new.bootstrap)
            for application in (*others, counter):
                application.start(new.bootstrap)
                application.verify()
                application.feed()
                application.verify()
    karapace.skip_if_missing()
