"""The state of the cluster and the firing alerts, sampled about once a second.

The harness knows the faults that it has injected. The rest is what a probe learns through the Kafka protocol. No field
but `alerts` is derived from a metric."""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, TypeVar

# Prometheus runs this much faster than the chart configures it. The brokers' own timeouts are not scaled.
SPEEDUP = 15
# The seconds within which a change reaches the metrics: a broker's session, and then a scrape and an evaluation.
DETECTION = 12.0
# A sample may show a change this many seconds after Prometheus has seen it.
PROBE_DELAY = 3.0
# The probe writes to the topics whose names begin with this.
PROBE_TOPIC = "probe"

Key = TypeVar("Key", bound=Hashable)


def minutes(count: float) -> float:
    """The seconds of a run that stand for so many minutes of a rule."""
    return count * 60 / SPEEDUP


@dataclass(frozen=True)
class Partition:
    """A partition as the controller describes it. `leader` is -1 if there is none."""

    topic: str
    index: int
    leader: int
    replicas: list[int]
    isr: list[int]
    adding: list[int] = field(default_factory=list)
    min_insync_replicas: int = 2

    @property
    def name(self) -> str:
        return f"{self.topic}-{self.index}"

    @property
    def required(self) -> int:
        return min(self.min_insync_replicas, len(self.replicas))

    @property
    def missing(self) -> set[int]:
        """The replicas that are out of sync, except those that a move is adding."""
        return set(self.replicas) - set(self.isr) - set(self.adding)

    @property
    def is_offline(self) -> bool:
        return self.leader < 0

    @property
    def is_under_min_isr(self) -> bool:
        return not self.is_offline and len(self.isr) < self.required

    @property
    def is_under_replicated(self) -> bool:
        return not self.is_offline and bool(self.missing)


@dataclass(frozen=True)
class Alert:
    """A firing alert. `labels` lacks the name and the severity."""

    name: str
    severity: str
    labels: dict[str, str]
    summary: str


@dataclass(frozen=True)
class Operation:
    """A planned change. `restarting` is the broker that it has stopped on purpose."""

    name: str
    restarting: int | None = None
    is_blocked: bool = False


@dataclass(frozen=True)
class Moment:
    """One sample. Lists of integers are broker ids."""

    t: float
    # Maps each member to its rack, and to the number of times that it has been started.
    racks: dict[int, str]
    starts: dict[int, int]
    # These are killed, stopped or suspended.
    down: list[int] = field(default_factory=list)
    # These do not answer the probe, whatever the cause.
    silent: list[int] = field(default_factory=list)
    # These are cut off from Prometheus.
    hidden: list[int] = field(default_factory=list)
    # These have a link to another broker or to the clients that drops everything.
    cut: list[int] = field(default_factory=list)
    # These have a lossy link or a throttled disk.
    slow: list[int] = field(default_factory=list)
    full: list[int] = field(default_factory=list)
    operation: Operation | None = None
    controller: int | None = None
    # Without a controller, the following three are those of the last one.
    voters: list[int] = field(default_factory=list)
    unfenced: list[int] = field(default_factory=list)
    partitions: list[Partition] = field(default_factory=list)
    # These are the names of the probe's partitions that have acknowledged no recent write.
    unwritable: list[str] = field(default_factory=list)
    slowest_write: float = 0.0
    alerts: list[Alert] = field(default_factory=list)

    @classmethod
    def from_json(cls, fields: dict[str, Any]) -> Moment:
        """The inverse of `dataclasses.asdict` and `json.dumps`."""
        nested = {
            "racks": {int(broker): rack for broker, rack in fields["racks"].items()},
            "starts": {int(broker): count for broker, count in fields["starts"].items()},
            "operation": fields["operation"] and Operation(**fields["operation"]),
            "partitions": [Partition(**partition) for partition in fields["partitions"]],
            "alerts": [Alert(**alert) for alert in fields["alerts"]],
        }
        return cls(**fields | nested)

    @property
    def members(self) -> set[int]:
        return set(self.racks)

    @cached_property
    def unscraped(self) -> set[int]:
        return {*self.down, *self.hidden}

    @property
    def is_controller_scraped(self) -> bool:
        return self.controller is not None and self.controller not in self.unscraped

    @cached_property
    def out_of_sync(self) -> set[int]:
        """The brokers with a replica outside its ISR, including one that a move is adding."""
        return {broker for one in self.partitions for broker in one.replicas if broker not in one.isr}

    @cached_property
    def is_whole(self) -> bool:
        has_all_brokers = self.controller is not None and not self.silent and self.members <= set(self.unfenced)
        return has_all_brokers and not any(one.is_offline or one.missing for one in self.partitions)

    @cached_property
    def has_replicas_at_risk(self) -> bool:
        """Whether one rack has so many replicas of a partition that its loss would stop the writes."""
        with_spare = [one for one in self.partitions if len(one.replicas) > one.required]
        return any(self._outside_largest_rack(one.replicas) < one.required for one in with_spare)

    @property
    def has_voters_at_risk(self) -> bool:
        return bool(self.voters) and self._outside_largest_rack(self.voters) <= len(self.voters) // 2

    @cached_property
    def has_fault(self) -> bool:
        """Whether anything is going on but an operation that makes progress."""
        operation = self.operation or Operation("")
        has_unplanned_stop = any(broker != operation.restarting for broker in self.down)
        is_impaired = bool(self.hidden or self.cut or self.slow or self.full)
        return has_unplanned_stop or is_impaired or operation.is_blocked or self.has_replicas_at_risk

    def _outside_largest_rack(self, brokers: list[int]) -> int:
        racks = [self.racks[broker] for broker in brokers if broker in self.racks]
        return len(brokers) - max(map(racks.count, racks), default=0)


@dataclass
class AlertHistory:
    """The moments of a run in order. With `has_client_faults`, the transactional clients are under attack too."""

    moments: list[Moment]
    has_client_faults: bool = False

    @cached_property
    def _times(self) -> list[float]:
        return [moment.t for moment in self.moments]

    def between(self, begin: float, end: float) -> list[Moment]:
        return self.moments[bisect_left(self._times, begin) : bisect_right(self._times, end)]

    def when(self, t: float) -> str:
        """Names a time for a finding."""
        return f"{t - self.moments[0].t:.0f} s after the first sample"

    def stretches(self, keys: Callable[[Moment], Iterable[Key]]) -> Iterator[tuple[Key, list[Moment]]]:
        """Each longest run of consecutive moments for which `keys` yields the same key."""
        running: dict[Key, list[Moment]] = {}
        for moment in self.moments:
            current = dict.fromkeys(keys(moment))
            for key in [key for key in running if key not in current]:
                yield key, running.pop(key)
            for key in current:
                running.setdefault(key, []).append(moment)
        yield from running.items()

    @cached_property
    def disturbed(self) -> set[float]:
        """The times from each fault until the cluster is whole again."""
        times, is_disturbed = set(), False
        for moment in self.moments:
            is_disturbed = moment.has_fault or (is_disturbed and not moment.is_whole)
            if is_disturbed:
                times.add(moment.t)
        return times
