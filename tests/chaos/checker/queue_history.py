"""The history of a share group. The producer's events are those of `history`, and a delayed `send` has a time `due`.

| op | fields | meaning |
|---|---|---|
| `delivered` | p, r: [[offset, id, verdict], ...], since | records of a fetch that was sent at `since` or later |
| `confirmed`, `unconfirmed` | p | the verdicts of the worker's last delivery took effect; may have taken effect |

A verdict is `accept`, `release` or `reject`, and is sent after its event is written.
"""

from collections import defaultdict
from dataclasses import dataclass, field
from math import inf

from .history import History


@dataclass
class Delivery:
    """One record at one worker. `confirmed` is infinite if the outcome of the verdict is unknown."""

    worker: str
    partition: int
    offset: int
    name: str
    verdict: str
    fetched_since: float
    received: float
    confirmed: float = inf

    @property
    def is_confirmed(self) -> bool:
        return self.confirmed < inf

    def __str__(self) -> str:
        return f"{self.name} at {self.partition}@{self.offset} ({self.worker}, {self.received:.3f})"


@dataclass
class QueueHistory(History):
    """All times and durations are in seconds."""

    # The ids of the records in the dead-letter topic.
    dead_letters: set[str] = field(default_factory=set)
    # The group's final start offset in each partition.
    start_offsets: dict[int, int] = field(default_factory=dict)
    # The begin, the end and the error of each period in which a broker's clock was wrong.
    clock_steps: list[tuple[float, float, float]] = field(default_factory=list)
    retry_backoff: float = 0.0
    broker_session_timeout: float = 0.0

    def __post_init__(self) -> None:
        super().__post_init__()
        self.deliveries: list[Delivery] = []
        self.by_record: dict[tuple[int, int], list[Delivery]] = defaultdict(list)
        pending = {}
        for event in self.of("delivered", "confirmed"):
            key = event["client"], event["p"]
            if event["op"] == "delivered":
                pending[key] = [Delivery(*key, *row, event["since"], event["t"]) for row in event["r"]]
                self.deliveries += pending[key]
            else:
                for delivery in pending.pop(key, []):
                    delivery.confirmed = event["t"]
        for delivery in self.deliveries:
            self.by_record[delivery.partition, delivery.offset].append(delivery)

    def clock_errors(self, begin: float, end: float) -> list[float]:
        """How far the brokers' clocks were ahead within a period, including 0 for the correct ones."""
        return [0.0, *(error for first, last, error in self.clock_steps if first <= end and begin <= last)]

    def confirmed(self, *verdicts: str) -> list[Delivery]:
        return [one for one in self.deliveries if one.is_confirmed and one.verdict in verdicts]

    def others(self, delivery: Delivery) -> list[Delivery]:
        """The other deliveries of the same record."""
        return [one for one in self.by_record[delivery.partition, delivery.offset] if one is not delivery]
