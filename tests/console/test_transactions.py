"""Aborting the transactions that block consumers."""

from harness.transactions import COMMIT
from harness.waiting import eventually
from support.actions import shows, submit
from support.nodes import PATIENCE
from support.visitor import Visitor


def abort(page, data, topic, effect):
    data.write(topic, [b"blocked"])
    page.goto("/transactions")
    with page.expect_navigation():
        page.get_by_role("row").filter(has_text=topic).get_by_role("link", name="Abort").click()
    shows(page, effect)
    assert data.read(topic) == []
    submit(page, "Abort")
    assert eventually(lambda: data.read(topic), PATIENCE) == ["blocked"]


def test_an_open_transaction_is_aborted_only_through_its_coordinator(page, node, data, topic):
    producer = data.producer(topic)
    producer.write(topic, "open")
    assert Visitor(node).post("/transactions/abort", topic=topic, partition=0, offset=0).status == 400
    abort(page, data, topic, "Its producer is fenced")
    assert producer.end(COMMIT) == "PRODUCER_FENCED"
    assert Visitor(node).post("/transactions/terminate", id=topic).status == 409


def test_a_hanging_transaction_is_found_and_aborted(page, data, topic):
    data.hang(topic)
    abort(page, data, topic, f"producer 4000000 in {topic}-0 from offset 0")
