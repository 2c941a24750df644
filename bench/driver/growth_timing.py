"""Times the operations of one subject of the growth benchmark."""

import functools
import random
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from harness.waiting import eventually

from . import proc, systems
from .console_broker import Console
from .traffic import Numbers

IDLE_CORES = 0.05
WRITTEN_BYTES = 500_000_000


class Bench:
    """Times operations on one broker. Each figure is the CPU time of the broker and of the commands together."""

    def __init__(self, console: Console, size: int, rng: random.Random) -> None:
        self.console, self.broker, self.size, self.rng = console, console.broker, size, rng
        self.seconds: Numbers = {}

    def _is_idle(self) -> bool:
        with proc.Cost(self.broker.pid) as cost:
            time.sleep(0.05)
        return bool(cost.cpu < IDLE_CORES * cost.seconds)

    def time(self, name: str, operation: Callable[[], object], *, writes: bool = False) -> None:
        """What earlier operations have left to do in the background does not count."""
        eventually(self._is_idle, 60)
        if writes:
            systems.back_pages(WRITTEN_BYTES)
        before = proc.children_cpu_seconds()
        with proc.Cost(self.broker.pid) as cost:
            operation()
        self.seconds[name] = cost.cpu + proc.children_cpu_seconds() - before

    def command(self, name: str, words: list[str], source: str | None = None) -> None:
        """The output goes to the file `name`, and the input comes from the file `source`."""
        folder = self.broker.folder
        with (folder / source if source else Path("/dev/null")).open("rb") as read, (folder / name).open("wb") as out:
            run = functools.partial(subprocess.run, words, stdin=read, stdout=out, check=True, timeout=600)
            self.time(name, run, writes=source is not None or name.startswith("consume"))

    def ottla(self, name: str, *words: str, source: str | None = None) -> None:
        self.command(name, [self.broker.binary(), *words, "-b", self.broker.bootstrap], source)

    def kcat(self, name: str, *words: str, source: str | None = None) -> None:
        self.command(f"{name}_kcat", ["kcat", "-b", self.broker.bootstrap, *words], source)

    def prepare(self, *words: str) -> None:
        """Runs a command without timing it."""
        command = [self.broker.binary(), *words, "-b", self.broker.bootstrap]
        subprocess.run(command, capture_output=True, check=True, timeout=600)

    def page(self, name: str, path: str) -> None:
        self.time(name, lambda: self.console.read(path))

    def expect_lines(self, *names: str) -> None:
        for name in names:
            lines = (self.broker.folder / name).read_bytes().count(b"\n")
            assert lines == self.size, f"{name} has printed {lines} of {self.size} lines"

    def names(self, kind: str) -> list[str]:
        return sorted(f"{kind}-{self.rng.getrandbits(48):012x}" for _ in range(self.size))
