"""Each context of a registry counts its own ids, and has its own subjects."""

import json

import pytest

from support.nodes import Node
from support.registries import Scripted, prefix
from support.visitor import Visitor


def record(name, **fields):
    fields = [{"name": key, "type": kind} for key, kind in fields.items()]
    return json.dumps({"type": "record", "name": name, "fields": fields})


def link(name, subject):
    return {"name": name, "subject": subject, "version": 1}


@pytest.fixture(scope="module")
def registry():
    with Scripted() as item:
        item.add(record("Click", x="long", y="long"))
        item.answers |= {
            "/subjects/money/versions/1?deleted=true": {"schema": record("Money", wrong="long")},
            "/subjects/%3A.shop%3Amoney/versions/1?deleted=true": {
                "schema": record("Money", sum="Cents"),
                "references": [link("Cents", ":.bank:cents")],
            },
            "/subjects/%3A.bank%3Acents/versions/1?deleted=true": {
                "schema": record("Cents", cents="Count"),
                "references": [link("Count", "count")],
            },
            "/subjects/%3A.bank%3Acount/versions/1?deleted=true": {"schema": record("Count", count="long")},
        }
        yield item


@pytest.fixture(scope="module")
def node(registry):
    with Node({"ottla.schema.registry.url": registry.url}) as item:
        yield item


@pytest.fixture
def orders(data, name, registry):
    """A topic whose values have their subject in the context `.shop`."""
    topic = data.create(f"{name}-orders")
    answer = {"id": 1, "subject": f":.shop:{topic}-value", "references": [link("Money", "money")]}
    answer["schema"] = record("Order", id="long", total="Money")
    registry.answers[f"/schemas/ids/1?subject={topic}-value"] = answer
    registry.answers[f"/subjects/{topic}-value/versions/latest"] = answer
    return topic


STORED = prefix(1) + bytes([34, 40])
CLICK = {"x": 17, "y": 20}
ORDER = {"id": 17, "total": {"sum": {"cents": {"count": 20}}}}


def test_one_id_means_two_schemas(node, data, topic, orders, registry):
    for name in (topic, orders):
        data.write(name, [(STORED, STORED)])
    options = ("--from-beginning", "--until-end", "-f", "json", "--schema-registry", registry.url)
    printed = node.ottla("consume", topic, orders, *options).splitlines()
    shown = {line["topic"]: (line["key"], line["value"]) for line in map(json.loads, printed)}
    assert shown == {topic: (CLICK, CLICK), orders: (CLICK, ORDER)}
    for name, expected in shown.items():
        line = json.loads(Visitor(node).get(f"/topics/{name}/export", format="jsonl").body.splitlines()[0])
        assert (line["key"], line["value"]) == expected


def test_a_record_is_written_with_the_schema_that_will_read_it(node, data, orders, registry):
    for schema in (f"{orders}-value", "id:1"):
        node.ottla("produce", orders, "--schema-registry", registry.url, "--schema", schema, json.dumps(ORDER))
        form = {"value": json.dumps(ORDER), "value_format": "schema", "value_schema": schema}
        assert Visitor(node).post(f"/topics/{orders}/produce", **form).status == 200
    assert data.records(orders) == [(None, STORED)] * 4


def test_a_registry_may_refuse_an_id_of_another_subject(node, data, topic, registry):
    registry.answers[f"/schemas/ids/1?subject={topic}-value"] = 404
    data.write(topic, [STORED])
    assert Visitor(node).search(topic, q="value.x=17")["status"].startswith("1 record")
