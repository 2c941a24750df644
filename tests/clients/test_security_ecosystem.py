"""Runs the commands of docs/develop/connect.md against Kafka Connect and Karapace. Only their ports are replaced."""

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import urllib.request
from pathlib import Path

import pytest

from harness import brokers
from harness.applications import karapace
from harness.schema import libs_dir
from harness.tools import complete, java_command
from harness.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.ottla_only("Ottla's own commands"), pytest.mark.timeout(900)]

PAGE = Path(__file__).resolve().parents[2] / "docs/develop/connect.md"
DEADLINE_SECONDS = 180


class SecuredBroker(brokers.Ottla):
    def command(self):
        return [self.binary(), "broker", "--secure", "--listen", self.bootstrap, "--http", "none"]

    def wait_ready(self, timeout=60):
        eventually(lambda: "OTTLA_COMMAND_CONFIG" in self.output(), timeout)


class Terminal:
    """Runs the page's blocks in the broker's directory, each after the block that sets the variables."""

    def __init__(self, broker):
        self.folder, self.port = broker.folder, broker.ports[1]
        ports = {"9092": broker.ports[0], "8081": self.port, "8083": self.port}
        self.page = re.sub("|".join(ports), lambda match: str(ports[match[0]]), PAGE.read_text())
        (self.folder / "bin").mkdir()
        self.environment = {"PATH": f"{self.folder}/bin:{os.environ['PATH']}", "KAFKA_HOME": str(self.folder)}
        self.install("ottla", [broker.binary()])

    def install(self, name, command):
        path = self.folder / "bin" / name
        path.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        path.chmod(0o755)

    def blocks(self, heading):
        section = self.page.split(f"# {heading}\n")[1].partition("\n##")[0]
        return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)

    def shell(self, block):
        return ["bash", "-euo", "pipefail", "-c", self.blocks("Before you begin")[0] + block]

    def run(self, block):
        done = complete(self.shell(block), timeout=DEADLINE_SECONDS, cwd=self.folder, env=self.environment)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    @contextlib.contextmanager
    def serving(self, block):
        """Runs a block that ends with a server, and stops that with SIGTERM. Yields a function that waits."""
        process = subprocess.Popen(
            self.shell(block),
            cwd=self.folder,
            env=self.environment,
            start_new_session=True,
            preexec_fn=brokers.die_with_parent,
        )

        def wait_until(condition):
            value = eventually(lambda: process.poll() is not None or condition(), DEADLINE_SECONDS, pause=0.5)
            assert process.poll() is None, "the server has exited"
            return value

        try:
            yield wait_until
            process.terminate()
            process.wait(DEADLINE_SECONDS)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def get(self, path):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}{path}", timeout=30) as response:
            return json.load(response)


@pytest.fixture
def terminal():
    with SecuredBroker() as broker:
        yield Terminal(broker)


def test_connect_copies_a_file_and_resumes_after_a_restart(terminal):
    # Maven Central has Kafka's jars, but not the script that starts this class.
    terminal.install("connect-distributed.sh", java_command("org.apache.kafka.connect.cli.ConnectDistributed"))
    (terminal.folder / "libs").symlink_to(libs_dir())
    prepare, worker = terminal.blocks("Start a worker")
    copy = terminal.folder / "out.txt"
    terminal.run(prepare)
    with terminal.serving(worker) as wait_until:
        wait_until(lambda: terminal.get("/health"))
        terminal.run(*terminal.blocks("Add connectors"))
        wait_until(lambda: copy.read_text() == "good morning\n")

    terminal.run("echo 'good night' >>in.txt")
    with terminal.serving(worker) as wait_until:
        wait_until(lambda: "good night\n" in copy.read_text())
        assert copy.read_text() == "good morning\ngood night\n"
        terminal.run("ottla acl remove --principal User:source --operation write --topic lines; echo more >>in.txt")
        wait_until(lambda: "TopicAuthorizationException" in str(terminal.get("/connectors/source/status")))

    stored = terminal.run("ottla consume connect-configs --from-beginning --until-end")
    assert "FileStreamSink" in stored and (terminal.folder / "passwords/sink").read_text() not in stored


def test_the_registry_keeps_a_schema_across_a_restart(terminal):
    karapace.skip_if_missing()
    terminal.install("python3", [karapace.PYTHON])
    prepare, registry = terminal.blocks("Start the registry")
    terminal.run(prepare)
    with terminal.serving(registry) as wait_until:
        wait_until(lambda: terminal.get("/master_available")["master_available"])
        registered = json.loads(terminal.run(*terminal.blocks("Register a schema")))

    with terminal.serving(registry) as wait_until:
        latest = wait_until(lambda: terminal.get("/subjects/orders-value/versions/latest"))
        assert latest["id"] == registered["id"] and "string" in latest["schema"]
