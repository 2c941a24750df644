"""Lets every other process go first, for programs that would run on other machines.

The policy SCHED_IDLE is not enough, because Linux applies it only within a session or a control group.
"""

import contextlib
import os
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

V1 = Path("/sys/fs/cgroup/cpu")
V2 = Path("/sys/fs/cgroup")


@dataclass(frozen=True)
class IdleGroup:
    path: Path

    def add(self, pid: int) -> None:
        (self.path / "cgroup.procs").write_text(str(pid))


@contextlib.contextmanager
def created() -> Iterator[IdleGroup]:
    """The processes of the group must have ended before the context does."""
    path = (V1 if V1.exists() else V2) / f"ottla-bench-{os.getpid()}-idle"
    with contextlib.ExitStack() as stack:
        try:
            path.mkdir()
            stack.callback(path.rmdir)
            (path / "cpu.idle").write_text("1")
        except OSError as error:
            raise RuntimeError("an idle control group needs root, the cpu controller and Linux 5.15") from error
        yield IdleGroup(path)
