#!/usr/bin/env python3
"""Rewrites the reference pages from an `ottla` binary, the table of APIs, the CRDs and the chart.

The text above MARKER in each page is written by hand, and is kept.
"""

import argparse
import difflib
import json
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True

import block_yaml  # noqa: E402

MARKER = "<!-- docs/reference/generate.py writes the rest of this page. -->\n"
# The heading of the settings that do not take effect, for each `effect` of `ottla config keys`.
WITHOUT_EFFECT = {"later": "Settings of missing features", "ignored": "Settings that do not apply"}

Json = dict[str, Any]
Row = list[str]


def table(headings: Row, rows: Iterable[Row]) -> str:
    lines = ["| " + " | ".join(map(cell, row)) + " |" for row in (headings, *rows)]
    if len(lines) == 1:
        raise ValueError(f"found no rows for the table of {', '.join(headings)}")
    return "\n".join([lines[0], "|---" * len(headings) + "|", *lines[1:]])


def cell(text: str) -> str:
    """Escapes what would end the cell, or would be markup outside of a code span."""
    parts = " ".join(text.split()).replace("|", r"\|").split("`")
    parts[::2] = [re.sub(r"[<*]|__", r"\\\g<0>", part) for part in parts[::2]]
    return "`".join(parts)


def code(value: object) -> str:
    return "" if value in (None, "") else f"`{flow(value)}`"


def flow(value: object) -> str:
    """A value in the flow style of YAML."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {flow(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(flow, value)) + "]"
    return value if isinstance(value, str) else json.dumps(value)


def run(ottla: Path, *arguments: str) -> str:
    """The help shows the values of variables and follows the terminal's width, so the program gets neither."""
    return subprocess.run(
        [ottla, *arguments], env={}, input="", capture_output=True, text=True, timeout=60, check=True
    ).stdout


def apis(stage: str) -> Iterator[Row]:
    source = "".join((ROOT / "broker/protocol/src" / name).read_text() for name in ("generated/apis.rs", "api.rs"))
    for name, key, first, last in re.findall(rf"(\w+) = (\d+), (\d+)\.\.=(\d+), flexible \w+, {stage};", source):
        yield [name, key, first if first == last else f"{first} to {last}"]


def apis_page() -> Iterator[str]:
    yield "## Versions"
    yield table(["API", "Key", "Versions"], apis("Served"))


def settings(ottla: Path, *flags: str) -> list[Json]:
    found: list[Json] = json.loads(run(ottla, "config", "keys", "--output", "json", *flags))
    if unknown := {item["effect"] for item in found} - {"applied", *WITHOUT_EFFECT}:
        raise ValueError(f"WITHOUT_EFFECT has no heading for {', '.join(sorted(unknown))}")
    return found


def setting_row(setting: Json) -> Row:
    dynamic = "yes" if setting["dynamic"] else ""
    return [code(setting["key"]), setting["type"], code(setting["default"]), dynamic, setting["documentation"]]


def settings_page(broker: list[Json], topic: list[Json]) -> Iterator[str]:
    own = [item for item in broker if item["key"].startswith("ottla.")]
    shared = [item for item in broker if item not in own]
    for title, items in [("Topic", topic), ("Broker", shared), ("Ottla's own", own)]:
        yield f"## {title} settings"
        rows = [setting_row(item) for item in items if item["effect"] == "applied"]
        yield table(["Setting", "Type", "Default", "Dynamic", "Meaning"], rows)


def differences_page(broker: list[Json], topic: list[Json]) -> Iterator[str]:
    yield "## APIs that are not served"
    reasons = {"Planned": "Not implemented", "Internal": "Replaced by Ottla's own protocol between brokers"}
    yield table(["APIs", "Reason"], ([", ".join(row[0] for row in apis(stage)), why] for stage, why in reasons.items()))
    for effect, heading in WITHOUT_EFFECT.items():
        keys: dict[str, list[str]] = {}
        for items, scope in [(broker, ""), (topic, " (topic)")]:
            for item in items:
                if item["effect"] == effect:
                    keys.setdefault(item["documentation"], []).append(code(item["key"]) + scope)
        yield f"## {heading}"
        yield table(["Settings", "Purpose"], ([", ".join(names), text] for text, names in keys.items()))


def helps(ottla: Path, *words: str) -> Iterator[tuple[str, str]]:
    """The name and the short help of a command, followed by those of its subcommands."""
    text = run(ottla, *words, "-h")
    yield " ".join(["ottla", *words]), text
    listed = text.partition("\nCommands:\n")[2].partition("\n\n")[0]
    for name in re.findall(r"^  (?!help\b)(\S+)", listed, re.MULTILINE):
        yield from helps(ottla, *words, name)


def cli_page(ottla: Path) -> Iterator[str]:
    commands = dict(helps(ottla))
    paragraphs = commands["ottla topic list"].strip().split("\n\n")
    connection = next(part for part in paragraphs if part.startswith("Connection:"))
    yield f"## Connection options\n\n```text\n{connection}\n```"
    for name, text in commands.items():
        text = text.replace(connection, "Takes the connection options.")
        text = re.sub(r"^  (-h, --help|-V, --version|help) .*\n", "", text, flags=re.MULTILINE)
        text = re.sub(r"\nOptions:\n(?! )| +(?=\n)", "", text)
        yield f"{'###' if name.count(' ') > 1 else '##'} {name}\n\n```text\n{text.strip()}\n```"


def type_of(schema: Json) -> str:
    if "enum" in schema:
        return ", ".join(code(value) for value in schema["enum"] if value not in ("", "null"))
    for key, container in [("items", "list"), ("additionalProperties", "map")]:
        if isinstance(schema.get(key), dict):
            return f"{container} of {type_of(schema[key])}"
    kind = schema.get("type", "any")
    return kind.replace("array", "list") if isinstance(kind, str) else " or ".join(kind)


def fields(path: str, schema: Json) -> Iterator[Row]:
    """The fields below `path`. Kubernetes' own types, whose members mostly have no description, are not expanded."""
    if path in (".resources", ".conditions"):
        return
    for suffix, child in [("[]", schema.get("items")), (".*", schema.get("additionalProperties"))]:
        if isinstance(child, dict):
            yield from fields(path + suffix, child)
    properties = schema.get("properties", {})
    if not any("description" in child for child in properties.values()):
        return
    for name, child in properties.items():
        below = list(fields(f"{path}.{name}", child))
        default = "required" if name in schema.get("required", []) else "" if below else code(child.get("default"))
        yield [code(f"{path}.{name}".lstrip(".")), type_of(child), default, child.get("description", "")]
        yield from below


def resources_page() -> Iterator[str]:
    for file in sorted((ROOT / "crds").glob("*.yaml")):
        definition = block_yaml.load(file.read_text())["spec"]
        (version,) = definition["versions"]
        kind, parts = definition["names"]["kind"], version["schema"]["openAPIV3Schema"]["properties"]
        yield f"## {kind} spec"
        yield table(["Field", "Type", "Default", "Meaning"], fields("", parts["spec"]))
        yield f"## {kind} status"
        yield table(["Field", "Type", "Meaning"], ([*row[:2], row[3]] for row in fields("", parts["status"])))


def chart_values() -> Iterator[Row]:
    """Each value of values.yaml, with the comment above it. An indented line of a comment is an example."""
    schema = json.loads((ROOT / "charts/ottla/values.schema.json").read_text())
    text = (ROOT / "charts/ottla/values.yaml").read_text()
    path: list[str] = []
    for comment, indent, key, default in re.findall(r"^((?: *#.*\n)*)( *)(\w+): ?(.*)", text, re.MULTILINE):
        path[len(indent) // 2 :] = [key]
        if not default:
            continue
        if not comment:
            raise ValueError(f"values.yaml has no comment above {'.'.join(path)}")
        node = schema
        for name in path:
            node = node["properties"][name] if "properties" in node else node
            node = schema["definitions"][node["$ref"].rpartition("/")[2]] if "$ref" in node else node
        lines = [line.strip().removeprefix("# ") for line in comment.splitlines()]
        meaning = " ".join(code(line.strip()) if line.startswith(" ") else line for line in lines)
        yield [code(".".join(path)), type_of(node), code(default), meaning]


def pages(ottla: Path) -> dict[str, Iterable[str]]:
    broker, topic = settings(ottla), settings(ottla, "--topic")
    return {
        "docs/reference/apis.md": apis_page(),
        "docs/reference/cli.md": cli_page(ottla),
        "docs/reference/differences.md": differences_page(broker, topic),
        "docs/reference/resources.md": resources_page(),
        "docs/reference/settings.md": settings_page(broker, topic),
        "charts/ottla/README.md": ["## Values", table(["Value", "Type", "Default", "Meaning"], chart_values())],
    }


def update(ottla: Path, check: bool) -> bool:
    """Rewrites each page or, with `check`, prints its differences. Returns whether all are current afterwards."""
    is_current = True
    for name, blocks in pages(ottla).items():
        stored = (ROOT / name).read_text()
        introduction, marker, _ = stored.partition(MARKER)
        if not marker:
            raise ValueError(f"{name} lacks the line {MARKER.strip()}")
        wanted = introduction + MARKER + "".join(f"\n{block}\n" for block in blocks)
        if not check:
            (ROOT / name).write_text(wanted)
        elif wanted != stored:
            sys.stdout.writelines(difflib.unified_diff(stored.splitlines(True), wanted.splitlines(True), name, name))
            is_current = False
    return is_current


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ottla", nargs="?", type=Path, default=ROOT / "target/debug/ottla", help="default: %(default)s")
    parser.add_argument("--check", action="store_true", help="change nothing, and fail if a page is out of date")
    options = parser.parse_args()
    try:
        if not update(options.ottla.absolute(), options.check):
            sys.exit("The reference is out of date: run cargo build && docs/reference/generate.py")
    except (OSError, ValueError, subprocess.SubprocessError) as error:
        sys.exit(f"{parser.prog}: {error}")


if __name__ == "__main__":
    main()
