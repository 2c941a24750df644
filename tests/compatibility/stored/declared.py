"""Leaves declared queues with dead letters and a finished redrive, and continues them after the archive is reopened.

Each phase has a queue and a topic of the same name. The second queue has got another letter since its redrive.
"""

import json

from harness.queues import ACCEPT, REJECT, Member
from harness.waiting import eventually

from . import records
from .archive import StoredCluster
from .records import Logs, Writer, record
from .workload import Workload

PREFIX = "declared-"
NAMES = [f"{PREFIX}0", f"{PREFIX}1"]
# The values of the jobs that each queue has not finished, and of the letters that it has not redriven.
UNFINISHED = ["waiting", "waiting too"]
NOT_REDRIVEN = {NAMES[0]: [], NAMES[1]: ["dead"]}


def _catch_up(cluster: StoredCluster, logs: Logs, topic: str, values: list[str]) -> None:
    """Waits for exactly these new records, which a broker writes, and adds them to `logs`."""
    name = f"{topic}/0"
    known = logs.setdefault(name, [])

    def read_all() -> Logs:
        found = records.read(cluster.bootstrap, [name], "read_committed")
        assert [row["value"] for row in found[name][len(known) :]] == values
        return found

    known += eventually(read_all, 60)[name][len(known) :]


def _work(cluster: StoredCluster, logs: Logs, name: str, jobs: list[tuple[str, int]]) -> None:
    """Requires the first delivery of exactly these values, and acknowledges each with the given type."""
    values = {row["offset"]: row["value"] for row in logs[f"{name}/0"]}
    member = Member(cluster.bootstrap, name, name)
    for value, kind in jobs:
        [(offset, count)] = eventually(lambda: member.fetch(wait_ms=100), 60).items()
        assert (values[offset], count) == (value, 1), name
        assert member.ack((offset, offset, kind)) == 0
    assert member.fetch(wait_ms=300) == {}, name
    member.close()
    _catch_up(cluster, logs, f"dlq.{name}", [value for value, kind in jobs if kind == REJECT])


def _redrive(cluster: StoredCluster, logs: Logs, name: str, values: list[str]) -> None:
    assert json.loads(cluster.run(f"queue redrive {name} -o json"))["redriven"] == len(values), name


def _write(cluster: StoredCluster, logs: Logs, name: str, values: list[str]) -> None:
    rows = [record(cluster.now_ms(), value, value, [("type", "mail")]) for value in values]
    Writer(cluster.bootstrap, logs).write(f"{name}/0", rows)


def fill(workload: Workload, phase: int) -> None:
    cluster, logs, name = workload.cluster, workload.logs, NAMES[phase]
    options = ["--backoff 2s", "--order-by-key --filter type=mail --max-in-flight 5"][phase]
    cluster.run(f"queue create {name} --partitions 1 --replication-factor {len(cluster.brokers)} {options}")
    cluster.wait_until_whole()
    _write(cluster, logs, name, ["done", "redriven", "redriven too"])
    _work(cluster, logs, name, [("done", ACCEPT), ("redriven", REJECT), ("redriven too", REJECT)])
    _redrive(cluster, logs, name, ["redriven", "redriven too"])
    _write(cluster, logs, name, NOT_REDRIVEN[name])
    dead = [(value, REJECT) for value in NOT_REDRIVEN[name]]
    _work(cluster, logs, name, [("redriven", ACCEPT), ("redriven too", ACCEPT), *dead])
    _write(cluster, logs, name, UNFINISHED)
    workload.offsets |= {name: {}}


def resume(cluster: StoredCluster, logs: Logs) -> None:
    """The unfinished jobs are delivered, and the last one dies."""
    for name in NAMES:
        _work(cluster, logs, name, list(zip(UNFINISHED, [ACCEPT, REJECT], strict=True)))


def redrive(cluster: StoredCluster, logs: Logs, by_producing: bool) -> None:
    """Returns only the letters that the stored redrive has not. That of 0.5.0 produces them again."""
    for name in NAMES:
        dead = [*NOT_REDRIVEN[name], UNFINISHED[-1]]
        _redrive(cluster, logs, name, dead)
        _catch_up(cluster, logs, name, dead if by_producing else [])
        _work(cluster, logs, name, [(value, ACCEPT) for value in dead])


def repeat_nothing(cluster: StoredCluster, logs: Logs) -> None:
    for name in NAMES:
        _redrive(cluster, logs, name, [])
        _work(cluster, logs, name, [])
