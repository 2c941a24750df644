"""Leaves a running and a paused move plan unfinished, and completes them after the archive is reopened."""

from typing import Any

from harness.waiting import eventually

from .archive import MOVE_TARGET, MOVING_PREFIX, StoredCluster
from .records import Writer, record
from .state import administer, move_plans
from .workload import Workload

# Each plan has the name of its topic.
RUNNING, PAUSED = f"{MOVING_PREFIX}running", f"{MOVING_PREFIX}paused"
BEFORE, AFTER = [1, 2], [MOVE_TARGET, 2]
# A leader permits one fetch after each start, and a fetch has one batch.
BATCHES = 20
PARTITIONS = 3


def _alter(cluster: StoredCluster, name: str, action: Any) -> None:
    administer(cluster, {"alter_move_plan": {"name": name, "action": action}})


def fill(workload: Workload, phase: int) -> None:
    """The empty first partition moves at once, the second is throttled, and the third waits for its turn."""
    cluster, name = workload.cluster, [RUNNING, PAUSED][phase]
    cluster.create(name, -1, -1, assignments=[{"PartitionIndex": n, "BrokerIds": BEFORE} for n in range(PARTITIONS)])
    workload.logs[f"{name}/0"] = []
    writer = Writer(cluster.bootstrap, workload.logs)
    for number in range(BATCHES):
        rows = [record(cluster.now_ms(), str(number), "ballast " * 200)]
        writer.write_all({f"{name}/{index}": rows for index in range(1, PARTITIONS)})
    moves = [{"topic": name, "partition": index, "replicas": AFTER} for index in range(PARTITIONS)]
    limits = {"max_moves": 1, "bytes_per_second": 1}
    administer(cluster, {"submit_move_plan": {"name": name, "reason": "stored", "moves": moves, "limits": limits}})
    eventually(lambda: [move_plans(cluster)[name][key] for key in ("done", "moving", "pending")] == [1, 1, 1], 60)
    if name == PAUSED:
        _alter(cluster, name, "pause")


def finish(cluster: StoredCluster, plans: dict[str, Any]) -> None:
    """Lifts the throttle of each stored plan. Only the paused one must also be resumed."""
    for name in plans:
        _alter(cluster, name, {"set_limits": {"bytes_per_second": 1 << 30}})
        if name == PAUSED:
            assert move_plans(cluster)[name]["state"] == "paused"
            _alter(cluster, name, "resume")
        eventually(lambda name=name: move_plans(cluster)[name]["state"] == "completed", 60)
        assert move_plans(cluster)[name]["done"] == PARTITIONS
        eventually(lambda name=name: cluster.is_whole(name))
        assert [row["ReplicaNodes"] for row in cluster.partitions(name).values()] == [AFTER] * PARTITIONS
