"""Confluent's serializers, a real registry, the console and the CLI agree on records with a schema."""

import datetime
import decimal
import importlib
import json
import shutil
import sys
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

import grpc_tools.protoc
import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import json_format

from harness.certificates import Authority
from support.actions import follow, found, shows, submit, submit_in_vain
from support.data import Data
from support.nginx import nginx
from support.nodes import Node
from support.registries import apicurio
from support.visitor import Visitor

pytestmark = pytest.mark.xdist_group("registry")

SCHEMAS = Path(__file__).parent / "schemas"
ID = 2**53 + 1
ALL = ("--from-beginning", "--until-end")
BY_TOPIC = {"subject.name.strategy.type": "TOPIC"}


class Sample(NamedTuple):
    stored: bytes
    shown: str
    searches: tuple = ()
    options: tuple = ()


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    with apicurio(tmp_path_factory.mktemp("registry")) as url:
        yield url


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return shutil.copytree(SCHEMAS, tmp_path_factory.mktemp("files") / "schemas")


@pytest.fixture(scope="module")
def node(registry, files):
    with Node({"ottla.schema.registry.url": registry, "ottla.schema.dir": files}) as item:
        yield item


@pytest.fixture
def client(registry):
    return SchemaRegistryClient({"url": registry})


@pytest.fixture
def avro(client, topic):
    order = {
        "id": ID,
        "city": "東京",
        "total": decimal.Decimal("-12345678901234567890.10"),
        "created": datetime.datetime(2026, 11, 22, 20, 15, 0, 250_000, datetime.UTC),
        "due": datetime.date(9999, 12, 31),
        "status": "PAID",
        "items": [{"sku": "A1", "weight": 0.1}, {"sku": "B2", "weight": 2}],
        "labels": {"a.b": True},
        "code": 7,
        "digest": b"\0\xff",
        "previous": None,
    }
    shown = (
        '{"id":9007199254740993,"city":"東京","total":-12345678901234567890.10,"created":"2026-11-22T20:15:00.25Z",'
        '"due":"9999-12-31","status":"PAID","items":[{"sku":"A1","weight":0.1},{"sku":"B2","weight":2.0}],'
        '"labels":{"a.b":true},"code":{"long":7},"digest":"0x00ff","previous":null}'
    )
    searches = (
        "value.total=-12345678901234567890.1",
        "value.created>2026-11-22",
        "value.due>2026-11-22",
        "paid",
        "value.items[1].sku=B2",
        "value.labels.a.b=true",
        "value.code.long=7",
        "value.digest=0x00ff",
        "value.previous=null",
    )
    serializer = AvroSerializer(client, (SCHEMAS / "order.avsc").read_text(), conf=BY_TOPIC)
    return Sample(serializer(order, SerializationContext(topic, "value")), shown, searches)


@pytest.fixture(scope="module")
def order_class(files):
    includes = [f"-I{files}", f"-I{Path(grpc_tools.__file__).parent}/_proto"]
    assert grpc_tools.protoc.main(["", *includes, f"--python_out={files}", "shop/item.proto", "shop/order.proto"]) == 0
    sys.path.append(str(files))
    return importlib.import_module("shop.order_pb2").Order


@pytest.fixture
def protobuf(client, topic, order_class):
    shown = (
        '{"id":9007199254740993,"city":"東京","created":"2026-11-22T20:15:00.25Z","status":"NEW",'
        '"items":[{"sku":"A1","weight":0.1}],"labels":{"-3":true},"stock_changes":[-1,2],'
        '"account":18446744073709551615,"digest":"AP8="}'
    )
    searches = ("value.status=NEW", "value.items.weight=0.1", "value.stock_changes<0", "value.created<2027-01-01")
    serializer = ProtobufSerializer(order_class, client, BY_TOPIC)
    stored = serializer(json_format.Parse(shown, order_class()), SerializationContext(topic, "value"))
    return Sample(stored, shown, searches, ("--message", "Order"))


@pytest.fixture
def json_schema(client, topic):
    properties = {"id": {"type": "integer"}, "city": {"type": "string"}}
    schema = {"title": "Order", "type": "object", "properties": properties, "additionalProperties": False}
    shown = '{"id":9007199254740993,"city":"東京"}'
    serializer = JSONSerializer(json.dumps(schema), client, conf=BY_TOPIC, json_encode=lambda _: shown)
    return Sample(serializer(json.loads(shown), SerializationContext(topic, "value")), shown)


@pytest.fixture(params=["avro", "protobuf", "json_schema"])
def sample(request):
    return request.getfixturevalue(request.param)


def test_a_record_is_shown_found_and_exported(page, node, data, topic, registry, sample):
    data.write(topic, [sample.stored, b"other"])
    assert node.ottla("consume", topic, *ALL, "--schema-registry", registry) == f"{sample.shown}\nother\n"
    for search in (f"value.id={ID}", "東京", '"city": "東京"', *sample.searches):
        (line,) = Visitor(node).get(f"/topics/{topic}/export", format="jsonl", q=search).body.splitlines() or [""]
        assert f'"value":{sample.shown},' in line, search
    assert Visitor(node).search(topic, q=f"value.id={ID - 1}")["status"].startswith("0 records")
    page.goto(f"/topics/{topic}?from=oldest")
    assert found(page)[0][:100] == sample.shown[:100]
    page.locator("#rows summary").first.click()
    shows(page, f'"id": {ID},')
    with page.expect_download() as download:
        page.get_by_role("link", name="Save as JSON").click()
    assert download.value.path().read_text() == sample.shown


def test_the_cli_writes_the_bytes_of_the_serializer(node, data, topic, registry, sample):
    options = ("--schema-registry", registry, "--schema", f"{topic}-value", *sample.options)
    for wrong, reason in [(sample.shown.replace("city", "town"), "town"), (sample.shown.replace(str(ID), "1.5"), "id")]:
        with pytest.raises(AssertionError, match=f"does not fit its schema.*{reason}"):
            node.ottla("produce", topic, *options, sample.shown, wrong)
    node.ottla("produce", topic, *options, sample.shown)
    node.ottla("produce", topic, *options, "--key", "k", "--tombstone")
    assert data.records(topic) == [(None, sample.stored), (b"k", None)]


def test_an_edit_keeps_the_schema_and_the_key(page, data, topic, sample):
    data.write(topic, [(sample.stored, sample.stored)])
    page.goto(f"/topics/{topic}/record?partition=0&offset=0")
    follow(page, "Edit and send")
    assert page.input_value("[name=value]") == sample.shown
    submit(page, "Send", value=sample.shown.replace("東京", "京都"))
    assert data.records(topic)[1] == (sample.stored, sample.stored.replace("東京".encode(), "京都".encode()))


def test_a_new_record_gets_the_subject_of_its_topic(page, watch, data, topic, avro):
    watch.allow_status(400)
    page.goto(f"/topics/{topic}/produce")
    submit_in_vain(page, "Send", '"total" is missing', value='{"id": 1}')
    submit(page, "Send", value=avro.shown)
    assert data.records(topic) == [(None, avro.stored)]


@pytest.mark.parametrize(
    ("sample", "file", "suffix", "prefix_bytes"),
    [("avro", "order.avsc", "avsc", 5), ("protobuf", "shop/order.proto", "Order.proto", 7)],
    indirect=["sample"],
)
def test_a_file_replaces_the_registry(node, data, topic, files, sample, file, suffix, prefix_bytes):
    options = ("--schema-file", SCHEMAS / file, *sample.options)
    shutil.copy(SCHEMAS / file, files / f"{topic}-value.{suffix}")
    data.write(topic, [sample.stored])
    node.ottla("produce", topic, *options, sample.shown)
    assert Visitor(node).post(f"/topics/{topic}/produce", value=sample.shown, value_format="schema").status == 200
    assert data.records(topic)[1:] == [(None, sample.stored[prefix_bytes:])] * 2
    assert node.ottla("consume", topic, *ALL, *options).splitlines() == [sample.shown] * 3
    assert Visitor(node).search(topic, q=f"value.id={ID}")["status"].startswith("3 records")
    (files / f"{topic}-value.{suffix}").write_text("{")
    assert "schema is invalid" in Visitor(node).search(topic)["warnings"][0]


@pytest.fixture
def secured(registry, tmp_path):
    """The URL of the registry behind TLS and a login, whose files are in `tmp_path`."""
    authority = Authority(tmp_path / "ca")
    for file, text in {"ca.crt": authority.pem, "username": "app\r\n", "password": "p@sswörd\r\n"}.items():
        (tmp_path / file).write_text(text)
    (tmp_path / "users").write_text("app:{PLAIN}p@sswörd\n")
    _, host, path, *_ = urlsplit(registry)
    location = f"location / {{ auth_basic registry; auth_basic_user_file users; proxy_pass http://{host}; }}"
    with nginx(tmp_path, location, authority.issue("/CN=registry")) as port:
        yield f"https://127.0.0.1:{port}{path}"


def test_the_cli_logs_in_over_tls(node, data, topic, secured, tmp_path, sample):
    config = tmp_path / "client.properties"
    url = f"schema.registry.url={secured}"
    login = "basic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=app:p@sswörd"
    trust = f"schema.registry.ssl.truststore.location={tmp_path}/ca.crt"
    schema = ("--schema", f"{topic}-value", *sample.options)
    produce = ("produce", topic, "--command-config", config, *schema, sample.shown)
    consume = ("consume", topic, *ALL, "--decode", "--command-config", config)
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        config.write_text(f"{url}\n{login}\n{trust}\n", encoding, newline="\r\n")
        node.ottla(*produce)
    assert node.ottla(*consume).splitlines() == [sample.shown] * 3
    for text, reason in [(f"{url}\n{trust}", "401 Unauthorized"), (f"{url}\n{login}", "truststore")]:
        config.write_text(text)
        with pytest.raises(AssertionError, match=reason):
            node.ottla(*produce)
    assert data.records(topic) == [(None, sample.stored)] * 3


def test_the_console_logs_in_over_tls(topic, secured, tmp_path, protobuf):
    settings = {"ottla.schema.registry.url": secured, "ottla.schema.registry.credentials.dir": tmp_path}
    form = {"value": protobuf.shown, "value_format": "schema", "value_message": "Order"}
    with Node(settings) as node, Data(node.bootstrap) as data:
        visitor = Visitor(node)
        data.create(topic)
        assert "It is unknown whether" not in visitor.get(f"/topics/{topic}/produce").body
        assert visitor.post(f"/topics/{topic}/produce", **form).status == 200
        assert visitor.search(topic, q=f"value.id={ID}")["status"].startswith("1 record")
        (tmp_path / "password").write_text("wrong")
        assert "401 Unauthorized" in visitor.get(f"/topics/{topic}/produce").body
        assert "401 Unauthorized" in visitor.post(f"/topics/{topic}/produce", **form).body
        assert data.records(topic) == [(None, protobuf.stored)]
