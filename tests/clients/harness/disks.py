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


def block_disk(mebibytes):
    """An ext4 file system on a loop device until the test ends. Unlike a tmpfs, it can be frozen and evicted."""
    folder = Path(tempfile.mkdtemp(prefix="ottla-block-"))
    image, mount = folder / "image", folder / "mount"
    mount.mkdir()

    def unmount():
        subprocess.run(["umount", "-l", mount], check=False)
        shutil.rmtree(folder, ignore_errors=True)

    evidence.after_test(unmount)
    for command in (["mkfs.ext4", "-q", "-b", "4096", image, f"{mebibytes}m"], ["mount", "-o", "loop", image, mount]):
        if not shutil.which(command[0]) or subprocess.run(command, check=False, capture_output=True).returncode != 0:
            pytest.skip("a loop device cannot be mounted here")
    return mount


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
