"""The stored rounds, and the rules by which they become figures."""

import dataclasses
import json
import re
import statistics
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
STORED = ROOT / "bench/published.json"
MIN_ROUNDS = 3
# A system sustains a load if it acknowledges this share of the rate, while this share of the machine is busy at most.
MIN_ACKNOWLEDGED_SHARE = 0.98
MAX_BUSY_SHARE = 0.9

# The value of each round, by system and by key.
Rounds = dict[str, dict[str, list[float]]]


@dataclasses.dataclass(frozen=True)
class Figure:
    """One key of a run. `paced_load` is the prefix of its load's keys, if that load has a fixed rate."""

    title: str
    run: str
    key: str
    unit: str
    factor: float = 1
    paced_load: str | None = None


@dataclasses.dataclass(frozen=True)
class Summary:
    median: float
    low: float
    high: float

    @property
    def range(self) -> str:
        return f"{number(self.low)}\N{EN DASH}{number(self.high)}"


@dataclasses.dataclass(frozen=True)
class Setup:
    """What the runs of one table have in common."""

    program: str
    machine: str
    cores: int
    peers: str


@dataclasses.dataclass(frozen=True)
class Run:
    build: str
    date: str
    setup: Setup
    rounds: Rounds


@dataclasses.dataclass(frozen=True)
class Results:
    runs: dict[str, Run]

    @staticmethod
    def load() -> Results:
        stored = json.loads(STORED.read_text())["runs"]
        return Results({name: Run(**run | {"setup": Setup(**run["setup"])}) for name, run in stored.items()})

    def setup_of(self, figures: Iterable[Figure]) -> Setup:
        """The manual names one setup for each table."""
        names = sorted({figure.run for figure in figures})
        setups = {self.runs[name].setup for name in names}
        if len(setups) != 1:
            raise ValueError(f"the runs {', '.join(names)} share a table, so measure them together")
        return setups.pop()

    def store(self) -> None:
        text = json.dumps(dataclasses.asdict(self), indent=1)
        with_short_lists = re.sub(r"\[\n[^]]*]", lambda values: json.dumps(json.loads(values[0])), text)
        STORED.write_text(with_short_lists + "\n")

    def has(self, figure: Figure, system: str) -> bool:
        return figure.key in self.runs[figure.run].rounds.get(system, {})

    def summary(self, figure: Figure, system: str) -> Summary | None:
        """Returns None if the system fell behind in any round, because the figure would then describe a backlog."""
        measured = self.runs[figure.run].rounds[system]
        values = [value * figure.factor for value in measured[figure.key]]
        if len(values) < MIN_ROUNDS:
            raise ValueError(f"{figure.key} of {system} has fewer than {MIN_ROUNDS} rounds")
        if figure.paced_load and not _sustains(measured, figure.paced_load, self.runs[figure.run].setup.cores):
            return None
        return Summary(statistics.median(values), min(values), max(values))


def _sustains(measured: dict[str, list[float]], load: str, cores: int) -> bool:
    rounds = zip(measured[f"{load}_cores"], measured[f"{load}_client_cores"], strict=True)
    busy_share = max(brokers + client for brokers, client in rounds) / cores
    return min(measured[f"{load}_sustained"]) >= MIN_ACKNOWLEDGED_SHARE and busy_share <= MAX_BUSY_SHARE


def number(value: float) -> str:
    """Rounds to two digits, or to three from 100 on."""
    rounded = float(f"{value:.3g}" if value >= 100 else f"{value:.2g}")
    return f"{rounded:,.0f}" if rounded >= 10 else f"{rounded:g}"
