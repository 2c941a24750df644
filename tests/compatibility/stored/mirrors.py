"""Leaves a running mirror and a promoted one, and continues both after the archive is reopened.

The archive also has the data of their source. Each mirror has one topic, named like the mirror, for each phase.
"""

from typing import Any

from builds import METADATA_VERSION, succeed

from harness import batches
from harness import partitions as at
from harness.mirror import Mirror, read_batches
from harness.transactions import ABORT, COMMIT, TV2, Client, code, marker_of

from .archive import UNMARKED_LEVEL, StoredCluster
from .records import ABORTED, COMMITTED, OPEN, Logs, RawProducer, Writer, record
from .workload import Workload

RUNNING, PROMOTED = "running", "promoted"
# The producer id of the marker after which a partition has forgotten the producers of its source.
RESET_PRODUCER_ID = 2**63 - 1


def _mirror(cluster: StoredCluster, name: str) -> Mirror:
    return Mirror(cluster, cluster.source, {"groups.include": f"{name}-.*"}, name)


def _write(cluster: Any, logs: Logs, topic: str, now_ms: int) -> None:
    Writer(cluster.bootstrap, logs).write(f"{topic}/0", [record(now_ms, key, f"{topic} {key}") for key in "abc"])


def _begin_transaction(workload: Workload, client: Client, topic: str) -> RawProducer:
    producer = RawProducer(client, topic, TV2, workload.cluster.now_ms())
    assert producer.init() == "NONE"
    producer.append(workload.logs, f"{topic}/0", topic)
    return producer


def fill(workload: Workload, phase: int) -> None:
    """The first promoted topic has no record of its own. The second stopped in a transaction, and was written to."""
    cluster, source = workload.cluster, workload.cluster.source
    running, promoted = _mirror(cluster, RUNNING), _mirror(cluster, PROMOTED)
    copied, stopped = f"{RUNNING}-{phase}", f"{PROMOTED}-{phase}"
    for mirror, topic in [(running, copied), (promoted, stopped)]:
        source.create(topic, 1, 1, {"retention.ms": -1})
        _write(source, workload.logs, topic, cluster.now_ms())
        at.commit(source, topic, topic, 2)
        workload.offsets[topic] = {f"{topic}/0": 2}
        if phase == 0:
            mirror.create()
    if phase == 1:
        with Client(source.bootstrap) as client:
            producer = _begin_transaction(workload, client, copied)
            workload.open_at_source = {"topic": copied, "id": producer.id, "epoch": producer.epoch}
            _begin_transaction(workload, client, stopped)
        workload.outcomes |= {copied: OPEN, stopped: ABORTED}
    for mirror, topic in [(running, copied), (promoted, stopped)]:
        mirror.start(topic).assert_equal(topic)
        at.wait_committed(cluster, topic, topic, 2)
    if phase == 0:
        promoted.promote(stopped)
    else:
        promoted.stop(stopped)
        _write(cluster, workload.logs, stopped, cluster.now_ms())


class Mirrors:
    """The steps for a cluster that has a source, and the `written.json` of its archive."""

    def __init__(self, cluster: StoredCluster, written: Any) -> None:
        self.cluster, self.source, self.open = cluster, cluster.source, written["open_at_source"]
        self.logs, self.outcomes = written["logs"], written["outcomes"]
        self.state = written["state"]

    def write_past_the_promotions(self) -> None:
        """A producer of this cluster may have the id of one at the source. Its first batch is no duplicate."""
        for topic in (f"{PROMOTED}-0", f"{PROMOTED}-1"):
            stored = read_batches(self.cluster, topic)
            markers = [marker_of(batch) for batch in stored if batch.producer_id == RESET_PRODUCER_ID]
            assert markers == ([ABORT] if self.state["cluster"]["levels"][METADATA_VERSION] < UNMARKED_LEVEL else [])
            # An earlier producer of this cluster may have taken the id since the promotion.
            [stop] = self.state["mirrors"][PROMOTED]["topics"][topic]["partitions"]
            taken = {batch.producer_id for batch in stored if batch.base_offset >= stop["stop_offset"]}
            first, now = stored[0], self.cluster.now_ms()
            assert first.base_sequence == 0 and first.producer_id not in taken
            producer = (first.producer_id, first.producer_epoch, 0)
            batch = batches.batch([b"own"] * first.count, timestamps=[now] * first.count, producer=producer)
            [answer] = succeed([at.send(self.cluster, topic, batch)])
            assert answer["BaseOffset"] == stored[-1].last_offset + 1
            offsets = range(answer["BaseOffset"], answer["BaseOffset"] + first.count)
            self.logs[f"{topic}/0"] += [record(now, None, "own") | {"offset": offset} for offset in offsets]

    def continue_copying(self) -> None:
        """Records, the end of an open transaction and offsets arrive, and the copies stay read-only."""
        now = self.cluster.now_ms()
        with Client(self.source.bootstrap) as client:
            producer = RawProducer(client, self.open["topic"], TV2, now)
            producer.id, producer.epoch = self.open["id"], self.open["epoch"]
            producer.finish(COMMIT)
        self.outcomes[self.open["topic"]] = COMMITTED
        for topic in (f"{RUNNING}-0", f"{RUNNING}-1"):
            _write(self.source, self.logs, topic, now)
            at.commit(self.source, topic, topic, 3)
            _mirror(self.cluster, RUNNING).assert_equal(topic)
            at.wait_committed(self.cluster, topic, topic, 3)
            assert code(at.send(self.cluster, topic, batches.batch([b"no"], timestamps=[now]))) == "POLICY_VIOLATION"

    def promote(self, phase: int) -> None:
        topic = f"{RUNNING}-{phase}"
        _mirror(self.cluster, RUNNING).promote(topic)
        _write(self.cluster, self.logs, topic, self.cluster.now_ms())

    def fail_back(self) -> None:
        """The source finds the stored end of the shared history, and copies all that follows it."""
        topic = f"{PROMOTED}-0"
        back = Mirror(self.source, self.cluster, name="back")
        back.create().start(topic, existing="align").wait_copied(topic)
        assert at.records(self.source, topic) == at.records(self.cluster, topic)
