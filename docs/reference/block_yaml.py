"""Reads the block style of YAML that `crdgen` writes. Scalars and flow collections stay text."""

import json
import re
from typing import Any

_KEY = re.compile(r"([\w./-]+):(?: (.*))?$")


def load(text: str) -> Any:
    lines = [line for line in text.splitlines() if line.strip() and not line.lstrip().startswith("#")]
    value = _block(lines)
    assert not lines, f"cannot read {lines[0]!r}"
    return value


def _indent(line: str) -> int:
    return len(line) - len(line.lstrip())


def _block(lines: list[str]) -> Any:
    """Removes the collection or scalar that begins at the first line, and returns it."""
    indent = _indent(lines[0])
    if lines[0][indent:].startswith("- "):
        sequence = []
        while lines and lines[0].startswith(" " * indent + "- "):
            lines[0] = lines[0].replace("-", " ", 1)
            sequence.append(_block(lines))
        return sequence
    mapping = {}
    while lines and (match := _KEY.match(lines[0], indent)) and _indent(lines[0]) == indent:
        lines.pop(0)
        mapping[match[1]] = _block(lines) if match[2] is None else _scalar(match[2], lines, indent)
    return mapping or _scalar(lines.pop(0).strip(), lines, indent)


def _scalar(first: str, lines: list[str], indent: int) -> str:
    if first[0] == "'":
        return first[1:-1].replace("''", "'")
    if first[0] not in ">|":
        return json.loads(first) if first[0] == '"' else first
    parts = []
    while lines and _indent(lines[0]) > indent:
        parts.append(lines.pop(0).strip())
    return " ".join(parts)
