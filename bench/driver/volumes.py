"""Volumes with limited bandwidth: a file system on a loop device, and a control group. They need root."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

V1, V2 = Path("/sys/fs/cgroup/blkio"), Path("/sys/fs/cgroup")


@dataclass(frozen=True)
class Volume:
    path: Path
    group: Path

    def limit(self, pid: int, bytes_per_second: int) -> None:
        """Limits a process in each direction. Version 1 of control groups exempts background writeback."""
        number = self.path.stat().st_dev
        device = f"{os.major(number)}:{os.minor(number)}"
        if self.group.parent == V1:
            for direction in ("read", "write"):
                (self.group / f"blkio.throttle.{direction}_bps_device").write_text(f"{device} {bytes_per_second}")
        else:
            (self.group / "io.max").write_text(f"{device} rbps={bytes_per_second} wbps={bytes_per_second}")
        (self.group / "cgroup.procs").write_text(str(pid))

    def evict_logs(self) -> None:
        """Drops the segments from the page cache, so that reading them takes the volume's bandwidth."""
        for segment in self.path.rglob("*.log"):
            with segment.open("rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def log_bytes(self) -> int:
        return sum(segment.stat().st_size for segment in self.path.rglob("*.log"))


@contextlib.contextmanager
def volume(path: Path, size_bytes: int) -> Iterator[Volume]:
    """Mounts an empty volume at `path`. The limited process must have ended before the context does."""
    image = path.with_suffix(".img")
    group = (V1 if V1.exists() else V2) / f"ottla-bench-{os.getpid()}-{path.name}"
    with contextlib.ExitStack() as stack:
        group.mkdir()
        stack.callback(group.rmdir)
        path.mkdir()
        with image.open("wb") as file:
            file.truncate(size_bytes)
        subprocess.run(["mkfs.ext4", "-q", "-F", image], check=True)
        subprocess.run(["mount", "-o", "loop,noatime", image, path], check=True)
        stack.callback(lambda: subprocess.run(["umount", "--lazy", path], check=True))
        image.unlink()
        yield Volume(path, group)
