"""The broker, topic and group settings, with their types and the values that their errors enumerate."""

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

from harness.brokers import Ottla
from harness.waiting import eventually
from harness.wire import Wire, alter_config, create_topic, describe_config

from . import Surface, programs

TOPIC, GROUP = 2, 32
# The names of the types in a DescribeConfigs response, by code.
TYPES = ["unknown", "boolean", "string", "int", "short", "long", "double", "list", "class", "password"]
UNKNOWN_KEY = "no.such.setting"


def extract(root: Path, broker: Ottla) -> Surface:
    with broker.wire() as wire:
        assert create_topic(wire, "settings")["ErrorCode"] == 0
        eventually(lambda: describe_config(wire, TOPIC, "settings")[0]["ErrorCode"] == 0, 60)
        topic = _listed("topic", ["--topic"], lambda key: _alter_error(wire, TOPIC, key))
        return Surface({*_listed("broker", [], _start_error), *_own(root), *topic, *_group(wire)})


def _listed(scope: str, flags: list[str], error: Callable[[str], str]) -> Iterator[str]:
    for setting in json.loads(programs.run("ottla", "config", "keys", "--output", "json", *flags).stdout):
        name = f"{scope} {setting['key']}"
        yield f"{name}: {setting['type']}"
        if setting["effect"] == "applied":
            yield f"{name}: applied"
            yield from [f"{name}: dynamic"] if setting["dynamic"] and scope == "broker" else []
        if setting["type"] in ("string", "list"):
            yield from _values(name, error(setting["key"]))


def _own(root: Path) -> Iterator[str]:
    """Released builds list no `ottla.*` setting, so the broker is asked about each that the sources name."""
    source = "".join(file.read_text() for file in (root / "broker/types/src/settings").rglob("*.rs"))
    for key in set(re.findall(r'"(ottla(?:\.[a-z0-9]+)+)"', source)):
        error = _start_error(key)
        if f'unknown setting "{key}"' not in error:
            kind = "number" if "number" in error else "boolean" if "true or false" in error else "string"
            yield f"broker {key}: {kind}"
            yield from _values(f"broker {key}", error)


def _group(wire: Wire) -> Iterator[str]:
    for key, entry in describe_config(wire, GROUP, "settings")[1].items():
        yield f"group {key}: {TYPES[entry['ConfigType']]}"
        yield from _values(f"group {key}", _alter_error(wire, GROUP, key))


def _start_error(key: str) -> str:
    """The error for an invalid value. The unknown key ends the broker even if the value is valid."""
    return programs.run("ottla", "broker", "--set", f"{key}=?", "--set", f"{UNKNOWN_KEY}=1").stderr


def _alter_error(wire: Wire, kind: int, key: str) -> str:
    return alter_config(wire, kind, "settings", {key: "?"}, validate_only=True)["ErrorMessage"] or ""


def _values(name: str, error: str) -> list[str]:
    match = re.search(r"must be one of (.*)", error)
    return [f"{name}: value {value}" for value in match[1].rstrip(".").split(", ")] if match else []
