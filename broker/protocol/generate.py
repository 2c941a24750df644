#!/usr/bin/env python3
"""Writes src/generated from the field definitions in Kafka's jar and the server's table of APIs.

OTTLA_KAFKA_LIBS names the directory of the jar. With --check, the program fails if a file is out of date.
"""

import json
import os
import re
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Node = dict[str, Any]

HERE = Path(__file__).resolve().parent
TABLE = HERE.parent / "server/src/api/table.rs"
# The messages that get their own structs, because those of kafka-protocol lack a field that Ottla needs.
OWN = {"DescribeLogDirsResponse", "WriteTxnMarkersRequest"} | {
    api + side
    for api in ("ShareFetch", "ShareAcknowledge", "DescribeShareGroupOffsets")
    for side in ("Request", "Response")
}
# The requests that keep the structs of kafka-protocol, with the first version that its codec lacks.
EXTENDED = {"OffsetCommit": 10, "OffsetFetch": 10, "AddRaftVoter": 1, "ApiVersions": 5}
# The fields of those requests that the structs lack. They are skipped, and written with their defaults.
ABSENT = {
    "AddRaftVoterRequest": {"AckWhenCommitted": "true"},
    "ApiVersionsRequest": {"ClusterId": "None::<StrBytes>", "NodeId": "-1_i32"},
}
# Version 5 of ApiVersions (KIP-1242) is from Kafka 4.4, which is newer than the jar. It adds these to the request.
API_VERSIONS_5 = [
    {"name": "ClusterId", "type": "string", "versions": "5+", "nullableVersions": "5+"},
    {"name": "NodeId", "type": "int32", "versions": "5+"},
]
CUSTOM = {"Produce": "crate::ProduceRequest", "WriteTxnMarkers": "crate::write_txn_markers::WriteTxnMarkersRequest"}
# A broker decodes these responses from the source of a mirror, so they are validated like requests.
FROM_SOURCES = (
    "ApiVersions",
    "ConsumerGroupDescribe",
    "DescribeAcls",
    "DescribeConfigs",
    "DescribeGroups",
    "Fetch",
    "FindCoordinator",
    "ListGroups",
    "ListOffsets",
    "Metadata",
    "OffsetFetch",
    "SaslAuthenticate",
    "SaslHandshake",
    "ShareGroupDescribe",
)
SIZES = {"bool": 1, "int8": 1, "int16": 2, "uint16": 2, "int32": 4, "int64": 8, "float64": 8, "uuid": 16}
TYPES = {"string": "StrBytes", "uuid": "Uuid", "bytes": "Bytes", "records": "Bytes"}


def load() -> dict[str, Node]:
    jar = next(Path(os.environ["OTTLA_KAFKA_LIBS"]).glob("kafka-clients-*.jar"))
    with zipfile.ZipFile(jar) as archive:
        texts = [archive.read(name).decode() for name in archive.namelist() if re.match(r"common/.+\.json", name)]
    messages = [json.loads(re.sub(r"(?m)^\s*//.*$", "", text)) for text in texts]
    for message in messages:
        inline(message, {struct["name"]: struct["fields"] for struct in message.get("commonStructs", [])})
    by_name = {message["name"]: message for message in messages if message["validVersions"] != "none"}
    assert by_name["ApiVersionsRequest"]["validVersions"] == "0-4", "the jar has version 5: remove API_VERSIONS_5"
    by_name["ApiVersionsRequest"]["validVersions"] = "0-5"
    by_name["ApiVersionsRequest"]["fields"] += API_VERSIONS_5
    return by_name


def inline(node: Node, common: dict[str, list[Node]]) -> None:
    for field in node.get("fields", []):
        if element(field) in common:
            field["fields"] = common[element(field)]
        inline(field, common)


def element(field: Node) -> str:
    return str(field["type"]).removeprefix("[]")


def is_array(field: Node) -> bool:
    return str(field["type"]).startswith("[]")


def snake(name: str) -> str:
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", name).lower()


def bounds(versions: str) -> tuple[str, str]:
    if versions.endswith("+"):
        return versions[:-1], "i16::MAX"
    low, _, high = versions.partition("-")
    return low, high or low


def structs(name: str, node: Node) -> dict[str, list[Node]]:
    found = {name: node["fields"]}
    for field in node["fields"]:
        if "fields" in field:
            found |= structs(element(field), field)
    return found


def path(message: str, struct: str) -> str:
    return f"{'crate::newer_messages' if message in OWN else 'm'}::{snake(message)}::{struct}"


def api_row(name: str, request: Node, is_served: bool) -> str:
    low, high = bounds(request["validVersions"])
    newest = int(high) - bool(request.get("latestVersionUnstable"))
    flexible = request["flexibleVersions"].replace("none", "NEVER").rstrip("+")
    stage = "Served" if is_served else "Planned" if "broker" in request["listeners"] else "Internal"
    return f"{name} = {request['apiKey']}, {0 if name == 'Produce' else low}..={newest}, flexible {flexible}, {stage};"


def body_row(api: str) -> str:
    extension = f", extended from {EXTENDED[api]}" if api in EXTENDED else ""
    return f"{api}({CUSTOM.get(api) or path(api + 'Request', api + 'Request')}){extension};"


def block(opening: str, lines: list[str] | Iterator[str], closing: str = "}") -> Iterator[str]:
    yield opening
    yield from (f"    {line}" for line in lines)
    yield closing


def schema(fields: list[Node]) -> Iterator[str]:
    for field in fields:
        low, high = bounds(field["versions"])
        head = f"tagged({field['tag']}, " if "tag" in field else f"within({low}, {high}, "
        if "fields" in field:
            kind = "Structs" if is_array(field) else "OptionalStruct" if "nullableVersions" in field else "Struct"
            yield from block(f"{head}&{kind}(&[", schema(field["fields"]), "])),")
        else:
            name = element(field)
            kind = f"Fixed({SIZES[name]})" if name in SIZES else "Text" if name == "string" else "Blob"
            yield f"{head}&Array(&{kind}))," if is_array(field) else f"{head}&{kind}),"


def schemas(requests: dict[str, Node]) -> Iterator[str]:
    yield "use crate::ApiKey;\nuse crate::schema::{Field, Kind::*, tagged, within};\n"
    arms = [f"ApiKey::{api} => {snake(api).upper()}," for api in requests]
    yield from block("pub fn schema(key: ApiKey) -> &'static [Field] {", block("match key {", [*arms, "_ => &[],"]))
    for api, request in requests.items():
        yield from block(f"\nconst {snake(api).upper()}: &[Field] = &[", schema(request["fields"]), "];")


def codes(fields: list[Node], owner: str) -> Iterator[str]:
    for field in fields:
        if field["name"].endswith("ErrorCode"):
            yield f"visit({owner}.{snake(field['name'])});"
        elif inner := list(codes(field.get("fields", []), "it")):
            yield from block(f"for it in &{owner}.{snake(field['name'])} {{", inner)


def response(message: Node) -> Iterator[str]:
    name = message["name"]
    methods = list(block("fn each_code(&self, visit: &mut dyn FnMut(i16)) {", codes(message["fields"], "self")))
    if any(field["name"] == "ThrottleTimeMs" for field in message["fields"]):
        methods.append("fn set_throttle_time_ms(&mut self, ms: i32) { self.throttle_time_ms = ms; }")
    yield from block(f"\nimpl ResponseBody for {path(name, name)} {{", methods)
    for struct, fields in structs(name, message).items():
        if {"ErrorCode", "ErrorMessage"} <= {field["name"] for field in fields}:
            yield f"error_fields!({path(name, struct)});"


def rust_type(field: Node) -> str:
    name = TYPES.get(element(field), re.sub(r"^(?:(u)int|(i)nt)", r"\1\2", element(field)))
    name = f"Vec<{name}>" if is_array(field) else name
    # Records are nullable only in a version that Kafka has removed.
    return f"Option<{name}>" if "nullableVersions" in field and field["type"] != "records" else name


def field_versions(field: Node) -> str:
    assert "tag" not in field, f"the codec lacks tagged fields, such as {field['name']}"
    return "..=".join(bounds(field["versions"]))


def own_field(field: Node) -> str:
    default = str(field.get("default", "null")).lower()
    value = "" if default in ("null", "0", "false") else f" = {default}"
    return f"{snake(field['name'])}: {rust_type(field)}{value}, in {field_versions(field)};"


def extended_field(struct: str, field: Node) -> str:
    default = ABSENT.get(struct, {}).get(field["name"])
    place = f"[absent {default}]" if default else snake(field["name"])
    return f"{place} in {field_versions(field)};"


def own_message(message: Node) -> Iterator[str]:
    name = message["name"]
    yield "use crate::codec::prelude::*;"
    for struct, fields in structs(name, message).items():
        yield from block(f"structure! {{ {struct}:", [own_field(field) for field in fields])
    api = name.removesuffix(message["type"].title())
    low, high = bounds(message["validVersions"])
    yield f"message!({name}, {api}, {low}..={high}, {message['type']}_header_version);"
    if name.endswith("Request") and f"{api}Response" in OWN:
        yield f"request!({name}, {api}, super::{api}Response);"


def codecs(messages: dict[str, Node]) -> Iterator[str]:
    yield "use crate::codec::prelude::*;\nuse kafka_protocol::messages as m;"
    for name in sorted(OWN):
        yield f"\npub use {snake(name)}::{name};"
        yield from block(f"pub mod {snake(name)} {{", own_message(messages[name]))
    for name in (f"{api}Request" for api in EXTENDED):
        for struct, fields in structs(name, messages[name]).items():
            rows = [extended_field(struct, field) for field in fields]
            yield from block(f"\nfields! {{ {path(name, struct)}:", rows)


def generate() -> dict[str, Iterator[str] | list[str]]:
    messages = load()
    declared = set(re.findall(r"(?m)^ +([A-Z]\w+): ", TABLE.read_text()))
    ordered = sorted((it for it in messages.values() if it["type"] == "request"), key=lambda it: it["apiKey"])
    requests = {request["name"].removesuffix("Request"): request for request in ordered}
    served = {api: request for api, request in requests.items() if api in declared}
    imports = "use crate::response::{ResponseBody, error_fields};\nuse kafka_protocol::messages as m;"
    return {
        "apis": block("with_private_apis! {", [api_row(api, it, api in served) for api, it in requests.items()]),
        "bodies": block("bodies! {", [body_row(api) for api in served]),
        "messages": codecs(messages),
        "responses": [imports, *(line for api in served for line in response(messages[f"{api}Response"]))],
        "response_schemas": schemas({api: messages[f"{api}Response"] for api in FROM_SOURCES}),
        "schemas": schemas(served),
    }


def main() -> None:
    for name, lines in generate().items():
        target = HERE / f"src/generated/{name}.rs"
        text = "\n".join(["// This file is written by broker/protocol/generate.py.\n", *lines, ""])
        if target.exists() and target.read_text() == text:
            continue
        if "--check" in sys.argv:
            sys.exit(f"{target} is out of date: run tests/run generate")
        target.write_text(text)


if __name__ == "__main__":
    main()
