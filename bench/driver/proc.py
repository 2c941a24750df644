"""Reads a process's CPU time, memory and thread count."""

import os
import resource
import time
from pathlib import Path

MEGABYTE = 1e6


def cpu_seconds(pid):
    """User and system CPU seconds of a process with all its threads, including those that have exited."""
    # This is the clock that clock_getcpuclockid(3) returns.
    return time.clock_gettime(~pid << 3 | 2)


def memory(pid):
    """(resident, proportional) megabytes; proportional leaves out what is shared with other processes."""
    resident = proportional = 0.0
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Rss:"):
            resident = int(line.split()[1]) * 1024 / MEGABYTE
        elif line.startswith("Pss:"):
            proportional = int(line.split()[1]) * 1024 / MEGABYTE
    return resident, proportional


def _megabytes(path: str, field: str) -> float:
    return int(Path(path).read_text().split(f"{field}:")[1].split()[0]) * 1024 / MEGABYTE


def anonymous_memory(pid: int) -> float:
    """The resident megabytes without the pages of the binary and of other files."""
    return _megabytes(f"/proc/{pid}/smaps_rollup", "Anonymous")


def peak_memory(pid: int) -> float:
    """The most resident megabytes since the start, or since `reset_peak_memory`."""
    return _megabytes(f"/proc/{pid}/status", "VmHWM")


def reset_peak_memory(pid: int) -> float:
    """Lowers the peak to the megabytes that are resident now, and returns them."""
    Path(f"/proc/{pid}/clear_refs").write_text("5")
    return peak_memory(pid)


def children_cpu_seconds() -> float:
    """User and system CPU seconds of this process's children that have exited."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def steal_seconds():
    """The time for which a hypervisor has withheld the machine's CPUs since it booted."""
    with open("/proc/stat") as stat:
        return int(stat.readline().split()[8]) / os.sysconf("SC_CLK_TCK")


class Cost:
    """CPU seconds and wall seconds of processes over a `with` block, and the machine's steal time."""

    def __init__(self, *pids):
        self.pids = pids

    def __enter__(self):
        self._cpu = sum(cpu_seconds(pid) for pid in self.pids)
        self._steal = steal_seconds()
        self._begin = time.monotonic()
        return self

    def __exit__(self, *_):
        self.seconds = time.monotonic() - self._begin
        self.cpu = sum(cpu_seconds(pid) for pid in self.pids) - self._cpu
        self.steal = steal_seconds() - self._steal


def machine():
    """One line about the machine."""
    model = next(
        (line.split(":", 1)[1].strip() for line in Path("/proc/cpuinfo").read_text().splitlines() if "model name" in line),
        "unknown CPU",
    )
    total = next(line for line in Path("/proc/meminfo").read_text().splitlines() if line.startswith("MemTotal"))
    gigabytes = int(total.split()[1]) / 1e6
    load = Path("/proc/loadavg").read_text().split()[0]
    return f"{os.cpu_count()} x {model}, {gigabytes:.0f} GB, Linux {os.uname().release}, load at the start {load}"
