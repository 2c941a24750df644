"""What common serializers write is shown, found and exported alike by the console and the CLI."""

import csv
import http.client
import io
import json
import struct

import pytest
from confluent_kafka.serialization import DoubleSerializer, IntegerSerializer
from playwright.sync_api import expect

from support.actions import follow, found, shows, submit
from support.visitor import Visitor

LONG = struct.Struct(">q")
SHOWN = {
    json.dumps({"city": "Москва", "mood": "😀"}).encode(): '{"city": "Москва", "mood": "😀"}',
    rb'{"team":"R\u0026D","url":"a\/b"}': '{"team":"R&D","url":"a/b"}',
    b'\0\0\0\0\x09{"id":9007199254740993}': '{"id":9007199254740993}',
    IntegerSerializer()(-1017): "-1017",
    LONG.pack(2**53 + 3): "9007199254740995",
    b"\0\0\0\0\x07\x08Oslo": "0x0000000007084f736c6f",
}


def offsets(node, topic, search, **query):
    reply = Visitor(node).get(f"/topics/{topic}/export", format="jsonl", q=search, **query)
    return [line["offset"] for line in map(json.loads, reply.body.splitlines()) if "offset" in line]


def test_whatever_is_shown_is_found(page, node, data, topic):
    data.write(topic, list(SHOWN))
    page.goto(f"/topics/{topic}?from=oldest")
    assert [value.removeprefix("Schema 7 ") for value in found(page)] == list(SHOWN.values())
    assert node.ottla("consume", topic, "--from-beginning", "-e", "--decode").splitlines() == list(SHOWN.values())
    decoded = data.create(f"{topic}-decoded")
    data.write(decoded, list(SHOWN)[:-1])
    for offset, text in enumerate(list(SHOWN.values())[:-1]):
        assert offsets(node, decoded, text) == offsets(node, decoded, f"value='{text}'") == [offset], text
    for offset, search in enumerate(["москва", "r&d", f"value.id>{2**53}", "value<0", "value>0"]):
        assert offsets(node, decoded, search) == [offset], search
    assert offsets(node, topic, "oslo") == offsets(node, topic, "value=0x0000000007084f736c6f") == [5]
    page.locator("#rows summary").last.click()
    shows(page, "This is shown as bytes, because it seems to have schema 7, but no schema registry is set")


def test_the_export_and_the_cli_print_the_same_json(node, data, topic):
    data.write(topic, [(raw, raw, [(b"h", raw)]) for raw in SHOWN] + [(None, None)])
    printed = node.ottla("consume", topic, "--from-beginning", "-e", "--decode", "-f", "json").splitlines()
    exported = Visitor(node).get(f"/topics/{topic}/export", format="jsonl").body.splitlines()
    *records, key_note, value_note = map(json.loads, exported)
    assert "one key is shown" in key_note["note"] and "one value is shown" in value_note["note"]
    assert records == [json.loads(line) for line in printed]
    assert records[2]["value"] == {"id": 2**53 + 1} and records[3]["headers"] == [{"name": "h", "value": -1017}]
    assert "schema 7" in records[5]["key_error"] and records[6]["value"] is None
    with pytest.raises(AssertionError, match="without --decode"):
        node.ottla("produce", topic, "-f", "json", printed[3])


def test_a_chosen_format_applies_to_rows_searches_and_the_open_record(page, node, data, topic):
    data.write(topic, [(b"ABCD", DoubleSerializer()(price)) for price in (19.9, 250.0)])
    page.goto(f"/topics/{topic}")
    submit(page, "Search", q="value < 20", key_as="Integer", value_as="Float")
    assert (found(page, "key"), found(page)) == (["1094861636"], ["19.9"])
    expect(page.locator("#reading")).to_have_text("Read as: the value < 20 as a number.")
    page.locator("#rows summary").click()
    expect(page.locator("pre")).to_have_text(["1094861636", "19.9"])
    assert node.ottla("consume", topic, "--from-beginning", "-e", "--value-as", "float") == "19.9\n250.0\n"


def test_the_headers_of_a_dead_letter_of_spring(page, node, data, topic):
    trace = b"\tat a.b.Listener.run(Listener.java:1)\n" * 400 + b"Caused by: no stock"
    data.write(topic, [(None, b"x", [(b"kafka_dlt-original-offset", LONG.pack(18761)), (b"trace", trace)])])
    page.goto(f"/topics/{topic}/record?partition=0&offset=0")
    shows(page, "18761 (Long)")
    assert page.inner_text("td pre") == trace.decode()
    with page.expect_download() as download:
        page.locator("td").get_by_role("link", name="Download").click()
    assert download.value.path().read_bytes() == trace
    assert offsets(node, topic, "header.kafka_dlt-original-offset=18761 run(Listener.java:1)") == [0]


def test_a_number_is_edited_in_its_own_type(page, data, topic):
    data.write(topic, [(IntegerSerializer()(7), LONG.pack(41))])
    page.goto(f"/topics/{topic}/record?partition=0&offset=0")
    follow(page, "Edit and send")
    submit(page, "Send", value=42)
    assert data.records(topic)[1] == (IntegerSerializer()(7), LONG.pack(42))


def test_csv_has_no_formula_and_tells_null_from_empty(node, data, topic):
    data.write(topic, [(b"007", b"=1+1"), (b"", None), (b"order-1", '{"a":"東,\\"京"}\n'.encode())])
    body = Visitor(node).get(f"/topics/{topic}/export", format="csv").body
    assert body.startswith("\ufeff")
    cells = [(row["key"], row["value"]) for row in csv.DictReader(io.StringIO(body[1:]))]
    assert cells == [("'007", "'=1+1"), ("'", ""), ("order-1", '{"a":"東,\\"京"}')]


def test_an_export_has_each_match_once_and_names_what_it_leaves_out(node, data, name):
    data.create(name, configs={"max.message.bytes": 3 << 20})
    for _ in range(4):
        data.write(name, [b"hit " * 2000, b"miss"] * 100)
    data.write(name, [b"hit " * 500_000])
    assert offsets(node, name, "hit") == list(range(0, 801, 2))
    last = json.loads(Visitor(node).get(f"/topics/{name}/export?format=jsonl&from=offset&offset=800").body)
    assert "too large" in last["note"] and "value" not in last


def test_an_export_that_cannot_be_completed_breaks_off(node, data, topic):
    for _ in range(40):
        data.write(topic, [b"x" * 900_000])
    with Visitor(node).send("GET", f"/topics/{topic}/export?format=jsonl") as response:
        node.ottla("topic", "trim", topic, "--before", "end")
        with pytest.raises(http.client.IncompleteRead):
            response.read()


def test_an_export_names_what_an_open_transaction_holds_back(node, data, topic):
    data.hang(topic)
    data.write(topic, [b"later"])
    body = Visitor(node).get(f"/topics/{topic}/export", format="jsonl").body
    assert "An open transaction holds back 2 offsets" in json.loads(body)["note"]
