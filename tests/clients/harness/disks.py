"""Small dedicated file systems that tests can fill. They need root."""

import contextlib
import os
import shutil
import resource
import subprocess
import tempfile
from pathlib import Path

import pytest

from . import evidence


@contextlib.contextmanager
def small_disk(mebibytes):
    """A tmpfs of its own size. It stays mounted until the test ends, because a broker exits without its disk."""
    folder = tempfile.mkdtemp(prefix="ottla-small-")
    done = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={mebibytes}m", "tmpfs", folder], check=False, capture_output=True
    )
    if done.returncode != 0:
        shutil.rmtree(folder)
        pytest.skip("mounting is not allowed here")

    def unmount():
        subprocess.run(["umount", "-l", folder], check=False)
        shutil.rmtree(folder, ignore_errors=True)

    try:
        yield Path(folder)
    finally:
        evidence.after_test(unmount)


def block_disk(mebibytes, kind="ext4"):
    """An ext4 or XFS file system on a loop device until the test ends. Unlike a tmpfs, it can be frozen and evicted."""
    folder = Path(tempfile.mkdtemp(prefix="ottla-block-"))
    image, mount = folder / "image", folder / "mount"
    mount.mkdir()

    def unmount():
        subprocess.run(["umount", "-l", mount], check=False)
        shutil.rmtree(folder, ignore_errors=True)

    evidence.after_test(unmount)
    with image.open("wb") as file:
        file.truncate(mebibytes << 20)
    options = ["-b", "4096"] if kind == "ext4" else []
    for command in ([f"mkfs.{kind}", "-q", *options, image], ["mount", "-o", "loop", image, mount]):
        if not shutil.which(command[0]) or subprocess.run(command, check=False, capture_output=True).returncode != 0:
            pytest.skip("a loop device cannot be mounted here")
    return mount


def overlay_on(mount):
    """An overlay file system, like the root of a container. It is unmounted with its `block_disk`."""
    for name in ("lower", "upper", "work", "merged"):
        (mount / name).mkdir()
    layers = "lowerdir=lower,upperdir=upper,workdir=work"
    subprocess.run(["mount", "-t", "overlay", "-o", layers, "overlay", "merged"], cwd=mount, check=True)
    return mount / "merged"


@contextlib.contextmanager
def stalled(mount, broker, direction):
    """The device of a `block_disk` completes no "read" or no "write" of this broker. The page cache still works."""
    first_version = Path("/sys/fs/cgroup/blkio")
    parent = first_version if first_version.exists() else Path("/sys/fs/cgroup")
    group = parent / f"ottla-test-{broker.pid}"
    device = f"{os.major(mount.stat().st_dev)}:{os.minor(mount.stat().st_dev)}"

    def limit(bytes_per_second):
        if parent == first_version:
            (group / f"blkio.throttle.{direction}_bps_device").write_text(f"{device} {bytes_per_second or 0}")
        else:
            (group / "io.max").write_text(f"{device} {direction[0]}bps={bytes_per_second or 'max'}")

    with contextlib.ExitStack() as undo:
        group.mkdir()
        undo.callback(group.rmdir)
        (group / "cgroup.procs").write_text(str(broker.pid))
        undo.callback((parent / "cgroup.procs").write_text, str(broker.pid))
        limit(2)
        undo.callback(limit, None)
        yield


@contextlib.contextmanager
def frozen(mount):
    """Every write to a `block_disk` hangs."""
    assert mount.is_mount()
    subprocess.run(["fsfreeze", "--freeze", mount], check=True)
    try:
        yield
    finally:
        subprocess.run(["fsfreeze", "--unfreeze", mount], check=True)


def evict(folder):
    """Drops the files of a folder from the page cache."""
    for path in folder.iterdir():
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def leave_free(folder, mebibytes):
    with (folder / "ballast").open("wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(folder).free - (mebibytes << 20))


def fill(folder):
    """Uses up all free space and returns the filler file."""
    ballast = Path(folder) / "ballast"
    # A buffered file would repeat the failed write when it is closed.
    with open(ballast, "wb", buffering=0) as file, contextlib.suppress(OSError):
        while True:
            file.write(b"\0" * 65536)
    return ballast


@contextlib.contextmanager
def without_descriptors(broker):
    """The broker keeps its open files and sockets, and cannot open any other."""
    limits = resource.prlimit(broker.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(broker.pid, resource.RLIMIT_NOFILE, (0, limits[1]))
    try:
        yield
    finally:
        resource.prlimit(broker.pid, resource.RLIMIT_NOFILE, limits)


def simulate_reboot(broker):
    """Makes a stopped broker's data look as if it had been written before the machine last booted."""
    for folder in broker.data_dirs:
        (folder / ".ottla_boot").write_text("an earlier boot")
