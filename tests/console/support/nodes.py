"""Brokers that have a console on a port of their own."""

import json
import subprocess

from harness import acls, queues, sasl
from harness.brokers import Ottla, clean_environment, free_ports
from harness.cluster import Cluster
from harness.logins import SCRAM, logs_in
from harness.waiting import eventually

PASSWORD = "console-secret"
PATIENCE = 60
DAY_MS = 86_400_000
# Members and transactions stay without a process that keeps them alive.
LASTING = {
    **{f"group.{kind}.{bound}session.timeout.ms": DAY_MS for kind in ("consumer", "share") for bound in ("", "max.")},
    "transaction.max.timeout.ms": DAY_MS,
}


class Node(Ottla):
    start_timeout = PATIENCE

    def __init__(self, settings=None, **options):
        super().__init__(settings, **options)
        self.console_port = self.ports[2]

    def properties(self):
        return {
            **super().properties(),
            **queues.SETTINGS,
            **LASTING,
            "ottla.console.listener": f"127.0.0.1:{self.console_port}",
            "ottla.audit.log.file": self.folder / "audit",
            "connection.failed.authentication.delay.ms": 0,
        }

    @property
    def url(self):
        scheme = "https" if self.settings.get("ottla.console.tls") == "true" else "http"
        return f"{scheme}://127.0.0.1:{self.console_port}"

    def ottla(self, *arguments):
        options = {"capture_output": True, "text": True, "env": clean_environment(), "timeout": PATIENCE}
        done = subprocess.run([self.binary(), *arguments, "-b", self.bootstrap], input="", **options)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def audit(self):
        return [json.loads(line) for line in (self.folder / "audit").read_text().split("\n")[:-1]]


class SecuredCluster(Cluster):
    """Three brokers in racks, with ACLs, and with SCRAM on the listeners USERS and BROKERS.

    The harness uses the first listener as the super user ANONYMOUS. So a console that loses its user's identity, or
    uses that of its broker, shows too much.
    """

    def __init__(self, settings=None):
        shared = {
            **acls.AUTHORIZER,
            "super.users": "User:ANONYMOUS;User:broker;User:admin",
            "inter.broker.listener.name": "BROKERS",
            "sasl.enabled.mechanisms": SCRAM,
            "sasl.mechanism.inter.broker.protocol": SCRAM,
            "sasl.jaas.config": sasl.jaas(SCRAM, username="broker", password="between-the-brokers"),
            "broker.session.timeout.ms": 30_000,
            "replica.lag.time.max.ms": 30_000,
        }
        super().__init__(settings=shared | (settings or {}), make=Node)
        self.nodes = list(self.brokers.values())
        listeners = dict.fromkeys(["USERS", "BROKERS"], "SASL_PLAINTEXT")
        for node, zone in zip(self.nodes, "abc", strict=True):
            node.settings |= sasl.listener_settings(node, listeners, free_ports(2))
            node.settings["broker.rack"] = f"eu-west-1{zone}"
        servers = ",".join(node.addresses["BROKERS"] for node in self.nodes)
        for node in self.nodes:
            node.settings["controller.quorum.bootstrap.servers"] = servers

    def start(self):
        super().start()
        self.set_password("admin")
        return self

    def accepts(self, user, password=PASSWORD):
        return all(logs_in(node.addresses["USERS"], SCRAM, user, password) for node in self.nodes)

    def set_password(self, user, password=PASSWORD):
        with self.anyone() as wire:
            sasl.set_password(wire, user, password)
        eventually(lambda: self.accepts(user, password), PATIENCE)

    def add_user(self, user, *rules):
        """Returns the ACLs, with the user as their principal. Brokers apply them before the password."""
        rules = [rule._replace(principal=f"User:{user}") for rule in rules]
        with self.anyone() as wire:
            assert not rules or not any(acls.create(wire, rules))
        self.set_password(user)
        return rules
