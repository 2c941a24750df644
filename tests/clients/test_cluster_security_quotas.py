"""Client quotas in a cluster: replication is exempt, and the mutation quota is shared by all brokers."""

import pytest

from harness.cluster import Cluster
from harness.quotas import describe, produce_request, set_quota
from harness.waiting import eventually

pytestmark = pytest.mark.timeout(180)


def test_default_quotas_spare_replication_and_mutations_are_counted_once_per_cluster():
    with Cluster(3) as cluster:
        cluster.create("t", configs={"min.insync.replicas": 3})
        eventually(lambda: cluster.is_whole("t"), 60)
        with cluster.brokers[1].wire() as wire:
            set_quota(wire, {"user": None}, consumer_byte_rate=1, controller_mutation_rate=0.001)
        errors = []
        for number, broker in cluster.brokers.items():
            with broker.wire(timeout=60) as wire:
                eventually(lambda: describe(wire))
                topic = {"Name": f"new-{number}", "NumPartitions": 1, "ReplicationFactor": 1}
                errors.append(wire.call("CreateTopics", Topics=[topic], timeoutMs=30_000)["Topics"][0]["ErrorCode"])
        assert errors == [0, 89, 89]
        with cluster.brokers[cluster.leader("t")].wire(timeout=60) as wire:
            for _ in range(3):
                answer = wire.call("Produce", produce_request("t", 500_000), 9)
                assert answer["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0
