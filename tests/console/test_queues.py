"""The jobs of a queue, its pause, limit and filter, and its letters."""

import time

import pytest
from playwright.sync_api import expect

from harness import queues
from harness.waiting import eventually
from support.actions import follow, found, shows, submit, submit_in_vain
from support.nodes import PATIENCE
from support.visitor import Visitor

LETTERS = "errors.deadletterqueue.topic.name"


@pytest.fixture
def declare(node, data, name):
    """Declares the queue `name` for the topic `name`, and returns the path of its page."""

    def declare(settings=None):
        queues.configure(data.wire, name, {"ottla.share.topics": name, **(settings or {})})
        path = f"/groups/show?id={name}"
        eventually(lambda: "from=offset" in Visitor(node).get(path).body, PATIENCE, 0.2)
        return path

    return declare


@pytest.fixture
def letters(data, name):
    return data.create(f"dlq.{name}", configs={"errors.deadletterqueue.group.enable": "true"})


def figure(page, label):
    return expect(page.locator(f"dl.figures dt:text-is('{label}') + dd"))


def setting(page, label):
    return expect(page.locator(f"td:text-is('{label}') + td"))


def test_jobs_are_counted_paused_and_limited_without_a_worker(page, node, watch, data, name, declare):
    watch.allow_status(400)
    data.create(name, configs={"ottla.delivery.max.delay.ms": "3600000"})
    two_hours_ago = int(time.time() * 1000) - 7_200_000
    data.write(name, [(key, b"x") for key in (b"a", b"a", b"a", b"b", b"c")], timestamps=[two_hours_ago] * 5)
    data.write(name, [(b"d", b"x", [(b"ottla-deliver-after", b"3000000")])])
    page.goto(declare({"ottla.share.key.order.enable": "true"}))
    for label, text in {"Lag": "6", "Due": "3", "Behind key": "2", "Delayed": "1", "In flight": "0"}.items():
        figure(page, label).to_have_text(text)
    figure(page, "Oldest due").to_contain_text("2 h")
    setting(page, "Order").to_have_text("Per key")
    setting(page, "Attempts").to_have_text("36")

    follow(page, "Pause")
    submit(page, "Pause")
    shows(page, "The queue is paused")
    eventually(lambda: "Paused" in Visitor(node).get(f"/groups?q={name}").text, PATIENCE, 0.2)
    figure(page, "Due").to_have_text("0")
    follow(page, "Resume")
    submit(page, "Resume")
    figure(page, "Due").to_have_text("3")

    follow(page, "Change limit")
    submit_in_vain(page, "Apply", "ottla.share.max.in.flight", limit=-1)
    submit(page, "Apply", limit=2)
    setting(page, "Limit").to_have_text("2 jobs in flight")
    figure(page, "Due").to_have_text("2")
    follow(page, "Change limit")
    submit(page, "Apply", limit="")
    figure(page, "Due").to_have_text("3")


def test_a_filter_applies_only_after_its_preview(page, node, data, topic, declare):
    data.write(topic, [(None, b"x", [(b"type", kind)]) for kind in (b"email", b"sms", b"fax")])
    path = declare()
    page.goto(path)
    follow(page, "Change filter")
    submit(page, "Preview", filter="=email")
    shows(page, "ottla.share.filter")
    expect(page.get_by_role("button", name="Apply")).to_have_count(0)
    submit(page, "Preview", filter="type=email|sms")
    assert "Filter None" in Visitor(node).get(path).text
    submit(page, "Apply")
    setting(page, "Filter").to_contain_text("type=email|sms")
    figure(page, "Due").to_have_text("2")
    setting(page, "Filter").to_contain_text("1 record skipped")


def test_only_a_queue_is_paused(node, data, topic):
    data.commit(topic, topic, [0])
    assert "Only a queue" in Visitor(node).post("/groups/pause", id=topic, paused="true").body
    assert Visitor(node).post("/groups/pause", id=f"{topic}-missing", paused="true").status == 404


def test_the_problems_of_a_queue_are_named(page, node, topic, letters, declare):
    path = declare({LETTERS: letters, "ottla.share.topics": f"{topic},{topic}-missing"})
    node.ottla("topic", "delete", letters, "--yes")
    page.goto(path)
    shows(page, f"Dead letters cannot be written to {letters}")
    shows(page, f"The declared topic {topic}-missing does not exist")
    follow(page, "Delete")
    shows(page, "The queue's settings are deleted too")
    follow(page, "Delete", "button")
    assert topic not in node.ottla("queue", "list") + node.ottla("config", "get", f"group/{topic}")


def test_a_letter_for_removed_jobs_names_their_range(page, node, data, topic, letters, declare):
    data.write(topic, [b"x"] * 10)
    path = declare({LETTERS: letters})
    node.ottla("topic", "trim", topic, "--before", "7")
    page.goto(path)
    eventually(lambda: data.end_offset(letters), PATIENCE)
    page.goto(f"/topics/{letters}")
    assert found(page) == [f"Offset removed before it was finished. 7 records of {topic}-0, offsets 0 to 6"]
    page.goto(f"/groups/jobs?id={topic}&state=dead")
    shows(page, "7 removed records")
    follow(page, "Retry")
    shows(page, "7 records cannot return")


def test_delayed_jobs_are_run_or_cancelled_and_a_purge_drops_the_rest(page, data, name, declare):
    data.create(name, configs={"ottla.delivery.max.delay.ms": "3600000"})
    data.write(name, [(key, b"x", [(b"ottla-deliver-after", b"3000000")]) for key in (b"a", b"b", b"c")])
    path = declare()
    for key, action, button in [("a", "Run now", "Run now"), ("b", "Cancel", "Cancel jobs")]:
        page.goto(f"/groups/jobs?id={name}&state=delayed&key={key}")
        follow(page, action)
        submit(page, button)
    page.goto(path)
    figure(page, "Due").to_have_text("1")
    figure(page, "Delayed").to_have_text("1")
    follow(page, "Jobs")
    follow(page, "Purge the queue")
    submit(page, "Purge")
    shows(page, "2 jobs purged")
    page.goto(path)
    figure(page, "Lag").to_have_text("0")
