"""The shapes of the production loads, and the programs that generate them."""

import contextlib
import dataclasses
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from . import proc, systems

Numbers = dict[str, float]


@dataclasses.dataclass(frozen=True)
class Shape:
    """`rate` counts the records a second of all producers. Each consumer reads everything."""

    rate: int
    partitions: int = 6
    producers: int = 1
    consumers: int = 1
    record_bytes: int = 1000
    linger_ms: int = 0

    def scaled(self, factor: float) -> Shape:
        return dataclasses.replace(self, rate=max(1, round(self.rate * factor)))


SHAPES = {
    "live": Shape(500),
    "fan-out": Shape(200, consumers=50),
    "services": Shape(2000, partitions=12, producers=200, record_bytes=300),
    "stream": Shape(20_000, partitions=100, producers=4, linger_ms=1),
}


def prefixed(scenario: str, numbers: Numbers) -> Numbers:
    return {f"{scenario.replace('-', '_')}_{key}": value for key, value in numbers.items()}


def _words(shape: Shape | None, **flags: object) -> list[str]:
    fields = dataclasses.asdict(shape) if shape else {}
    return [f"{key.replace('_', '-')}={value}" for key, value in {**fields, **flags}.items()]


@contextlib.contextmanager
def started(shape: Shape | None, **flags: object) -> Iterator[subprocess.Popen[str]]:
    """Runs the Go client until the context ends."""
    with systems.started("OTTLA_BENCH_TRAFFIC", *(f"-{word}" for word in _words(shape, **flags))) as client:
        yield client


def measure(
    shape: Shape, during: contextlib.AbstractContextManager[object] | None = None, /, **flags: object
) -> Numbers:
    """Runs a steady load. `during` is entered after the warm-up, and left before outstanding records are awaited."""
    with started(shape, **flags) as client:
        systems.next_report(client)
        with during or contextlib.nullcontext():
            systems.next_report(client)
        return dict(systems.next_report(client))


def lower_bound(shape: Shape, seconds: float, parent: Path) -> Numbers:
    """The cost of a load to three processes that do only the unavoidable work."""
    with tempfile.TemporaryDirectory(dir=parent) as folder, contextlib.ExitStack() as stack:
        program = "OTTLA_BENCH_UNAVOIDABLE"
        replicas = {}
        for number in range(3):
            replica = stack.enter_context(systems.started(program, "replica", *_words(shape, dir=f"{folder}/{number}")))
            replicas[systems.next_report(replica)["address"]] = replica
        for address, replica in replicas.items():
            print(*(replicas.keys() - {address}), sep="\n", file=replica.stdin, flush=True)
        words = _words(shape, to=",".join(replicas), records=round(shape.rate * seconds))
        clients = stack.enter_context(systems.started(program, "clients", *words))
        systems.next_report(clients)
        with proc.Cost(*(replica.pid for replica in replicas.values())) as cost:
            requests = systems.next_report(clients)
        return {"cores": cost.cpu / cost.seconds, **requests}
