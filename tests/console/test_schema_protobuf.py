"""Ottla reads and writes the bytes that protoc and Google's library do, in every syntax and edition."""

import base64
import json
from pathlib import Path

import grpc_tools.protoc
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

from support.registries import Scripted

SCHEMAS = Path(__file__).parent / "schemas"
COUNTS = {"counts": {"a": 0, "b": 1, "c": 2, "d": 3, "e": 4}}
# Each is written as Ottla shows it.
ROWS = {
    "proto2": [
        {"id": 0, "expanded": [], "packed": [], "line": []},
        {"id": 1, "low": "-Infinity", "foo_bar": "a", "fooBar": "", "expanded": [-1, 2], "packed": [-1, 2],
         "level": "LOW", "line": [COUNTS, {"counts": {}}], "pick": {"yes": False}},
        {"id": 2, "expanded": [], "packed": [], "level": "HIGH", "line": [], "message": {"optional": 0}},
    ],
    "proto3": [
        {"_id": "", "id": 0, "deleted": False, "__deleted": "", "packed": [], "expanded": [], "ratio": 0.0,
         "level": "NONE", "names": {}, "digest": ""},
        {"_id": "0", "id": 7, "deleted": True, "__deleted": "false", "explicit": 0, "packed": [0, 1],
         "expanded": [0, 1], "ratio": -0.0, "level": 7, "names": {"0": ""}, "digest": "AA==", "count": 0},
    ],
    "defaults": [
        {"implicit": 0, "id": 0, "packed": [], "expanded": [], "closed": []},
        {"explicit": 0, "implicit": 1, "id": 2, "packed": [1, 2], "expanded": [1, 2], "prefixed": {"name": ""},
         "delimited": {"name": "a"}, "open": 7, "closed": ["ONE", "ONE"], "created": "2026-11-22T20:15:00Z"},
    ],
    "inverted": [
        {"implicit": 0, "expanded": [], "packed": [], "delimited": [], "parts": {}, "open": "OPEN_UNKNOWN",
         "ratio": 0.0},
        {"implicit": 1, "explicit": 0, "expanded": ["CLOSED_ONE"] * 2, "packed": [1, 2], "delimited": [COUNTS] * 2,
         "prefixed": COUNTS, "parts": {"": COUNTS}, "open": 7, "imported": {"name": ""}, "ratio": 0.5,
         "chosen": COUNTS},
    ],
}
REFUSED = {
    "proto2": [({"id": 1, "level": 7}, "closed enum"), ({}, "required")],
    "defaults": [({"id": 1, "closed": [0]}, "closed enum"), ({}, "required")],
    "inverted": [({"expanded": [2]}, "closed enum")],
}


@pytest.fixture(scope="module")
def descriptors(tmp_path_factory):
    output = tmp_path_factory.mktemp("protoc") / "all"
    includes = [f"-I{SCHEMAS}", f"-I{Path(grpc_tools.__file__).parent}/_proto"]
    paths = [f"dialects/{name}.proto" for name in ROWS]
    assert grpc_tools.protoc.main(["", *includes, "--include_imports", f"-o{output}", *paths]) == 0
    return {file.name: file for file in descriptor_pb2.FileDescriptorSet.FromString(output.read_bytes()).file}


@pytest.fixture(params=ROWS)
def dialect(request):
    return request.param


@pytest.fixture
def row_class(descriptors, dialect):
    pool = descriptor_pool.DescriptorPool()
    for file in descriptors.values():
        pool.Add(file)
    row = pool.FindFileByName(f"dialects/{dialect}.proto").message_types_by_name["Row"]
    return message_factory.GetMessageClass(row)


@pytest.fixture(params=["file", "descriptor"])
def schema(request, descriptors, dialect):
    """The options for reading and for writing, and the prefix of the records."""
    if request.param == "file":
        options = ("--schema-file", SCHEMAS / f"dialects/{dialect}.proto")
        yield options, options, b""
        return
    files = {name: descriptors[f"dialects/{name}.proto"].SerializeToString() for name in ROWS}
    texts = {name: base64.b64encode(file).decode() for name, file in files.items()}
    links = [{"name": f"dialects/{name}.proto", "subject": name, "version": 1} for name in ROWS]
    with Scripted() as registry:
        prefix = registry.add(texts[dialect], "PROTOBUF", references=links)
        registry.answers |= {f"/subjects/{name}/versions/1?deleted=true": {"schema": texts[name]} for name in ROWS}
        options = ("--schema-registry", registry.url)
        yield options, (*options, "--schema", "id:1"), prefix + b"\0"


def test_records_are_those_of_googles_library(node, data, topic, dialect, row_class, schema):
    reading, writing, prefix = schema
    rows = ROWS[dialect]
    expected = [json_format.ParseDict(row, row_class()) for row in rows]
    stored = [prefix + message.SerializeToString(deterministic=True) for message in expected]
    data.write(topic, stored)
    shown = node.ottla("consume", topic, "--from-beginning", "--until-end", *reading)
    assert [json.loads(line) for line in shown.splitlines()] == rows

    node.ottla("produce", topic, *writing, *map(json.dumps, rows))
    assert [value for _, value in data.records(topic)[len(rows):]] == stored
    for row, reason in REFUSED.get(dialect, []):
        with pytest.raises(AssertionError, match=reason):
            node.ottla("produce", topic, *writing, json.dumps(row))
