"""The systems under comparison, each fresh for every measurement."""

import atexit
import contextlib
import json
import mmap
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from harness import brokers
from harness.wire import Wire


def load(*arguments):
    """Runs the load program; returns its line of JSON as a dict."""
    return _run("OTTLA_BENCH_LOAD", *arguments)


def replay(*arguments):
    """Runs the program that sends batches encoded beforehand; returns its line of JSON as a dict."""
    return _run("OTTLA_BENCH_REPLAY", *arguments)


def _run(program, *arguments, timeout=900):
    done = subprocess.run(
        [os.environ[program], *[str(item) for item in arguments]],
        capture_output=True,
        text=True,
        timeout=timeout,
        check=False,
    )
    if done.returncode != 0 or not done.stdout.strip():
        raise RuntimeError(f"{os.environ[program]} {' '.join(map(str, arguments))}: {done.stderr.strip()}")
    return json.loads(done.stdout.splitlines()[-1])


@contextlib.contextmanager
def started(program, *arguments):
    """Starts a load program that prints several lines; yields its process and kills it afterwards."""
    line = [os.environ[program], *map(str, arguments)]
    with subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as process:
        try:
            yield process
        finally:
            process.kill()


def next_report(process):
    """Waits for the next line of JSON of a started load program."""
    if line := process.stdout.readline():
        return json.loads(line)
    raise RuntimeError(f"{' '.join(process.args)}: exit code {process.wait()}")


def back_pages(count):
    """Prefaults page cache in a virtual machine by writing a file and removing it.

    A guest that returns free memory to its host pays a host page fault when it reuses a page, at five times the cost of
    the write. That cost would fall on a random system. The effect of this call lasts about two seconds."""
    path = Path(os.environ["OTTLA_BENCH_DATA"]) / "pages"
    with open(path, "wb", buffering=0) as scratch:
        block = bytes(1 << 20)
        for _ in range(count // len(block) + 1):
            scratch.write(block)
    path.unlink()


@contextlib.contextmanager
def reserved_pages(count: int) -> Iterator[Callable[[float], None]]:
    """Like `back_pages`, for longer measurements. The yielded function takes the bytes that were written so far, and
    frees the pages for the next ones."""
    ahead = 100_000_000
    with mmap.mmap(-1, count, flags=mmap.MAP_PRIVATE | mmap.MAP_POPULATE) as memory:

        def release(written: float) -> None:
            memory.madvise(mmap.MADV_DONTNEED, 0, min(count, ahead + int(written)))

        yield release


def launch(system, settings=None):
    """Starts a fresh broker of a system (`kafka` or `ottla`) without waiting for it."""
    return KINDS[system](settings, folder=new_folder(system))


def new_folder(system):
    """An empty folder for the data of a system, removed when all is measured."""
    base = os.environ["OTTLA_BENCH_DATA"]
    Path(base).mkdir(parents=True, exist_ok=True)
    folder = tempfile.mkdtemp(prefix=f"{system}-", dir=base)
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return folder


class Emptied:
    """Truncates its data files at the end instead of deleting them.

    Without a journal, ext4 skips recently freed inodes when it allocates one, which would make file creation in the
    next measurement about ten times slower."""

    def destroy(self):
        """Kills the process and empties its files."""
        super().destroy()
        for path in Path(self.folder).rglob("*"):
            if path.is_file():
                os.truncate(path, 0)


class BenchOttla(Emptied, brokers.Ottla):
    """Ottla with its default settings, except that it syncs as little as Kafka does."""

    # The words that precede the command, such as those of a profiler.
    launcher: Sequence[str] = ()

    def properties(self) -> dict[str, object]:
        return {**super().properties(), "log.flush.interval.messages": 2**63 - 1}

    def command(self) -> list[str]:
        return [*self.launcher, *super().command()]


class BenchBaseline(BenchOttla):
    """The build of Ottla that `--baseline` names."""

    @staticmethod
    def binary() -> str:
        return os.environ["OTTLA_BENCH_BASELINE"]


class BenchKafka(Emptied, brokers.Kafka):
    """Kafka with a heap and collector as its own start script has them."""

    @staticmethod
    def java(*arguments):
        heap = os.environ.get("KAFKA_HEAP", "1g")
        options = [f"-Xms{heap}", f"-Xmx{heap}", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]
        return ["java", *options, "-cp", f"{os.environ['OTTLA_BENCH_KAFKA']}/*", *arguments]


KINDS = {"kafka": BenchKafka, "ottla": BenchOttla, "baseline": BenchBaseline}


def start_and_time(broker):
    """Starts a broker; returns the seconds from the start of its process to its first answered Metadata."""
    broker.write_config()
    broker.format()
    with open(broker.log_path, "ab") as log:
        begin = time.monotonic()
        broker.process = subprocess.Popen(
            broker.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, cwd=broker.folder,
            start_new_session=True, env=brokers.clean_environment(),
        )  # fmt: skip
    return wait_answer(broker, begin)


def wait_answer(broker, begin, timeout=180):
    """Seconds from `begin` to the first Metadata that names a broker."""
    while time.monotonic() < begin + timeout:
        try:
            with Wire(broker.bootstrap, timeout=5) as wire:
                if wire.call("Metadata", version=9, Topics=[])["Brokers"]:
                    return time.monotonic() - begin
        except (OSError, ValueError):
            if broker.process.poll() is not None:
                raise RuntimeError(broker.output()) from None
            time.sleep(0.001)
    raise RuntimeError(f"no answer in {timeout} s")


class Unavoidable:
    """The program that does only what cannot be avoided, driven over loopback."""

    def __init__(self):
        self.binary = os.environ["OTTLA_BENCH_UNAVOIDABLE"]
        self.folder = tempfile.mkdtemp(prefix="unavoidable-", dir=os.environ["OTTLA_BENCH_DATA"])

    def _pair(self, server, client):
        """Runs both; returns the last line of each."""
        port = brokers.free_ports(1)[0]
        first = subprocess.Popen([self.binary, *server, f"listen=127.0.0.1:{port}"], stdout=subprocess.PIPE, text=True)
        time.sleep(0.3)
        try:
            second = subprocess.run([self.binary, *client, f"to=127.0.0.1:{port}"], check=True, stdout=subprocess.PIPE, text=True)
            return json.loads(first.communicate(timeout=60)[0].splitlines()[-1]), json.loads(second.stdout.splitlines()[-1])
        finally:
            first.kill()

    def cost(self, total_bytes, frame_bytes, slices):
        """Returns the mean cost of receiving and of sending."""
        try:
            sinks = []
            for index in range(slices):
                back_pages(total_bytes // slices)
                server = ["sink", f"dir={self.folder}/{index}"]
                sinks.append(self._pair(server, ["push", f"bytes={total_bytes // slices}", f"frame-bytes={frame_bytes}"])[0])
            sink = {key: statistics.mean(line[key] for line in sinks) for key in ("cpu_s_per_gb", "mb_per_s")}
            largest = max(Path(self.folder).glob("*/*"), key=lambda item: item.stat().st_size)
            source, _ = self._pair(
                ["source", f"file={largest}"], ["pull", f"bytes={total_bytes}", "fetch-bytes=1048576"]
            )
            return sink, source
        finally:
            shutil.rmtree(self.folder, ignore_errors=True)

    def latency(self, rate, seconds):
        """Returns the client's latency report for `sink` at a fixed rate."""
        try:
            return self._pair(["sink", f"dir={self.folder}"], ["pace", f"rate={rate}", f"seconds={seconds}"])[1]
        finally:
            shutil.rmtree(self.folder, ignore_errors=True)
