"""Writes the archives of a released build. Existing archives are never replaced.

Run it in `tests/compatibility`, with the Python environment and OTTLA_KAFKA_LIBS of the client tests:

    PYTHONPATH=../clients:../chaos python -m stored.generate BINARY COMMIT
"""

import argparse
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from builds import METADATA_VERSION, finalized_levels

from harness.transactions import Client
from harness.waiting import eventually
from harness.wire import Wire

from . import declared, handovers, mirrors, moves, queues, records, state, tiers
from .archive import (
    ARCHIVES,
    FLUSH_JOURNAL,
    LAYOUTS,
    MIRROR_LEVEL,
    MIRROR_LEVEL_SETTINGS,
    REOPENED_MS,
    SECURITY_LEVEL,
    SNAPSHOT_BYTES,
    TIER_LEVEL,
    WRITTEN_MS,
    Layout,
    StoredCluster,
    stored_cluster,
)
from .workload import Workload


def fill(workload: Workload, wire: Wire, phase: int, level: int) -> None:
    workload.topics(wire, phase)
    workload.plain_records(phase)
    workload.compacted_records(phase)
    workload.idle_groups(wire, phase)
    # The backup of the groups' offsets ends at the first open transaction.
    if level >= TIER_LEVEL:
        declared.fill(workload, phase)
        tiers.fill(workload, phase)
    if level >= SECURITY_LEVEL:
        workload.security(wire, phase)
        workload.finished_transactions(phase)
        workload.open_transactions(phase)
    if level >= MIRROR_LEVEL:
        mirrors.fill(workload, phase)
        if len(workload.cluster.brokers) > 1:
            moves.fill(workload, phase)
        queues.fill(workload, phase)
    if level >= TIER_LEVEL:
        handovers.fill(workload, phase)


def describe_acknowledged(cluster: StoredCluster, workload: Workload) -> Any:
    """Returns the state, which must agree with the acknowledgements that the clients received."""
    found = state.describe(cluster)
    offsets = {
        name: {partition: row["CommittedOffset"] for partition, row in group["offsets"].items()}
        for name, group in found["groups"].items()
    }
    assert offsets == workload.offsets
    for name in ("classic", "consumer"):
        assert (found["groups"][name]["GroupState"], len(found["groups"][name]["members"])) == ("Stable", 2)
    assert found["partitions"].keys() == workload.logs.keys()
    return found


def generate(executable: str, layout: Layout, archive: Path) -> None:
    with ExitStack() as cleanup:
        cluster = cleanup.enter_context(stored_cluster(executable, layout, WRITTEN_MS))
        workload = Workload(cluster, cleanup.enter_context(Client(cluster.bootstrap)), cleanup)
        cluster.configure({SNAPSHOT_BYTES: 1})
        with cluster.start().anyone() as wire:
            level = finalized_levels(wire)[METADATA_VERSION]
        if level >= MIRROR_LEVEL:
            cluster.configure(MIRROR_LEVEL_SETTINGS)
            cluster.source.start()
        if level >= TIER_LEVEL:
            cluster.add_bucket()
        if level >= SECURITY_LEVEL:
            cluster.end(layout.is_killed)
            cluster.secure()
            cluster.start()
        with cluster.anyone() as wire:
            fill(workload, wire, 0, level)
        cluster.force_snapshots()
        cluster.end(layout.is_killed)
        workload.client.disconnect()
        cluster.configure({SNAPSHOT_BYTES: 1 << 20})
        cluster.start().wait_until_whole()
        before = cluster.snapshots()
        with cluster.anyone() as wire:
            fill(workload, wire, 1, level)
        workload.active_groups()
        records.verify(cluster.bootstrap, workload.logs, workload.outcomes)
        workload.flushed_records()
        found = eventually(lambda: describe_acknowledged(cluster, workload), 60)
        if level >= TIER_LEVEL:
            tiers.wait_for_backup(cluster)
        cluster.end(layout.is_killed)
        if level >= MIRROR_LEVEL:
            assert cluster.source.brokers[1].stop()[1] == 0
        assert cluster.snapshots() == before, "the second phase must be in the metadata log only"
        if level >= SECURITY_LEVEL and layout == LAYOUTS["killed"]:
            assert (cluster.brokers[1].data_dirs[0] / FLUSH_JOURNAL).exists()
        assert cluster.now_ms() < REOPENED_MS, "the generator took too long"
        written = {"logs": workload.logs, "outcomes": workload.outcomes, "open": workload.open, "state": found}
        at_source = {"open_at_source": workload.open_at_source, "draining_producer": workload.draining_producer}
        cluster.pack(archive, written | at_source)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="a dynamically linked `ottla` of the released build")
    parser.add_argument("commit", help="the abbreviated commit of that build")
    arguments = parser.parse_args()
    for name, layout in LAYOUTS.items():
        archive = ARCHIVES / f"{arguments.commit}-{name}.tar.xz"
        if not archive.exists():
            generate(str(arguments.binary.resolve()), layout, archive)
            print(f"{archive.name}: {archive.stat().st_size} bytes")


if __name__ == "__main__":
    main()
