"""The custom resources in `crds/` and the values of the chart."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from . import Surface, block_yaml

Schema = dict[str, Any]


def resources(root: Path) -> Surface:
    entries = set()
    for kind, definition in _definitions(root).items():
        names = definition["names"]
        facts = [f"{key} {definition[key]}" for key in ("group", "scope")]
        facts += [f"{key} {names[key]}" for key in ("plural", "singular")]
        facts += [f"short name {name}" for name in names.get("shortNames", [])]
        facts += [f"category {name}" for name in names.get("categories", [])]
        entries |= {f"{kind}: {fact}" for fact in facts}
        for version in definition["versions"]:
            if version["served"] == "true":
                name = f"{kind}/{version['name']}"
                entries |= {f"{name}: column {column['name']}" for column in version["additionalPrinterColumns"]}
                entries |= {f"{name}: subresource {subresource}" for subresource in version["subresources"]}
                entries |= set(_fields(f"{name} ", version["schema"]["openAPIV3Schema"], {}))
    # The operator writes the status, so a user loses nothing if one of its fields becomes required.
    return Surface({entry for entry in entries if not (" .status." in entry and entry.endswith(": optional"))})


def chart_values(root: Path) -> Surface:
    schema = json.loads((root / "charts/ottla/values.schema.json").read_text())
    entries = set(_fields("", schema, schema.get("definitions", {})))
    # The chart passes these values on as the spec of a resource, and sets the reference to the cluster itself.
    for kind, definition in _definitions(root).items():
        if (plural := definition["names"]["plural"]) in schema["properties"]:
            spec = definition["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
            assert spec["properties"].pop("clusterRef"), kind
            entries |= set(_fields(f".{plural}.*", spec, {}))
    return Surface(entries)


def _definitions(root: Path) -> dict[str, Schema]:
    specs = [block_yaml.load(file.read_text())["spec"] for file in (root / "crds").glob("*.yaml")]
    return {spec["names"]["kind"]: spec for spec in specs}


def _fields(path: str, schema: Schema, definitions: Schema) -> Iterator[str]:
    if "$ref" in schema:
        schema = definitions[schema["$ref"].rpartition("/")[2]]
    if path.strip().count("."):
        yield f"{path}: {schema.get('type', 'any')}"
    yield from (f"{path}: value {value}" for value in schema.get("enum", []) if value != "null")
    for key, child in [("[]", schema.get("items")), (".*", schema.get("additionalProperties"))]:
        if isinstance(child, dict):
            yield from _fields(path + key, child, definitions)
    for name, child in schema.get("properties", {}).items():
        yield from _fields(f"{path}.{name}", child, definitions)
        if name not in schema.get("required", []):
            yield f"{path}.{name}: optional"
