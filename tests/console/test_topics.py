"""The list of topics, and their changes."""

from playwright.sync_api import expect

from harness.acls import TOPIC
from harness.waiting import eventually
from harness.wire import describe_config
from support.actions import follow, shows, submit, submit_in_vain
from support.data import Data
from support.nodes import PATIENCE, Node


def setting(data, topic, key):
    return describe_config(data.wire, TOPIC, topic, [key])[1][key]["Value"]


def test_many_topics_are_paged_sorted_and_filtered(open_page):
    names = [f"many-{number:03}" for number in range(120)]
    with Node() as node, Data(node.bootstrap) as data, open_page(node) as page:
        node.ottla("topic", "create", *names)
        data.write("many-077", [b"x"] * 10)
        data.write("many-111", [b"x"] * 9)
        listed = page.locator("tbody td:first-child")
        page.goto("/topics")
        for first in (0, 50):
            expect(listed).to_have_text(names[first : first + 50])
            follow(page, "Next")
        expect(listed).to_have_text(names[100:])
        follow(page, "Offsets")
        assert listed.all_inner_texts()[:3] == ["many-077", "many-111", "many-000"]
        page.keyboard.type("/Y-11")
        filtered = ["many-111", "many-110", *names[112:]]
        expect(listed).to_have_text(filtered)
        # A refresh keeps the filter, the order and the focus.
        filtered.append(data.create("many-11x"))
        expect(listed).to_have_text(filtered)
        expect(page.get_by_label("Filter topics")).to_be_focused()
        page.reload()
        expect(listed).to_have_text(filtered)


def test_a_topic_is_created_and_grown(page, watch, data, name):
    watch.allow_status(400)
    page.goto("/new-topic")
    submit_in_vain(page, "Create", "not created", name=name, partitions=2, replicas=9, settings="retention.ms=7200000")
    submit(page, "Create", replicas=1)
    shows(page, f"Created the topic {name}")
    assert (data.partition_count(name), setting(data, name, "retention.ms")) == (2, "7200000")
    follow(page, "Add partitions")
    shows(page, "cannot be removed again")
    submit(page, "Add partitions", partitions=5)
    shows(page, "Partition 4")
    assert data.partition_count(name) == 5


def test_a_setting_changes_only_after_its_preview(page, data, topic):
    default = setting(data, topic, "retention.ms")
    for entered, effect, before in (("86400000", "to 86400000 (1 day)", default), ("", "to its default", "86400000")):
        page.goto(f"/topics/{topic}/settings")
        with page.expect_navigation():
            page.locator("a[href$='key=retention.ms']").click()
        submit(page, "Preview", value=entered)
        shows(page, effect)
        shows(page, "beyond the new retention")
        assert setting(data, topic, "retention.ms") == before
        submit(page, "Apply")
        assert setting(data, topic, "retention.ms") == (entered or default)
    page.goto(f"/topics/{topic}/setting?key=retention.ms&value=soon&preview=on")
    expect(page.locator("main .notice.bad")).to_contain_text("soon")
    expect(page.get_by_role("button", name="Apply")).to_have_count(0)


def test_a_deletion_shows_what_is_lost_and_needs_the_name(page, watch, data, topic):
    watch.allow_status(400)
    data.commit(f"{topic}-reader", topic, [data.write(topic, [b"x"] * 3)])
    page.goto(f"/topics/{topic}")
    follow(page, "Delete")
    shows(page, "up to 3 records")
    shows(page, f"{topic}-reader")
    submit_in_vain(page, "Delete", "to confirm", confirmation="yes")
    assert data.partition_count(topic) == 1
    submit(page, "Delete", confirmation=topic)
    eventually(lambda: data.partition_count(topic) == 0, PATIENCE)


def test_a_deletion_spares_a_topic_that_was_created_again(page, watch, node, data, topic):
    watch.allow_status(409)
    page.goto(f"/topics/{topic}/delete")
    node.ottla("topic", "delete", topic, "--yes")
    data.create(topic)
    submit_in_vain(page, "Delete", "not the topic that the page showed", confirmation=topic)
    assert data.partition_count(topic) == 1
