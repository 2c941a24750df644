"""Searches the same orders by field as JSON, as Avro and as Protobuf."""

import argparse
import base64
import contextlib
import functools
import http.server
import json
import statistics
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

from harness.brokers import Ottla

from . import console_broker, console_orders, systems
from .console_search import Search, write_back
from .scenarios import make_topic
from .traffic import Numbers, prefixed

REPEATS = 5
QUERIES = ("field", "digit", "text")


def avro_record(title: str, /, **fields: object) -> dict[str, object]:
    return {"type": "record", "name": title, "fields": [{"name": name, "type": kind} for name, kind in fields.items()]}


AVRO = avro_record(
    "Order",
    id="string",
    created={"type": "long", "logicalType": "timestamp-millis"},
    status="string",
    customer=avro_record("Customer", id="long", email="string", verified="boolean"),
    address=avro_record("Address", street="string", city="string", floor=["null", "int"]),
    items={"type": "array", "items": avro_record("Item", sku="string", name="string", quantity="int", price="double")},
    payment=avro_record("Payment", method="string", currency="string", reference="string", attempts="int"),
    note="string",
)
PROTOBUF = """
syntax = "proto3";
import "google/protobuf/timestamp.proto";
message Order {
  string id = 1; google.protobuf.Timestamp created = 2; string status = 3; Customer customer = 4;
  Address address = 5; repeated Item items = 6; Payment payment = 7; string note = 8;
}
message Customer { int64 id = 1; string email = 2; bool verified = 3; }
message Address { string street = 1; string city = 2; optional int32 floor = 3; }
message Item { string sku = 1; string name = 2; int32 quantity = 3; double price = 4; }
message Payment { string method = 1; string currency = 2; string reference = 3; int32 attempts = 4; }
"""
# The id and the text of the schema of each topic.
SCHEMAS = {"avro": (1, json.dumps(AVRO)), "protobuf": (2, PROTOBUF)}


@contextlib.contextmanager
def _registry(folder: Path) -> Iterator[str]:
    """Serves the schemas as static files, and yields the URL."""
    (folder / "schemas/ids").mkdir(parents=True)
    for topic, (number, text) in SCHEMAS.items():
        (folder / f"schemas/ids/{number}").write_text(json.dumps({"schema": text, "schemaType": topic.upper()}))
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=str(folder))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def _encode(broker: Ottla, url: str, number: int, orders: list[bytes]) -> list[bytes]:
    topic = f"samples-{number}"
    make_topic(broker, topic, 1)
    place = [topic, "--quiet", "--bootstrap", broker.bootstrap]
    produce = [broker.binary(), "produce", *place, "--schema-registry", url, "--schema", f"id:{number}"]
    subprocess.run(produce, input=b"\n".join(orders), check=True)
    lines = subprocess.check_output([broker.binary(), "consume", *place, "--from-beginning", "-e", "-f", "json"])
    return [base64.b64decode(json.loads(line)["value_base64"]) for line in lines.splitlines()]


def run(system: str, options: argparse.Namespace) -> Numbers:
    records = max(1000, round(1_000_000 * options.console_scale))
    recent = records - 1000
    folder = Path(systems.new_folder(system))
    times: dict[str, list[float]] = {}
    with _registry(folder / "registry") as url, console_broker.running(folder, registry=url) as console:
        console_orders.fill(console.broker, records, recent, "json")
        for topic, (number, _) in SCHEMAS.items():
            encode = functools.partial(_encode, console.broker, url, number)
            console_orders.fill(console.broker, records, recent, topic, encode)
        topics = ("json", *SCHEMAS)
        for topic in topics:
            write_back(console, topic)
        for name in QUERIES * REPEATS:
            for topic in topics:
                search = Search(console, records, console_orders.queries(recent)[name], recent, topic)
                times.setdefault(f"{topic}_{name}", []).append(search.measure()["scan_s"])
    out: Numbers = {f"{case}_scan_s": statistics.median(seconds) for case, seconds in times.items()}
    for name in QUERIES:
        for topic in SCHEMAS:
            out[f"{topic}_{name}_ratio"] = out[f"{topic}_{name}_scan_s"] / out[f"json_{name}_scan_s"]
    return prefixed("console-schemas", out)
