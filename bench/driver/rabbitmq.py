"""Three RabbitMQ nodes on loopback. They share no file, port or port mapper with the system's service."""

import contextlib
import dataclasses
import os
import secrets
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness.brokers import die_with_parent, free_ports
from harness.waiting import eventually

from . import systems

PREFIX = Path(os.environ.get("OTTLA_BENCH_RABBITMQ", ""))
SCRIPTS = PREFIX / "lib/rabbitmq/sbin"
SERVER = SCRIPTS / "rabbitmq-server"
NAMES = [f"bench{number}@localhost" for number in (1, 2, 3)]
START_SECONDS = 180


@dataclasses.dataclass(frozen=True)
class Node:
    address: str
    process: subprocess.Popen[bytes]
    log_path: Path

    def is_ready(self) -> bool:
        output = self.log_path.read_text(errors="replace")
        if self.process.poll() is not None:
            raise RuntimeError(f"RabbitMQ has ended:\n{output[-3000:]}")
        return "Server startup complete" in output


def _spawn(
    stack: contextlib.ExitStack, command: list[str], environment: dict[str, str], log_path: Path
) -> subprocess.Popen[bytes]:
    with log_path.open("wb") as log:
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd=log_path.parent,
            env=environment,
            start_new_session=True,
            preexec_fn=die_with_parent,
        )
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def _launch(stack: contextlib.ExitStack, name: str, folder: Path, shared: dict[str, str]) -> Node:
    amqp_port, distribution_port = free_ports(2)
    address = f"127.0.0.1:{amqp_port}"
    settings = [f"listeners.tcp.1 = {address}", "cluster_formation.peer_discovery_backend = classic_config"]
    settings += [f"cluster_formation.classic_config.nodes.{number} = {peer}" for number, peer in enumerate(NAMES, 1)]
    if name == NAMES[0]:
        # The first node would otherwise wait two minutes for the others.
        settings.append("cluster_formation.discovery_retry_limit = 1")
    folder.mkdir()
    (folder / "rabbitmq.conf").write_text("\n".join(settings) + "\n")
    environment = shared | {
        "RABBITMQ_NODENAME": name,
        "RABBITMQ_DIST_PORT": str(distribution_port),
        "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq.conf"),
        "RABBITMQ_ADVANCED_CONFIG_FILE": str(folder / "advanced.config"),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "enabled_plugins"),
        "RABBITMQ_MNESIA_BASE": str(folder / "data"),
        "RABBITMQ_LOG_BASE": str(folder),
        "RABBITMQ_LOGS": "-",
        # With this, the script replaces itself with the Erlang VM, so its process id has the node's CPU clock.
        "RABBITMQ_ALLOW_INPUT": "true",
    }
    log_path = folder / "node.log"
    return Node(address, _spawn(stack, [str(SERVER), "-noinput"], environment, log_path), log_path)


@contextlib.contextmanager
def running() -> Iterator[list[Node]]:
    """Yields the nodes once they form one cluster, and kills them afterwards."""
    folder = Path(systems.new_folder("rabbitmq"))
    cookie = folder / ".erlang.cookie"
    cookie.write_text(secrets.token_hex(16))
    cookie.chmod(0o400)
    environment = {
        "PATH": f"{PREFIX}/bin:{os.environ['PATH']}",
        "HOME": str(folder),
        "LANG": "C.UTF-8",
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": str(free_ports(1)[0]),
        "ERL_FLAGS": "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
        "RABBITMQ_CONF_ENV_FILE": str(folder / "rabbitmq-env.conf"),
    }
    with contextlib.ExitStack() as stack:
        _spawn(stack, ["epmd"], environment, folder / "epmd.log")
        nodes = []
        # Nodes that start together can form separate clusters.
        for name in NAMES:
            nodes.append(_launch(stack, name, folder / name, environment))
            eventually(nodes[-1].is_ready, START_SECONDS, pause=0.2)
        command = [str(SCRIPTS / "rabbitmqctl"), "--quiet", "--node", NAMES[0], "await_online_nodes", str(len(NAMES))]
        subprocess.run(command, env=environment, check=True, timeout=START_SECONDS)
        yield nodes
