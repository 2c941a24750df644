"""Schemas, records and registries that misbehave cost a record its decoding, and nothing else."""

import base64
import json
import socket
import ssl
import subprocess
import uuid

import pytest
from confluent_kafka.schema_registry.common.serde import SchemaId

from harness import queues
from harness.brokers import clean_environment, free_ports
from harness.certificates import Authority
from harness.waiting import eventually
from support.actions import submit
from support.data import Data
from support.nodes import PATIENCE, Node
from support.registries import Scripted, prefix
from support.visitor import Visitor, wait_for_line

STRING = '"string"'
OSLO = b"\x08Oslo"
HUGE_COUNT = b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f"


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


def doubling(levels):
    """A record of no bytes with 2**levels fields."""
    return record(f"R{levels}", a=doubling(levels - 1), b=f"R{levels - 1}") if levels else record("R0")


@pytest.fixture(scope="module")
def registry():
    with Scripted() as item:
        yield item


@pytest.fixture(scope="module")
def node(registry):
    """Its first URL is dead."""
    urls = f"http://127.0.0.1:{free_ports(1)[0]},{registry.url}"
    with Node({"ottla.schema.registry.url": urls, "ottla.memory.bytes": 128 << 20}) as item:
        yield item


def exported(node, topic):
    lines = map(json.loads, Visitor(node).get(f"/topics/{topic}/export", format="jsonl").body.splitlines())
    return [line for line in lines if "offset" in line]


def run(node, *arguments):
    command = [node.binary(), *arguments, "-b", node.bootstrap]
    return subprocess.run(command, input="", capture_output=True, text=True, env=clean_environment(), timeout=PATIENCE)


def test_no_schema_and_no_record_harms_the_broker(node, data, topic, registry):
    cases = [
        ({"type": "array", "items": "null"}, "AVRO", HUGE_COUNT, "too large"),
        (STRING, "AVRO", HUGE_COUNT, "ends too early"),
        (STRING, "AVRO", OSLO + b"!", "bytes remain"),
        (record("Loop", next="Loop"), "AVRO", b"", "nested too deeply"),
        (doubling(35), "AVRO", b"", "too large"),
        ("[" * 100_000, "AVRO", b"", "recursion limit"),
        (" " * 2_000_000, "AVRO", b"", "exceed 1 MiB"),
        ("[" + '{"a":0},' * 90_000 + "0]", "AVRO", b"", "12 MiB of memory"),
        ("message A {" * 50_000, "PROTOBUF", b"\0", "messages are nested too deeply"),
        ("message A { optional A a = 1; }", "PROTOBUF", b"\0" + b"\x0b" * 200 + b"\x0c" * 200, "nested too deeply"),
        ("message A {}", "PROTOBUF", b"\x02\x08", "a message that the schema lacks"),
        ('edition = "2099";', "PROTOBUF", b"\0", "not supported"),
        ("<a/>", "XML", b"", "not a schema"),
    ]
    values = [registry.add(schema, kind) + payload for schema, kind, payload, _ in cases]
    data.write(topic, [*values, registry.add(STRING) + OSLO])
    *failed, last = exported(node, topic)
    for line, (*_, reason) in zip(failed, cases, strict=True):
        assert reason in line["value_error"]
    assert last["value"] == "Oslo"
    assert "could not be searched" in Visitor(node).search(topic, q="value.id=7")["warnings"][0]


def test_a_small_broker_reads_a_wide_schema(node, data, topic, registry):
    columns = {f"column_{index}": ["null", "string"] for index in range(1000)}
    data.write(topic, [registry.add(record("Row", **columns)) + bytes(1000)])
    fields = "".join(f"int32 column_{number} = {number};" for number in range(1, 2001))
    data.write(topic, [registry.add(f"syntax = 'proto3'; message Row {{ {fields} }}", "PROTOBUF") + b"\0"])
    avro, protobuf = exported(node, topic)
    assert avro["value"] == dict.fromkeys(columns)
    assert list(protobuf["value"].values()) == [0] * 2000


def test_references_are_followed_once_and_in_their_order(node, data, topic, registry):
    city, address = ({"name": name, "subject": f"a/{name}", "version": 1} for name in ("City", "Address"))
    for link, schema in [(city, record("City", title="string")), (address, record("Address", city="City"))]:
        answer = {"schema": json.dumps(schema), "references": [city]}
        registry.answers[f"/subjects/a%2F{link['name']}/versions/1?deleted=true"] = answer
    data.write(topic, [registry.add(["Address", "City"], references=[address, city]) + b"\0" + OSLO])
    assert exported(node, topic)[0]["value"] == {"Address": {"city": {"title": "Oslo"}}}


def test_a_json_schema_can_read_no_file(node, topic, registry, tmp_path):
    (tmp_path / "any.json").write_text("{}")
    number = int.from_bytes(registry.add({"$ref": f"file://{tmp_path}/any.json"}, "JSON"))
    fields = {"value": "{}", "value_format": "schema", "value_schema": f"id:{number}"}
    assert "not among the references" in Visitor(node).post(f"/topics/{topic}/produce", **fields).body


def test_binary_keys_neither_flood_the_registry_nor_hide_the_values(node, data, topic, registry):
    keys = [(1000 + index) << 24 for index in range(2000)]
    value = registry.add(STRING) + b"\x04ab"
    data.write(topic, [(key.to_bytes(8), value) for key in keys])
    registry.requests.clear()
    assert [(line["key"], line["value"]) for line in exported(node, topic)] == [(key, "ab") for key in keys]
    assert len(registry.requests) == 2 * 100 + 1, "an unknown id is tried with and without the subject"


def test_a_guid_stays_in_its_header_and_a_key_keeps_its_bytes(page, data, topic, registry):
    guid = str(uuid.uuid4())
    schema = 'syntax = "proto3"; message A {} message B { int32 x = 1; int32 y = 2; }'
    registry.answers[f"/schemas/guids/{guid}"] = {"schema": schema, "schemaType": "PROTOBUF"}
    header = SchemaId("PROTOBUF", guid=guid, message_indexes=[1]).guid_to_bytes()
    y_before_x = b"\x10\x02\x08\x01"
    data.write(topic, [(y_before_x, y_before_x, [(b"__key_schema_id", header), (b"__value_schema_id", header)])])
    page.goto(f"/topics/{topic}/produce?partition=0&offset=0")
    assert page.input_value("[name=key]") == '{"x":1,"y":2}'
    submit(page, "Send", value='{"x":5}')
    original, edited = data.consume(topic, 2)
    assert edited == (y_before_x, b"\x08\x05", original[2])


def test_a_silent_registry_is_named_and_json_needs_none(node, data, topic):
    data.write(topic, [*(prefix(number) + OSLO for number in range(1, 50)), prefix(50) + b'{"id":7}'])
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        done = run(node, "consume", topic, "--from-beginning", "-e", "-f", "json", "--schema-registry", url)
    assert done.returncode == 1 and f"{url} does not answer" in done.stderr
    *failed, last = map(json.loads, done.stdout.splitlines())
    assert [line["value_error"].endswith(f"{url} does not answer") for line in failed] == [True] * 49
    assert last["value"] == {"id": 7}


def test_a_secured_registry_whose_password_changes_during_a_live_tail(tmp_path, name):
    authority = Authority(tmp_path / "ca")
    own = authority.issue("/CN=registry")
    files = own.secret(authority.pem) | {"username": "reader\n", "password": "old"}
    for file, text in files.items():
        (tmp_path / file).write_text(text)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=authority.pem)
    tls.load_cert_chain(tmp_path / "tls.crt", tmp_path / "tls.key")
    tls.verify_mode = ssl.CERT_REQUIRED
    with (
        Scripted(tls) as registry,
        Node({"ottla.schema.registry.url": registry.url, "ottla.schema.registry.credentials.dir": tmp_path}) as node,
        Data(node.bootstrap) as data,
        Visitor(node).tail(data.create(name)) as lines,
    ):
        registry.authorization = f"Basic {base64.b64encode(b'reader:n@w').decode()}"
        value = registry.add(STRING) + OSLO
        data.write(name, [value])
        assert "Oslo" not in wait_for_line(lines, "row")
        assert "401 Unauthorized" in wait_for_line(lines, "warnings")[0]
        (tmp_path / "password").write_text("n@w")
        eventually(lambda: data.write(name, [value]) and "Oslo" in wait_for_line(lines, "row"), PATIENCE)

        config = tmp_path / "client.properties"
        consume = ("consume", name, "--from-beginning", "-n1", "--decode", "--command-config", config)
        stores = f"schema.registry.ssl.keystore.location={tmp_path}\n"
        stores += f"schema.registry.ssl.truststore.location={tmp_path}/ca.crt\n"
        config.write_text(f"{stores}schema.registry.url={registry.url}\nbasic.auth.user.info=reader:n@w")
        assert node.ottla(*consume) == '"Oslo"\n'
        config.write_text(stores)
        assert node.ottla(*consume, "--schema-registry", registry.url.replace("//", "//reader:n%40w@")) == '"Oslo"\n'
        config.write_text(f"schema.registry.url={registry.url}\nbearer.auth.credentials.source=OAUTHBEARER")
        with pytest.raises(AssertionError, match="OAUTHBEARER is not supported"):
            node.ottla(*consume)


def test_a_tombstone_that_would_miss_its_key_is_refused(node, data, topic, registry):
    old = registry.add(STRING)
    registry.answers[f"/subjects/{topic}-key/versions/latest"] = {"id": 9999, "schema": STRING}
    data.write(topic, [(old + OSLO, b"value")])
    advice = f"id:{int.from_bytes(old)}"
    delete = ("produce", topic, "--schema-registry", registry.url, "--tombstone", "--key", "Oslo", "--key-schema")
    with pytest.raises(AssertionError, match=advice):
        node.ottla(*delete, f"{topic}-key")
    reply = Visitor(node).post(f"/topics/{topic}/produce", key="Oslo", key_format="schema", value_format="null")
    assert reply.status == 409 and advice in reply.body
    node.ottla(*delete, advice)
    assert data.records(topic)[1:] == [(old + OSLO, None)]


def test_a_tombstone_for_unseen_bytes_gets_a_warning(node, data, topic, registry):
    schema = registry.add({}, "JSON")
    data.write(topic, [(schema + b'{"id": 1}', b"value")])
    form = {"key_format": "schema", "key_schema": f"id:{int.from_bytes(schema)}", "value_format": "null"}
    replies = [Visitor(node).post(f"/topics/{topic}/produce", key=key, **form) for key in ('{"id":1}', '{"id": 1}')]
    assert [(reply.status, "may delete nothing" in reply.body) for reply in replies] == [(200, True), (200, False)]


def test_jobs_stay_in_their_queue_while_the_registry_is_down(node, data, topic, registry):
    queues.configure(data.wire, topic, {"share.auto.offset.reset": "earliest"})
    data.write(topic, [registry.add(STRING) + OSLO])
    consume = ("consume", topic, "--queue", topic, "-n1", "--schema-registry")
    with pytest.raises(AssertionError, match="stay in the queue"):
        node.ottla(*consume, f"http://127.0.0.1:{free_ports(1)[0]}")
    assert node.ottla(*consume, registry.url) == '"Oslo"\n'


def test_a_malformed_schema_does_not_stop_a_queue(node, data, topic, registry):
    queues.configure(data.wire, topic, {"share.auto.offset.reset": "earliest"})
    data.write(topic, [registry.add("{") + OSLO, registry.add(STRING) + OSLO])
    assert '"Oslo"' in node.ottla("consume", topic, "--queue", topic, "-n2", "--schema-registry", registry.url)


def test_a_key_that_cannot_be_written_and_has_a_large_value_can_be_deleted(page, data, topic, registry):
    key_with_unknown_field = registry.add("message A {}", "PROTOBUF") + b"\0\x0a\x02ab"
    data.write(topic, [(key_with_unknown_field, b"x" * 100_000)])
    page.goto(f"/topics/{topic}/produce?partition=0&offset=0")
    assert page.input_value("[name=key_format]") == "schema"
    submit(page, "Send", value_format="Null")
    assert data.records(topic)[1] == (key_with_unknown_field, None)


@pytest.mark.parametrize("answer", [401, 500, 503, {"message": "under maintenance"}])
def test_a_failure_of_the_registry_is_not_taken_for_a_missing_schema(data, topic, node, answer):
    may_be_long = prefix(7) + b"\x04ab"
    data.write(topic, [may_be_long])
    with Scripted() as registry:
        options = (topic, "--schema-registry", registry.url)
        consume = ("consume", *options, "--from-beginning", "-e")
        assert node.ottla(*consume) == f"{int.from_bytes(may_be_long)}\n"
        assert "does not know it" in run(node, "produce", *options, "--schema", "a", "ab").stderr

        registry.answers = dict.fromkeys(["/schemas/ids/7", "/subjects/a/versions/latest"], answer)
        done = run(node, *consume)
        assert (done.returncode, done.stdout) == (1, f"0x{may_be_long.hex()}\n")
        done = run(node, "produce", *options, "--schema", "a", "ab")
        assert done.returncode == 1 and "does not know it" not in done.stderr
    assert data.records(topic) == [(None, may_be_long)]


def test_a_search_warns_of_a_long_that_may_have_a_schema(node, data, topic, registry):
    schema = registry.add(STRING)
    registry.answers[f"/schemas/ids/{int.from_bytes(schema)}"] = {"message": "under maintenance"}
    data.write(topic, [(schema + b"\x04ab", b"value")])
    assert "not a schema" in Visitor(node).search(topic, q="key=ab")["warnings"][0]
