"""The cluster of an online shop, which has something to show on every screen."""

import contextlib
import json
import math
import random
import time

from harness.acls import DENY, DESCRIBE, GROUP, PREFIXED, READ, TOPIC, WRITE, Acl
from harness.mirror import CLUSTER_ADMIN, Mirror
from harness.quotas import set_quota
from harness.waiting import eventually
from harness.wire import call_private

from .data import Data
from .nodes import DAY_MS, PATIENCE, Node, SecuredCluster

# The partitions, the records per second and the states of the records.
TOPICS = {
    "orders": (6, 40, ["placed", "paid", "packed", "cancelled"]),
    "payments": (3, 25, ["authorized", "captured", "card declined"]),
    "page-views": (3, 120, ["home", "search", "product", "checkout"]),
    "shipments": (3, 8, ["labelled", "in transit", "delivered"]),
    "inventory": (2, 12, ["reserved", "restocked"]),
    "customers": (1, 0, ["registered", "verified"]),
    "refunds": (1, 0, ["requested", "granted"]),
    "emails": (1, 0, ["confirmation", "reminder"]),
    "ledger": (1, 0, ["debit", "credit"]),
}
CONFIGS = {"customers": {"cleanup.policy": "compact"}, "orders": {"retention.ms": 30 * DAY_MS}}
# The topic of a group, and how fast it reads in relation to the producers.
READERS = {"billing": ("orders", 9), "fraud-check": ("payments", 0.8), "analytics": ("page-views", 1.1)}
USERS = {
    "checkout": [Acl(WRITE, TOPIC, "orders"), Acl(WRITE, TOPIC, "payments")],
    "billing": [Acl(READ, TOPIC, "orders"), Acl(READ, GROUP, "billing", PREFIXED)],
    "support": [Acl(DESCRIBE), Acl(READ, TOPIC, "*"), Acl(READ, TOPIC, "payments", permission=DENY)],
}
NAMES = ["Ada Okafor", "Jonas Weber", "Mei Tanaka", "Lucía Romero", "Noah Smit", "Zoë Martin"]


def record(states):
    order, customer = random.randrange(10_000, 99_999), random.randrange(600)
    value = {
        "order": order,
        "status": random.choice(states),
        "total": round(random.uniform(5, 400), 2),
        "currency": "EUR",
        "customer": {"id": customer, "name": NAMES[customer % len(NAMES)]},
        "items": [{"sku": f"A{random.randrange(900)}", "quantity": count + 1} for count in range(1 + order % 2)],
    }
    headers = [(b"source", random.choice([b"web", b"ios", b"android"])), (b"trace", b"%016x" % random.getrandbits(64))]
    return b"order-%d" % order, json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode(), headers


class Shop:
    """`backlog` is the number of seconds of traffic that the topics begin with."""

    def __init__(self, cluster, source, data, backlog):
        self.cluster, self.data = cluster, data
        self.ends = {topic: [0] * partitions for topic, (partitions, _, _) in TOPICS.items()}
        for topic, (partitions, rate, _) in TOPICS.items():
            data.create(topic, partitions, CONFIGS.get(topic))
            for index in range(partitions):
                for _ in range(2):
                    self._write(topic, index, 20 + rate * backlog // partitions // 2)
        self.members = {group: data.join(group, topic) for group, (topic, _) in READERS.items()}
        self.positions = {group: list(self.ends[topic]) for group, (topic, _) in READERS.items()}
        self.positions["analytics"] = [0] * len(self.ends["page-views"])
        data.commit("warehouse-export", "shipments", [7, 12, 9])
        data.reject("mailers", "emails", 4)
        data.producer("ledger-writer", timeout_ms=DAY_MS).write("ledger", '{"status":"debit","total":18.5}')
        for user, rules in USERS.items():
            cluster.add_user(user, *rules)
        set_quota(data.wire, {"user": "checkout"}, producer_byte_rate=5_000_000)
        set_quota(data.wire, {"client-id": "backfill"}, consumer_byte_rate=20_000_000, request_percentage=50)
        self._mirror(source)
        self._move()
        self.trade()

    def _write(self, topic, index, count):
        now = int(time.time() * 1000)
        times = sorted(now - random.randrange(1000) for _ in range(count))
        records = [record(TOPICS[topic][2]) for _ in times]
        self.ends[topic][index] = self.data.write(topic, records, index, timestamps=times)

    def _mirror(self, source):
        with Data(source.bootstrap) as old:
            for topic in ("legacy.invoices", "legacy.returns"):
                old.write(old.create(topic), [record(["open", "closed"]) for _ in range(300)])
        Mirror(self.cluster, source, name="old-datacenter").create().start("legacy.*")

    def _move(self):
        topic = self.data.create("product-images", replicas=2)
        for _ in range(12):
            self.data.write(topic, [random.randbytes(50_000) for _ in range(12)])
        leader, follower = self.cluster.partitions(topic)[0]["ReplicaNodes"]
        (spare,) = set(self.cluster.brokers) - {leader, follower}
        moves = [{"topic": topic, "partition": 0, "replicas": [leader, spare]}]
        plan = {"name": "cli/rebalance", "moves": moves, "limits": {"bytes_per_second": 1024}}
        assert "move_plan" in call_private(self.data.wire, CLUSTER_ADMIN, {"submit_move_plan": plan})
        eventually(lambda: spare in self.cluster.partitions(topic)[0]["ReplicaNodes"], PATIENCE)

    def trade(self):
        """Produces and consumes the records of one second."""
        demand = 1 + 0.35 * math.sin(time.time() / 41) + 0.15 * math.sin(time.time() / 9) + random.uniform(-0.1, 0.1)
        counts = {topic: math.ceil(rate * demand / partitions) for topic, (partitions, rate, _) in TOPICS.items()}
        for topic, ends in self.ends.items():
            for index in range(len(ends) if counts[topic] else 0):
                self._write(topic, index, counts[topic])
        for group, (topic, pace) in READERS.items():
            positions = self.positions[group]
            for index, end in enumerate(self.ends[topic]):
                self.data.fetch(topic, end - 1, index)
                positions[index] = min(end, positions[index] + int(counts[topic] * pace))
            self.data.commit(group, topic, positions, **self.members[group])


@contextlib.contextmanager
def open_shop(backlog=0):
    with SecuredCluster() as cluster, Node() as source, Data(cluster.bootstrap) as data:
        yield Shop(cluster, source, data, backlog)
