"""One ElasticMQ server on loopback, which keeps its queues in memory."""

import contextlib
import dataclasses
import os
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness.brokers import die_with_parent, free_ports
from harness.waiting import eventually

from . import systems

START_SECONDS = 120
LOGGING = """<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%m%n</pattern></encoder></appender>
  <root level="WARN"><appender-ref ref="out"/></root>
</configuration>
"""


@dataclasses.dataclass(frozen=True)
class Server:
    port: int
    process: subprocess.Popen[bytes]
    log_path: Path

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    def is_ready(self) -> bool:
        if self.process.poll() is not None:
            raise RuntimeError(f"ElasticMQ has ended:\n{self.log_path.read_text(errors='replace')[-3000:]}")
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def compiler_seconds(self) -> float:
        """The CPU time of the JVM's compiler threads."""
        nanoseconds = 0
        for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if "CompilerThre" in (thread / "comm").read_text():
                    nanoseconds += int((thread / "schedstat").read_text().split()[0])
        return nanoseconds / 1e9


@contextlib.contextmanager
def running() -> Iterator[Server]:
    folder, port = Path(systems.new_folder("elasticmq")), free_ports(1)[0]
    (folder / "logback.xml").write_text(LOGGING)
    properties = {
        "logback.configurationFile": folder / "logback.xml",
        "node-address.host": "127.0.0.1",
        "node-address.port": port,
        "rest-sqs.bind-hostname": "127.0.0.1",
        "rest-sqs.bind-port": port,
        "rest-stats.enabled": "false",
    }
    # A compiler thread that exits would take its CPU time with it.
    command = ["java", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:-UseDynamicNumberOfCompilerThreads"]
    command += [f"-D{key}={value}" for key, value in properties.items()]
    command += ["-cp", f"{os.environ['OTTLA_TEST_ELASTICMQ']}/*", "org.elasticmq.server.Main"]
    log_path = folder / "server.log"
    with (
        log_path.open("wb") as log,
        subprocess.Popen(command, stdout=log, stderr=log, cwd=folder, preexec_fn=die_with_parent) as process,
    ):
        try:
            server = Server(port, process, log_path)
            eventually(server.is_ready, START_SECONDS, pause=0.2)
            yield server
        finally:
            process.kill()
