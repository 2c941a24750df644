"""The harness notices a crash wherever it happens, and keeps the files of a failed test."""

import os
import re
import signal
import sys
from pathlib import Path

import pytest

from harness import brokers, evidence, exits
from harness.tools import complete, in_background, run
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("tests the harness")

PANIC = "echo \"thread 'main' (7) panicked at src/main.rs:1:1:\" >&2"


class Script(brokers.Ottla):
    """A shell script in the place of a broker, because no input makes a real one panic."""

    def __init__(self, script):
        super().__init__()
        self.script = script

    def command(self):
        return ["sh", "-c", self.script]


@pytest.fixture
def reported():
    """Calls a function that must report a crash, and keeps that crash from failing this test."""

    def call(function, pattern):
        with pytest.raises(exits.UnexpectedExit, match=pattern) as caught:
            function()
        exits.raised.remove(caught.value)

    return call


def crash(broker, number=signal.SIGABRT):
    os.kill(broker.pid, number)
    broker.process.wait()


@pytest.mark.parametrize("number", [signal.SIGABRT, signal.SIGKILL, signal.SIGTERM], ids=lambda number: number.name)
@pytest.mark.parametrize("method", ["check_exit", "restart", "destroy"])
def test_an_exit_that_the_test_did_not_ask_for_is_reported_once(start_broker, reported, method, number):
    broker = start_broker()
    crash(broker, number)
    broker.kill()
    reported(getattr(broker, method), "did not ask for")
    broker.check_exit()


def test_a_later_run_does_not_hide_a_crash(start_broker, reported):
    broker = start_broker()
    crash(broker)
    assert broker.start().stop()[1] == 0
    reported(broker.destroy, "SIGABRT")


@pytest.mark.parametrize(
    ("reaction", "pattern"), [("kill -ABRT $$", "SIGABRT"), (f"{PANIC}; exit 0", "panicked"), ("exit 1", "with 1")]
)
def test_a_failure_during_a_requested_stop_is_reported(reported, reaction, pattern):
    broker = Script(f"react() {{ {reaction}; }}; trap react TERM; echo ready; while sleep 0.05; do :; done").launch()
    eventually(broker.output)
    broker.stop()
    reported(broker.destroy, pattern)


def test_a_panic_is_reported_though_the_process_is_killed_before_it_aborts(reported):
    broker = Script(f"{PANIC}; exec sleep 600").launch()
    eventually(broker.output)
    broker.log_path.unlink()
    reported(broker.destroy, "panicked at src/main.rs")


@pytest.mark.parametrize("script", ["kill -ABRT $$", "exit 101", f"{PANIC}; exit 1"])
def test_a_crash_is_never_an_expected_exit(reported, script):
    def read_to_the_end():
        with in_background(["sh", "-c", script]) as process:
            process.wait()

    broker = Script(script)
    reported(lambda: broker.launch().wait_exit(), "broker 1")
    reported(broker.start, "broker 1")
    broker.destroy()
    reported(lambda: eventually(lambda: run(["sh", "-c", script], check=False)), "sh")
    reported(read_to_the_end, "sh")


SUITE = """
import contextlib, os, signal
import pytest
from harness import brokers
from harness.cluster import Cluster
from harness.wire import create_topic

def crash(broker):
    os.kill(broker.pid, signal.SIGABRT)
    broker.process.wait()

@pytest.fixture(scope="module")
def shared():
    with brokers.Ottla() as broker:
        yield broker

def test_before(shared):
    pass

def test_shared(shared):
    crash(shared)

def test_after(shared):
    shared.wire().advertised()

def test_swallowed():
    with contextlib.suppress(Exception), Cluster() as cluster:
        crash(cluster.brokers[2])

def test_expected():
    with pytest.raises(brokers.StartFailed), brokers.Ottla({"no.such.setting": 1}):
        pass

def test_late_failure():
    with brokers.Ottla(node_id=7) as broker:
        create_topic(broker.wire(), "evidence")
    assert False
"""


def test_only_the_test_with_the_crash_fails_and_failed_tests_keep_their_files(tmp_path):
    (tmp_path / "test_inner.py").write_text(SUITE)
    (temporary := tmp_path / "tmp").mkdir()
    kept = tmp_path / "kept"
    inherited = {key: value for key, value in os.environ.items() if not key.startswith("TEST_CLIENT_")}
    own = {"PYTHONPATH": str(Path(__file__).parent), "OTTLA_TEST_KEEP": str(kept), "TMPDIR": str(temporary)}
    command = [sys.executable, "-m", "pytest", "-v", "-p", "harness.supervision", "-p", "no:cacheprovider"]
    output = complete(command, cwd=tmp_path, env=inherited | own, timeout=170).stdout
    assert re.findall(r"::test_(\w+) (PASSED|FAILED|ERROR)", output) == [
        ("before", "PASSED"),
        ("shared", "FAILED"),
        ("after", "PASSED"),
        ("swallowed", "FAILED"),
        ("expected", "PASSED"),
        ("late_failure", "FAILED"),
    ], output
    failed = {f"test_inner.py-test_{name}" for name in ("shared", "swallowed", "late_failure")}
    assert {folder.name for folder in kept.iterdir()} == failed
    (folder,) = kept.glob("*late_failure/broker-7-*")
    assert (folder / "broker.log").read_text() and list(folder.glob("data-0/evidence-0/*"))
    assert not list(temporary.glob("ottla-test-*"))


def test_a_hang_in_native_code_ends_the_run(tmp_path):
    (tmp_path / "test_inner.py").write_text(
        "import ctypes\n"
        "def test_deadlock():\n"
        "    for mutex in [ctypes.create_string_buffer(64)] * 2:\n"
        "        ctypes.CDLL(None).pthread_mutex_lock(mutex)\n"
    )
    settings = Path(__file__).with_name("pytest.ini")
    options = ["-c", settings, "--rootdir=.", "-p", "no:cacheprovider", "-n1", "--timeout=2"]
    done = complete([sys.executable, "-m", "pytest", *options, "test_inner.py"], cwd=tmp_path)
    assert done.returncode == 1 and "line 4 in test_deadlock" in done.stderr, done


def test_kept_data_is_bounded_for_each_test_and_for_the_run(tmp_path, monkeypatch):
    monkeypatch.setenv("OTTLA_TEST_KEEP", str(tmp_path / "kept"))
    monkeypatch.setattr(evidence, "MAX_BYTES_PER_TEST", 100)
    monkeypatch.setattr(evidence, "MAX_TESTS_WITH_DATA", 1)
    (data := tmp_path / "data").mkdir()
    for name, size in [("large", 95), ("small", 10)]:
        (data / name).write_bytes(bytes(size))
    first, second = (evidence.keep(test, {"log": data / "small"}, {"data": data}) for test in ("first", "second"))
    assert [path.name for path in (first / "data").iterdir()] == ["small"]
    assert (first / "omitted.txt").read_text() == "data/large 95\n"
    assert {path.name for path in second.iterdir()} == {"log", "omitted.txt"}
