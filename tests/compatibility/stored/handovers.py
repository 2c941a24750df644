"""Leaves a drill, a finished move and one that waits for a transaction, and ends them after the archive is reopened."""

from typing import Any

from harness import partitions as at
from harness.mirror import Mirror
from harness.transactions import COMMIT, TV2, Client
from harness.waiting import eventually

from .archive import StoredCluster
from .records import COMMITTED, OPEN, Logs, RawProducer, Writer, record
from .workload import Workload

MIRROR = "handed"
DRILLED, MOVED, DRAINING = f"{MIRROR}-drilled", f"{MIRROR}-moved", f"{MIRROR}-draining"


def _mirror(cluster: StoredCluster) -> Mirror:
    return Mirror(cluster, cluster.source, {"groups.include": f"{MIRROR}-.*"}, MIRROR)


def _write(cluster: Any, logs: Logs, topic: str, now_ms: int) -> None:
    Writer(cluster.bootstrap, logs).write(f"{topic}/0", [record(now_ms, key, f"{topic} {key}") for key in "abc"])


def _steps(cluster: StoredCluster) -> dict[str, tuple[str, str]]:
    rows = _mirror(cluster).describe()["handovers"]
    return {topic: (row["intent"], row["step"]) for row in rows for topic in row["topics"]}


def _copy(workload: Workload, topic: str) -> None:
    cluster = workload.cluster
    cluster.source.create(topic, 1, 1, {"retention.ms": -1})
    _write(cluster.source, workload.logs, topic, cluster.now_ms())
    _mirror(cluster).start(topic).assert_equal(topic)


def fill(workload: Workload, phase: int) -> None:
    cluster = workload.cluster
    promote = f"mirror promote {MIRROR} --quiet-period 200ms --topics"
    if phase == 0:
        _mirror(cluster).create()
        _copy(workload, DRILLED)
        cluster.run(f"mirror stop {MIRROR} --drill --topics {DRILLED}")
        _write(cluster, workload.logs, DRILLED, cluster.now_ms())
        _copy(workload, MOVED)
        cluster.run(f"{promote} {MOVED}")
        return
    _copy(workload, DRAINING)
    with Client(cluster.source.bootstrap) as client:
        producer = RawProducer(client, DRAINING, TV2, cluster.now_ms())
        assert producer.init() == "NONE"
        producer.append(workload.logs, f"{DRAINING}/0", DRAINING)
    workload.outcomes[DRAINING] = OPEN
    workload.draining_producer = {"id": producer.id, "epoch": producer.epoch}
    _mirror(cluster).assert_equal(DRAINING)
    cluster.run(f"{promote} {DRAINING} --no-wait")
    eventually(lambda: _steps(cluster)[DRAINING] == ("move", "drain"), 60)


def finish(cluster: StoredCluster, written: Any) -> None:
    """The brokers complete the move without its caller, and the end of the drill needs no consent."""
    logs, mirror = written["logs"], _mirror(cluster)
    shown = cluster.run(f"mirror describe {MIRROR}")
    assert "drill" in shown and "drain" in shown, shown
    at.commit(cluster.source, DRAINING, DRAINING, 2)
    with Client(cluster.source.bootstrap) as client:
        producer = RawProducer(client, DRAINING, TV2, cluster.now_ms())
        producer.id, producer.epoch = written["draining_producer"]["id"], written["draining_producer"]["epoch"]
        producer.finish(COMMIT)
    written["outcomes"][DRAINING] = COMMITTED
    eventually(lambda: _steps(cluster)[DRAINING] == ("move", "done"), 60)
    assert at.committed(cluster, DRAINING, DRAINING) == 2

    cluster.run(f"mirror start {MIRROR} --truncate --topics {DRILLED}")
    del logs[f"{DRILLED}/0"][3:]
    _write(cluster.source, logs, DRILLED, cluster.now_ms())
    mirror.wait_state(DRILLED, "MIRRORING")
    mirror.assert_equal(DRILLED)
