"""Lag, offset resets and dead letters."""

import time

import pytest
from playwright.sync_api import expect

from harness import queues
from support.actions import fill, follow, found, shows, submit, submit_in_vain


@pytest.fixture
def group(data, topic):
    """A group that has read four of the ten hourly records of the topic with its name."""
    now = int(time.time() * 1000)
    data.write(topic, [b"x"] * 10, timestamps=[now - age * 3_600_000 for age in range(10, 0, -1)])
    data.commit(topic, topic, [4])
    return topic


def test_lag_is_drawn_and_leads_to_the_unread_records(page, group):
    page.goto(f"/groups/show?id={group}")
    expect(page.locator("tbody td.number")).to_have_text(["0", "4", "10", "6"])
    expect(page.get_by_role("img", name="Lag, with a peak of 6")).to_be_visible()
    follow(page, "4")
    assert found(page, "offset") == list("456789")


def test_each_reset_matches_its_preview(page, data, group):
    resets = [
        ({"to": "The beginning"}, 0, "read 4 records again, and skip 0"),
        ({"to": "The end"}, 10, "read 0 records again, and skip 10"),
        ({"to": "A shift by records", "shift": -3}, 7, "read 3 records again"),
        ({"to": "An offset", "offset": 2}, 2, "read 5 records again"),
        ({"to": "A time", "time": "150m"}, 8, "skip 6 records"),
    ]
    page.goto(f"/groups/show?id={group}")
    for fields, after, effect in resets:
        before = data.committed(group, group)
        follow(page, "Reset offsets")
        submit(page, "Preview", **fields)
        shows(page, effect)
        assert data.committed(group, group) == before
        submit(page, "Reset offsets")
        assert data.committed(group, group) == after


def test_a_reset_to_the_end_skips_no_record_written_after_its_preview(page, data, group):
    page.goto(f"/groups/reset?id={group}&to=latest&preview=on")
    data.write(group, [b"later"])
    submit(page, "Reset offsets")
    assert data.committed(group, group) == 10


def test_a_stale_preview_is_not_applied(page, watch, data, group):
    watch.allow_status(409)
    page.goto(f"/groups/reset?id={group}&to=earliest&preview=on")
    data.commit(group, group, [5])
    submit_in_vain(page, "Reset offsets", "has changed since the preview")
    submit(page, "Preview")
    data.join(group, group)
    submit_in_vain(page, "Reset offsets", "has members")
    assert data.committed(group, group) == 5
    fill(page, {"to": "The end"})
    expect(page.get_by_role("button", name="Reset offsets")).to_have_count(0)


def test_a_group_is_deleted(page, data, group):
    page.goto(f"/groups/show?id={group}")
    follow(page, "Delete")
    shows(page, "its position in 1 partition")
    assert data.committed(group, group) == 4
    submit(page, "Delete")
    assert data.committed(group, group) == -1
    assert group not in page.inner_text("main")


def listed(page):
    return [link.rsplit("/", 1)[1] for link in page.locator("tbody td:first-child a").all_inner_texts()]


def test_dead_jobs_are_retried_or_discarded_once(page, data, topic):
    data.write(topic, [(b"a", b"<b>1"), (b"b", b"2"), (b"c", b"3"), (b"d", b"4")])
    data.reject(topic, topic, 3)
    page.goto(f"/groups/show?id={topic}")
    follow(page, "Jobs")
    assert listed(page) == ["3"]
    follow(page, "Dead")
    shows(page, "<b>1")
    submit(page, "Filter", key="b")
    assert listed(page) == ["1"]
    follow(page, "Discard")
    submit(page, "Discard")
    shows(page, "1 job discarded")
    follow(page, "Retry: all")
    shows(page, "This concerns 2 jobs")
    submit(page, "Retry")
    shows(page, "2 jobs retried")
    follow(page, "Due")
    assert (listed(page), data.read(topic)) == (["0", "2", "3"], ["<b>1", "2", "3", "4"])
    page.goto(f"/groups/retry?id={topic}")
    shows(page, "No such jobs")


def test_a_retry_takes_only_the_jobs_of_its_preview_and_each_of_them_once(open_page, node, data, topic):
    data.write(topic, [b"1", b"2", b"3"])
    data.reject(topic, topic, 2)
    first, second = open_page(node), open_page(node)
    for page in (first, second):
        page.goto(f"/groups/retry?id={topic}")
    data.reject_next(topic, topic, range(2, 3))
    submit(first, "Retry")
    shows(first, "2 jobs retried")
    submit(second, "Retry")
    shows(second, "0 jobs retried")
    assert listed(second) == ["2"]


def test_a_purge_spares_the_jobs_that_were_dead_at_its_preview(page, node, data, topic):
    data.write(topic, [b"1", b"2", b"3"])
    data.reject(topic, topic, 2)
    page.goto(f"/groups/purge?id={topic}")
    node.ottla("queue", "redrive", topic)
    submit(page, "Purge")
    shows(page, "1 job purged")
    assert listed(page) == ["0", "1"]


def test_a_dead_letter_is_not_resent(page, watch, data, topic):
    watch.allow_status(409)
    data.write(topic, [b"1"])
    data.reject(topic, topic, 1)
    page.goto(f"/topics/dlq.{topic}/resend?partition=0&offset=0")
    shows(page, "retry it on the Jobs tab")


def test_the_dead_jobs_of_a_deleted_topic_stay_dead(page, node, data, topic):
    data.write(topic, [b"1", b"2"])
    data.reject(topic, topic, 2)
    page.goto(f"/groups/retry?id={topic}")
    node.ottla("topic", "delete", topic, "--yes")
    submit(page, "Retry")
    shows(page, "2 jobs must stay dead")
    assert listed(page) == ["0", "1"]


def test_records_that_were_deleted_unread_are_named(page, node, group):
    node.ottla("topic", "trim", group, "--before", "7")
    page.goto(f"/groups/show?id={group}")
    shows(page, "The lag includes 3 records deleted before the group got there")


def test_a_group_with_a_partition_without_a_commit_is_not_caught_up(page, data, name):
    data.create(name, partitions=2)
    data.commit(name, name, [data.write(name, [b"read"])])
    page.goto(f"/groups/show?id={name}")
    shows(page, "Caught up")
    data.write(name, [b"waiting"], partition=1)
    page.reload()
    shows(page, "The lag leaves out 1 partition with records but no committed offset")
    assert "Caught up" not in page.inner_text("main")


def test_a_queue_before_its_first_fetch_is_not_caught_up(page, data, topic):
    data.write(topic, [b"waiting"])
    queues.configure(data.wire, topic)
    with queues.Member(data.addresses[0], topic, topic).client:
        page.goto(f"/groups/show?id={topic}")
        expect(page.locator("dl.figures dd").first).to_have_text("1")
        assert "Caught up" not in page.inner_text("main")
