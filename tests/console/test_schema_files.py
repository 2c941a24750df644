"""An .avsc file uses the types of the files beside it."""

import json

import pytest

from support.data import Data
from support.nodes import Node
from support.visitor import Visitor


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": key, "type": kind} for key, kind in fields.items()]}


STATUS = {"type": "enum", "name": "Status", "symbols": ["NEW", "PAID"]}
SUMS = {"type": "array", "items": "bank.Sum"}
# Order and Customer use each other, and both have a copy of Status.
FILES = {
    "orders-value": record("shop.Order", buyer="Customer", status=STATUS, totals=SUMS),
    "people": record("Customer", status=STATUS | {"doc": "A copy."}, last=["null", "Order"]) | {"namespace": "shop"},
    "bank": [{"type": "fixed", "name": "bank.Code", "size": 1}, record("bank.Sum", cents="long", code="Code")],
    "outdated": record("bank.Transfer", sum=record("Sum", euros="double")),
}
ORDER = '{"buyer":{"status":"PAID","last":null},"status":"NEW","totals":[{"cents":17,"code":"0x07"}]}'
STORED = bytes([2, 0, 0, 2, 34, 7, 0])


def save(folder, files, encoding="utf-8"):
    for name, schema in files.items():
        (folder / f"{name}.avsc").write_text(f"// Shop\n{json.dumps(schema, indent=2)}\n", encoding, newline="\r\n")
    return folder / "orders-value.avsc"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_cli_finds_types_in_any_order(node, data, topic, tmp_path, encoding):
    (tmp_path / "._bank.avsc").write_bytes(b"\0\x05\x16\x07")
    (tmp_path / "draft.avsc").write_text("{")
    options = (topic, "--schema-file", save(tmp_path, FILES, encoding))
    node.ottla("produce", *options, ORDER)
    assert data.records(topic) == [(None, STORED)]
    assert node.ottla("consume", *options, "--from-beginning", "--until-end") == f"{ORDER}\n"


def test_types_need_no_namespace(node, data, topic, tmp_path):
    schema = save(tmp_path, {"orders-value": record("Order", old="Status", new={"type": "Status"}), "status": STATUS})
    node.ottla("produce", topic, "--schema-file", schema, '{"old": "NEW", "new": "PAID"}')
    assert data.records(topic) == [(None, b"\0\2")]


def test_the_console_finds_them_too(tmp_path):
    save(tmp_path, FILES)
    with Node({"ottla.schema.dir": tmp_path}) as node, Data(node.bootstrap) as data:
        data.write(data.create("orders"), [STORED])
        assert Visitor(node).search("orders", q="value.totals.cents=17")["status"].startswith("1 record")
        links = [record(f"L{level}", next=f"L{level + 1}") for level in range(3000)]
        save(tmp_path, {"orders-value": "L0", "links": links})
        assert "nested too deeply" in Visitor(node).search("orders")["warnings"][0]


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"people": STATUS}, "no .avsc file in its directory defines shop.Customer"),
        ({"sum": record("bank.Sum", euros="double")}, "bank.avsc and sum.avsc define bank.Sum differently"),
        ({"people": record("shop.Customer", status=STATUS | {"symbols": ["PAID"]})}, "define shop.Status differently"),
        ({"bank": [record("bank.Sum")] * 2}, "bank.avsc: it defines bank.Sum twice"),
    ],
)
def test_a_missing_or_ambiguous_type_is_refused(node, topic, tmp_path, changes, reason):
    with pytest.raises(AssertionError, match=reason):
        node.ottla("produce", topic, "--schema-file", save(tmp_path, FILES | changes), ORDER)
