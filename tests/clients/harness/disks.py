"""Small dedicated file systems that tests can fill. They need root."""

import contextlib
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
