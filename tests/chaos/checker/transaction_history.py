"""The transactions of the consume-transform-produce load, and the final state of the brokers.

Workers read and write the same topic, so transactions consume each other's output. Readers journal `assigned` and
`poll` as in `history`. The other events are:

| op | fields | meaning |
|---|---|---|
| `begin` | x, group, reads: [[p, offset, id], ...], writes: [[p, id], ...] | transaction x consumed these records and will write those |
| `commit`, `committed` | x | the commit is about to be requested; it was acknowledged |
| `abort` | x | the worker aborts deliberately or after an error |
| `offsets` | group, at: {p: offset} | an OffsetFetch response while the load runs |
| `killed` | | the reader's process was killed |
| `request` | action, api, tv1, id, transaction | the proxy's handling of a request |

A worker journals each step before it takes it. A transaction without `commit` must therefore never be committed, even
if its worker was killed. With `commit` and without `committed`, either outcome is correct."""

from collections import defaultdict
from dataclasses import dataclass, field
from math import inf

from .history import History

COMMIT, ABORT = "commit marker", "abort marker"


@dataclass(frozen=True)
class Entry:
    """A record id, `COMMIT` or `ABORT` at an offset."""

    offset: int
    producer_id: int
    content: str


@dataclass
class FinalState:
    """The state of the brokers after the load has stopped."""

    # Each partition has a list of `Entry`, as read with read_uncommitted.
    entries: dict = field(default_factory=lambda: defaultdict(list))
    last_stable_offsets: dict = field(default_factory=dict)
    # Each group maps partitions to its committed offset, or to None if that is unstable.
    offsets: dict = field(default_factory=dict)
    # Each transactional id has its state at the coordinator.
    states: dict = field(default_factory=dict)


@dataclass
class Transaction:
    """A transaction as its worker journaled it. `visible` lists those writes that the log has committed."""

    name: str
    group: str
    began: float
    reads: list
    writes: list
    visible: list
    commit_requested: float = inf
    is_acknowledged: bool = False

    @property
    def is_committed(self):
        return self.is_acknowledged or bool(self.visible)


class TransactionHistory(History):
    """A history whose `log` has the committed records only.

    The markers in the log decide what is committed, so the result does not depend on the brokers' transaction index."""

    def __init__(self, events, final):
        self.final, self.unfinished, log = final, {}, {}
        for partition, entries in final.entries.items():
            log[partition], self.unfinished[partition] = _apply_markers(entries)
        super().__init__(events, log)
        self.transactions = self._transactions()
        self.author = {name: one for one in self.transactions for _, name in one.writes}

    def _transactions(self):
        found = {}
        for event in self.of("begin", "commit", "committed"):
            name = event["x"]
            if event["op"] == "begin":
                visible = [record for partition, record in event["writes"] if (partition, record) in self.places]
                found[name] = Transaction(name, event["group"], event["t"], event["reads"], event["writes"], visible)
            elif event["op"] == "commit":
                found[name].commit_requested = event["t"]
            else:
                found[name].is_acknowledged = True
        return list(found.values())

    def reads(self):
        """Yields (time, client, partition, offset, id) for each record that a reader or a worker received."""
        for event in self.of("poll", "begin"):
            rows = event["reads"] if event["op"] == "begin" else [(event["p"], *row) for row in event["r"]]
            for row in rows:
                yield event["t"], event["client"], *row

    def idempotent_senders(self):
        return {event["client"] for event in self.of("begin")}

    def readers(self):
        return super().readers() - {event["client"] for event in self.of("killed")}


def _apply_markers(entries):
    """Returns the committed (offset, id) of a partition, and the first offset of each producer's open transaction."""
    committed, pending = [], defaultdict(list)
    for entry in entries:
        if entry.content == COMMIT:
            committed += pending.pop(entry.producer_id, [])
        elif entry.content == ABORT:
            pending.pop(entry.producer_id, None)
        else:
            pending[entry.producer_id].append((entry.offset, entry.content))
    return sorted(committed), {producer: rows[0][0] for producer, rows in pending.items()}
