"""Volumes with limited bandwidth: a file system on a loop device, and a control group. They need root."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from harness.disks import overlay_on

V1, V2 = Path("/sys/fs/cgroup/blkio"), Path("/sys/fs/cgroup")


@dataclass(frozen=True)
class Volume:
    path: Path
    # The file system of the device. With an overlay, `path` is below it.
    mount: Path
    group: Path
    image: BinaryIO

    @property
    def device(self) -> str:
        number = self.mount.stat().st_dev
        return f"{os.major(number)}:{os.minor(number)}"

    def limit(self, pid: int, bytes_per_second: int) -> None:
        """Limits a process in each direction. Version 1 of control groups exempts background writeback."""
        device = self.device
        if self.group.parent == V1:
            for direction in ("read", "write"):
                (self.group / f"blkio.throttle.{direction}_bps_device").write_text(f"{device} {bytes_per_second}")
        else:
            (self.group / "io.max").write_text(f"{device} rbps={bytes_per_second} wbps={bytes_per_second}")
        (self.group / "cgroup.procs").write_text(str(pid))

    def limit_reads(self, pid: int, bytes_per_second: int, reads_per_second: int) -> None:
        if self.group.parent == V1:
            (self.group / "blkio.throttle.read_bps_device").write_text(f"{self.device} {bytes_per_second}")
            (self.group / "blkio.throttle.read_iops_device").write_text(f"{self.device} {reads_per_second}")
        else:
            (self.group / "io.max").write_text(f"{self.device} rbps={bytes_per_second} riops={reads_per_second}")
        (self.group / "cgroup.procs").write_text(str(pid))

    def reads(self) -> tuple[int, int]:
        """The device's reads so far, counted before merging, and their bytes."""
        completed, merged, sectors = map(int, Path(f"/sys/dev/block/{self.device}/stat").read_text().split()[:3])
        return completed + merged, 512 * sectors

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Blocks all writes. A child thaws the volume when its input closes, even if this process is killed."""
        if not self.mount.is_mount():
            raise RuntimeError(f"{self.path} is not mounted, and freezing it would stop the file system around it")
        script = 'trap "" PIPE TERM; fsfreeze --freeze "$0" || exit; echo; read -r _; fsfreeze --unfreeze "$0"'
        command = ["sh", "-c", script, str(self.mount)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True) as child:
            if not (child.stdout and child.stdout.readline()):
                raise RuntimeError(f"{self.path} could not be frozen")
            yield

    def sync_image(self) -> None:
        """Writes back the loop device's file, which would otherwise happen during a measurement."""
        os.fsync(self.image.fileno())

    def evict_logs(self, pattern: str = "*.log") -> None:
        """Drops the segments from the page cache, so that reading them takes the volume's bandwidth."""
        for segment in self.path.rglob(pattern):
            with segment.open("rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def log_bytes(self) -> int:
        return sum(segment.stat().st_size for segment in self.path.rglob("*.log"))


@contextlib.contextmanager
def volume(path: Path, size_bytes: int, journal: bool = True, kind: str = "ext4") -> Iterator[Volume]:
    """Mounts an empty volume at `path`. The limited process must have ended before the context does."""
    image = path.with_suffix(".img")
    group = (V1 if V1.exists() else V2) / f"ottla-bench-{os.getpid()}-{path.name}"
    with contextlib.ExitStack() as stack:
        group.mkdir()
        stack.callback(group.rmdir)
        path.mkdir()
        file = stack.enter_context(image.open("wb"))
        file.truncate(size_bytes)
        ext4 = ["mkfs.ext4", "-F", "-O", "has_journal" if journal else "^has_journal"]
        subprocess.run([*(["mkfs.xfs"] if kind == "xfs" else ext4), "-q", image], check=True)
        subprocess.run(["mount", "-o", "loop,noatime", image, path], check=True)
        stack.callback(lambda: subprocess.run(["umount", "--lazy", path], check=True))
        image.unlink()
        yield Volume(overlay_on(path) if kind == "overlay" else path, path, group, file)


def _disk_of(folder: Path) -> Path:
    """The entry in sysfs of the whole disk that holds `folder`."""
    number = folder.stat().st_dev
    entry = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve(strict=True)
    return entry.parent if (entry / "partition").exists() else entry


def device_work(folder: Path) -> tuple[int, int, int]:
    """The writes, the flushes and the written bytes of a folder's disk so far. Linux counts a flush as a write too."""
    fields = [int(field) for field in (_disk_of(folder) / "stat").read_text().split()]
    return fields[4], fields[15], 512 * fields[6]


@contextlib.contextmanager
def limited_writes(number: int, folder: Path, writes_per_second: int, bytes_per_second: int) -> Iterator[Path]:
    """A control group whose processes share these limits on the folder's disk. They must end within the context."""
    device = (_disk_of(folder) / "dev").read_text().strip()
    group = (V1 if V1.exists() else V2) / f"ottla-bench-{os.getpid()}-{number}"
    group.mkdir()
    try:
        if group.parent == V1:
            (group / "blkio.throttle.write_iops_device").write_text(f"{device} {writes_per_second}")
            (group / "blkio.throttle.write_bps_device").write_text(f"{device} {bytes_per_second}")
        else:
            (group / "io.max").write_text(f"{device} wiops={writes_per_second} wbps={bytes_per_second}")
        yield group
    finally:
        group.rmdir()
