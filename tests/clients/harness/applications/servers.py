"""The processes of applications, and requests to their REST APIs."""

import json
import subprocess
import urllib.error
import urllib.request

from .. import evidence
from ..brokers import clean_environment, die_with_parent
from ..waiting import eventually

DEADLINE_SECONDS = 180
REPORTED_LOG_CHARACTERS = 4000
JAVA_LOG_AT_INFO = {"JDK_JAVA_OPTIONS": "-Dlog4j2.simplelogLevel=INFO -Dlog4j2.simplelogShowdatetime=true"}


class Server:
    """Runs one process at a time in its own folder, with a log for each start."""

    def __init__(self, folder):
        folder.mkdir()
        self.folder = folder
        self.process = None
        self.logs = []

    def start(self, command, environment=None):
        self.logs.append(self.folder / f"{self.folder.name}-{len(self.logs) + 1}.log")
        with self.logs[-1].open("wb") as log:
            self.process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                cwd=self.folder,
                env=clean_environment() | (environment or {}),
                preexec_fn=die_with_parent,
            )

    def output(self):
        """All that the latest process has printed."""
        return self.logs[-1].read_text(errors="replace")

    def wait_until(self, condition):
        """Returns the first true value of `condition`, and fails at once if the process exits."""
        try:
            value = eventually(lambda: self.process.poll() is not None or condition(), DEADLINE_SECONDS, pause=0.5)
            assert self.process.poll() is None, "the process has exited"
        except AssertionError as error:
            raise AssertionError(f"{self.folder.name}: {error}\n{self.output()[-REPORTED_LOG_CHARACTERS:]}") from error
        return value

    def stop(self):
        assert self.process.poll() is None, f"{self.folder.name} has exited unasked"
        self.process.terminate()
        self.process.wait(DEADLINE_SECONDS)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()


class Servers:
    """Kills its servers when the block ends, and keeps their logs if the block has failed."""

    def __init__(self, folder):
        self.folder = folder
        self.servers = []

    def add(self, name):
        self.servers.append(Server(self.folder / name))
        return self.servers[-1]

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        for server in self.servers:
            server.kill()
        if failure:
            logs = {log.name: log for server in self.servers for log in server.logs}
            evidence.keep(f"{self.folder.name}-applications", logs, {})


def call(port, method, path, body=None):
    """Returns the JSON of a successful response, or None if that is empty."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, headers, method=method)
    try:
        with urllib.request.urlopen(request, timeout=DEADLINE_SECONDS) as response:
            return json.loads(response.read() or "null")
    except urllib.error.HTTPError as error:
        raise AssertionError(f"{method} {path}: {error.code} {error.read().decode()}") from error
