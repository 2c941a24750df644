"""A broker with a listener for each kind of login, beside the PLAINTEXT one of its administrator."""

import json
import ssl

from . import brokers, sasl
from .tools import complete
from .wire import Wire

SCRAM = "SCRAM-SHA-512"
SOURCES = ["file", "OTTLA_", "KAFKA_", "KAFKA_CFG_", "--set", "--default"]


def logs_in(address, mechanism, user, password):
    try:
        with Wire(address) as wire:
            return sasl.log_in(wire, mechanism, user, password)["ErrorCode"] == 0
    except ConnectionError:
        return False


def session(address, mechanism, user, password):
    wire = Wire(address)
    assert sasl.log_in(wire, mechanism, user, password)["ErrorCode"] == 0
    return wire


def is_open(wire):
    try:
        return "Brokers" in wire.call("Metadata", version=9, Topics=[])
    except (ConnectionError, ssl.SSLError):
        return False


def serves(address, context=None):
    try:
        with Wire(address, tls=context) as wire:
            return is_open(wire)
    except (ConnectionError, ssl.SSLError):
        return False


class Gate(brokers.Ottla):
    """`listeners` maps names to security protocols, and `addresses` has their addresses."""

    def __init__(self, settings=None, listeners=None, **options):
        super().__init__(**options)
        self.flags, self.in_other_sources = [], set()
        listeners = listeners or {"SASL": "SASL_PLAINTEXT"}
        self.audit_path = self.folder / "audit"
        self.settings = {
            **sasl.listener_settings(self, listeners, brokers.free_ports(len(listeners))),
            **({"sasl.enabled.mechanisms": f"PLAIN,{SCRAM}"} if "SASL" in listeners else {}),
            "connection.failed.authentication.delay.ms": 0,
            "ottla.audit.log.file": self.audit_path,
            **(settings or {}),
        }

    def set(self, source, key, value):
        """Gives a setting through one of SOURCES, and through no other."""
        self.settings.pop(key, None)
        self.in_other_sources.add(key)
        if source == "file":
            self.settings[key] = str(value).replace("\\", "\\\\").replace("\n", "\\n")
        elif source.startswith("--"):
            self.flags += [source, f"{key}={value}"]
        else:
            name = key.removeprefix("ottla.") if source == "OTTLA_" else key
            self.environment[source + name.upper().replace(".", "_")] = str(value)
        return self

    def properties(self):
        return {key: value for key, value in super().properties().items() if key not in self.in_other_sources}

    def command(self):
        return super().command() + self.flags

    def refusal(self):
        """The output of a start that must fail."""
        try:
            with self:
                raise AssertionError("the broker has started")
        except brokers.StartFailed as failure:
            message = str(failure)
        assert message.startswith("ended with"), message
        return message

    def logs_in(self, user, password, mechanism="PLAIN"):
        return logs_in(self.addresses["SASL"], mechanism, user, password)

    def accepts(self, token):
        return self.logs_in("", token, "OAUTHBEARER")

    def audit(self, message, suffix=""):
        """The complete lines of the audit file that have this message."""
        lines = self.audit_path.with_suffix(suffix).read_text().split("\n")[:-1]
        return [line for line in map(json.loads, lines) if message in line["message"]]

    def ottla(self, *arguments, **options):
        return complete([self.binary(), *arguments, "-b", self.bootstrap], **options)
