"""Brokers to start, stop, kill and start again: ours, and Apache Kafka's as the reference.

A test never asks which of the two it has, except to skip what only one of them can do.
"""

import contextlib
import ctypes
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from . import evidence, schema, secure_suite
from .exits import ExitWatch, UnexpectedExit
from .waiting import eventually
from .wire import Wire

CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qg"


# A Kubernetes on this machine diverts or rejects connections to these ports, although they can be bound.
NODE_PORTS = range(30_000, 32_768)
_handed_out = set()


def free_ports(count):
    """Returns unused ports outside of the kernel's ephemeral range.

    An outgoing connection could take an ephemeral port before the broker listens on it."""
    lowest_given = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    found = []
    # Tests that run in parallel use disjoint ports, because a stopped broker's port looks free.
    worker, workers = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:]), int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", 1))
    for port in random.sample(range(min(10_000, lowest_given // 2) + worker, lowest_given, workers), k=50 * count):
        if port not in NODE_PORTS and port not in _handed_out and _is_free(port):
            found.append(port)
            _handed_out.add(port)
        if len(found) == count:
            return found
    raise RuntimeError(f"no {count} free ports below {lowest_given}")


def _is_free(port):
    with socket.socket() as item:
        item.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            item.bind(("127.0.0.1", port))
        except OSError:
            return False
        return True


def clean_environment():
    """Our own environment without OTTLA_...: the broker reads settings from there."""
    return {key: value for key, value in os.environ.items() if not key.startswith("OTTLA_")}


_LIBC = ctypes.CDLL(None)
_PR_SET_PDEATHSIG = 1


def die_with_parent():
    """Makes the child exit with the thread that started it, so that a killed run leaves no brokers."""
    _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


class StartFailed(RuntimeError):
    """The broker ended or did not answer in time; the text ends with its output."""


# The brokers that have been launched and whose files have not been removed.
launched = []


def for_each(brokers, action):
    """Applies `action` to every broker, even if it raises for some."""
    with contextlib.ExitStack() as stack:
        for broker in brokers:
            stack.callback(action, broker)


def keep_files(test, brokers):
    """Copies the logs, settings and data directories to a folder of OTTLA_TEST_KEEP, and returns it."""
    logs, folders = {}, {}
    for broker in brokers:
        name = f"broker-{broker.node_id}-{broker.folder.name}"
        logs |= {f"{name}/{path.name}": path for path in (broker.log_path, broker.config_path)}
        folders |= {f"{name}/data-{index}": folder for index, folder in enumerate(broker.data_dirs)}
    return evidence.keep(test, logs, folders)


class Broker:
    """One broker process with its own folder. Settings use Kafka's keys.

    `check_exit`, `restart` and `destroy` raise UnexpectedExit if a process of this broker has panicked, or has ended
    other than cleanly after `signal`, `stop` or `kill`. A test that expects another exit calls `wait_exit`.
    """

    flavour = ""
    start_timeout = 60.0

    def __init__(self, settings=None, folder=None, data_dirs=None, environment=None, node_id=1):
        self.node_id = node_id
        self.owns_folder = folder is None
        self.folder = Path(folder or tempfile.mkdtemp(prefix="ottla-test-"))
        self.folder.mkdir(parents=True, exist_ok=True)
        self.ports = free_ports(3)
        self.bootstrap = f"127.0.0.1:{self.ports[0]}"
        self.data_dirs = [Path(item) for item in (data_dirs or [self.folder / "data"])]
        self.settings = {**secure_suite.BROKER_SETTINGS, **(settings or {})}
        self.environment = dict(environment or {})
        # The SSLContext with which `wire` connects, if the first listener uses TLS.
        self.tls = None
        self.process = None
        self.log_path = self.folder / "broker.log"
        # Whether the latest process has panicked or ended unasked.
        self.has_crashed = False
        self._watch, self._unreported = None, []

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self.destroy()
            raise

    def __exit__(self, *_):
        self.destroy()

    # Subclasses implement the following methods.

    def properties(self):
        """All settings of this broker."""
        raise NotImplementedError

    def command(self):
        """The command line that starts the broker."""
        raise NotImplementedError

    def format(self):
        """Prepares a new data directory where the flavour wants that."""

    # Tests use the following methods.

    @property
    def config_path(self):
        """The properties file the broker is started with."""
        return self.folder / "server.properties"

    def write_config(self):
        """Writes the properties file."""
        lines = [f"{key}={value}" for key, value in {**self.properties(), **self.settings}.items()]
        self.config_path.write_text("\n".join(lines) + "\n")

    def launch(self):
        """Starts the process without waiting for it."""
        self._inspect()
        self.write_config()
        self.format()
        self._watch, self.has_crashed = ExitWatch(self.log_path), False
        if self not in launched:
            launched.append(self)
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(
                self.command(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                cwd=self.folder,
                env={**clean_environment(), **self.environment},
                start_new_session=True,
                preexec_fn=die_with_parent,
            )
        return self

    def start(self):
        """Starts the process and waits for its first answered Metadata."""
        self.launch()
        self.wait_ready()
        return self

    def wait_ready(self, timeout=None):
        """Waits until Metadata names this broker as controller or member; returns the seconds it took."""
        begin = time.monotonic()
        end = begin + (timeout or self.start_timeout)
        while time.monotonic() < end:
            if self.process.poll() is not None:
                raise StartFailed(f"ended with {self.wait_exit()}\n{self.output()}")
            with contextlib.suppress(OSError, AssertionError, ValueError):
                with self.wire(timeout=2) as wire:
                    if wire.call("Metadata", version=9, Topics=[])["Brokers"]:
                        return time.monotonic() - begin
            time.sleep(0.02)
        raise StartFailed(f"no answer in time\n{self.output()}")

    def output(self, lines=60):
        """The end of what the broker printed."""
        with contextlib.suppress(FileNotFoundError):
            return "\n".join(self.log_path.read_text(errors="replace").splitlines()[-lines:])
        return ""

    @property
    def pid(self):
        return self.process.pid

    @property
    def is_running(self):
        """Whether the process is alive."""
        return self.process is not None and self.process.poll() is None

    def signal(self, number):
        """Sends a signal to the process. After SIGSTOP has returned, the process does no more work."""
        if self._watch and self.is_running:
            self._watch.note_signal(number)
        self.process.send_signal(number)
        if number == signal.SIGSTOP:
            # One thread receives the signal and stops the others, which keep serving until that thread is scheduled.
            eventually(lambda: not self.is_running or not self._has_active_thread(), pause=0.001)

    def _has_active_thread(self):
        """Whether a thread is running, or in a sleep from which a request would wake it."""
        stats = [path.read_text() for path in Path(f"/proc/{self.pid}/task").glob("*/stat")]
        return any(stat.rpartition(") ")[2][0] in "RS" for stat in stats)

    def wait_exit(self, timeout=60.0):
        """Waits for an exit that the test expects, and returns its code. A panic or another crash still raises."""
        code = self.process.wait(timeout)
        if self._watch:
            self._watch.expect(code)
        self.check_exit()
        return code

    def check_exit(self):
        """Raises UnexpectedExit for the panics and unasked exits since the last check."""
        self._inspect()
        if self._unreported:
            problems, self._unreported = self._unreported, []
            raise UnexpectedExit("\n".join(problems))

    def _inspect(self):
        if self._watch and self.process and (problem := self._watch.problem(self.process.poll())):
            self.has_crashed = True
            self._unreported.append(f"broker {self.node_id} {problem}\n{self.output(30)}")

    def stop(self, timeout=60.0):
        """SIGTERM; returns (seconds, exit code)."""
        begin = time.monotonic()
        self.signal(signal.SIGTERM)
        code = self.process.wait(timeout)
        return time.monotonic() - begin, code

    def kill(self):
        """Sends SIGKILL and waits for the exit."""
        if self.is_running:
            self.signal(signal.SIGKILL)
            self.process.wait()

    def restart(self):
        """Starts again after a stop or a kill, on the same ports and data."""
        assert not self.is_running
        self.check_exit()
        return self.start()

    def partition_dir(self, topic, partition=0):
        """The folder of a partition."""
        for folder in self.data_dirs:
            if (folder / f"{topic}-{partition}").is_dir():
                return folder / f"{topic}-{partition}"
        raise FileNotFoundError(f"{topic}-{partition} in {self.data_dirs}")

    def segments(self, topic, partition=0):
        """The .log files of a partition, oldest first."""
        return sorted(self.partition_dir(topic, partition).glob("*.log"))

    def lose_flush_journal(self):
        """Keeps a broker that was killed from repairing what a test does to its latest records."""
        for folder in self.data_dirs:
            for path in folder.glob(".ottla_flush_journal*"):
                path.unlink()

    def wire(self, **options):
        """Opens a raw protocol connection."""
        return Wire(self.bootstrap, **{"tls": self.tls, **options})

    def resident_bytes(self):
        """Resident memory of the process."""
        for line in Path(f"/proc/{self.pid}/status").read_text().splitlines():
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) * 1024
        return 0

    def destroy(self):
        """Kills the process, removes the folder, and raises if the broker has crashed.

        Without the plugin `supervision`, OTTLA_TEST_KEEP gets the broker's files if an exception is under way.
        """
        self.kill()
        try:
            self.check_exit()
        finally:
            if evidence.postponed is None and sys.exc_info()[0]:
                keep_files(self.folder.name, [self])
            evidence.after_test(self._remove)

    def _remove(self):
        if self in launched:
            launched.remove(self)
        if self.owns_folder:
            shutil.rmtree(self.folder, ignore_errors=True)


class Ottla(Broker):
    """`ottla broker --config server.properties`."""

    flavour = "ottla"
    start_timeout = 20.0

    @staticmethod
    def binary():
        """The binary under test."""
        return os.environ["OTTLA_BIN"]

    def properties(self):
        return {
            "node.id": self.node_id,
            "listeners": f"PLAINTEXT://{self.bootstrap}",
            "advertised.listeners": f"PLAINTEXT://{self.bootstrap}",
            "log.dirs": ",".join(str(item) for item in self.data_dirs),
            "ottla.http.listener": f"127.0.0.1:{self.ports[1]}",
        }

    @property
    def http(self):
        """The address of metrics and health."""
        return f"http://127.0.0.1:{self.ports[1]}"

    def command(self):
        return [self.binary(), "broker", "--config", str(self.config_path)]


class Kafka(Broker):
    """Apache Kafka as one combined broker and controller."""

    flavour = "kafka"
    start_timeout = 120.0

    def properties(self):
        controller = f"127.0.0.1:{self.ports[2]}"
        return {
            "process.roles": "broker,controller",
            "node.id": self.node_id,
            "controller.quorum.voters": f"{self.node_id}@{controller}",
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{self.bootstrap},CONTROLLER://{controller}",
            "advertised.listeners": f"PLAINTEXT://{self.bootstrap}",
            "log.dirs": ",".join(str(item) for item in self.data_dirs),
            "log.initial.task.delay.ms": 200,
            "offsets.topic.replication.factor": 1,
            "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1,
            "share.coordinator.state.topic.replication.factor": 1,
            "share.coordinator.state.topic.min.isr": 1,
        }

    @staticmethod
    def java(*arguments):
        """A Java command line with Kafka's jars."""
        return ["java", "-Xmx512m", "-Xms256m", "-cp", f"{schema.libs_dir()}/*", *arguments]

    def format(self):
        if all((item / "meta.properties").exists() for item in self.data_dirs):
            return
        arguments = ["format", "-g", "-t", CLUSTER_ID, "-c", str(self.config_path)]
        subprocess.run(
            self.java("kafka.tools.StorageTool", *arguments),
            check=True,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )

    def command(self):
        return self.java("kafka.Kafka", str(self.config_path))


def flavour():
    """The class of the broker under test."""
    return {"ottla": Ottla, "kafka": Kafka}[os.environ.get("OTTLA_TEST_BROKER", "ottla")]
