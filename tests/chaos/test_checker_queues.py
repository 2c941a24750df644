"""The checker of share groups, on invented histories of one record."""

import pytest
from checker import QUEUE_ANOMALIES, QueueHistory, check

RETURNED = {"finished record returned"}
DEAD = {"job:0"}


def sent(at=0, **more):
    fields = {"t": at, "client": "producer", "s": "job", "n": 0, "p": 0}
    return [{**fields, "op": "send", **more}, {**fields, "op": "ack", "o": 0}]


def delivery(at, verdict, outcome="confirmed", worker="a", since=None, takes=0.1):
    fields = {"client": worker, "p": 0}
    return [
        {**fields, "t": at, "op": "delivered", "r": [[0, "job:0", verdict]], "since": at if since is None else since},
        {**fields, "t": at + takes, "op": outcome},
    ]


def found(events, **state):
    usual = {"log": {0: [(0, "job:0")]}, "start_offsets": {0: 1}, "retry_backoff": 1, "broker_session_timeout": 6}
    return {finding.anomaly for finding in check(QueueHistory(events, **usual | state), QUEUE_ANOMALIES)}


@pytest.mark.parametrize("outcome", ["confirmed", "unconfirmed"])
def test_an_accepted_record_is_processed(outcome):
    assert not found(sent() + delivery(1, "accept", outcome))


@pytest.mark.parametrize("events", [[], delivery(1, "release"), delivery(1, "reject")])
def test_a_record_without_an_accept_needs_a_dead_letter(events):
    assert found(events) == {"unprocessed record"}
    assert not found(events, dead_letters=DEAD)


@pytest.mark.parametrize("offsets", [{}, {0: 0}, {0: 2}])
def test_the_group_must_end_where_the_log_ends(offsets):
    assert found(delivery(1, "accept"), start_offsets=offsets) == {"unfinished partition"}


def test_acknowledged_and_delivered_records_must_be_in_the_log():
    assert found(sent(), log={0: []}) == {"lost write"}
    assert found(delivery(1, "accept"), log={0: [(0, "job:7")]}) == {"uncommitted delivery"}


def test_a_record_may_return_after_an_unconfirmed_accept():
    assert not found(delivery(1, "accept", "unconfirmed") + delivery(60, "accept"))


@pytest.mark.parametrize(("verdict", "letters"), [("accept", set()), ("reject", DEAD)])
def test_a_deposed_leader_may_deliver_a_finished_record_only_during_its_session(verdict, letters):
    assert not found(delivery(1, verdict) + delivery(7, verdict, "unconfirmed"), dead_letters=letters)
    assert found(delivery(1, verdict) + delivery(8, verdict, "unconfirmed"), dead_letters=letters) == RETURNED


def test_a_prefetched_copy_may_arrive_at_any_time():
    assert not found(delivery(1, "accept") + delivery(60, "accept", "unconfirmed", "b", since=0))


@pytest.mark.parametrize("verdict", ["accept", "release", "reject"])
def test_no_verdict_is_confirmed_after_an_accept(verdict):
    assert found(delivery(1, "accept") + delivery(2, verdict, worker="b", since=0)) == RETURNED


def test_a_release_but_no_second_accept_may_be_concurrent_with_an_accept():
    slow = delivery(1, "accept", takes=30)
    assert not found(slow + delivery(20, "release", worker="b"))
    assert found(slow + delivery(20, "accept", worker="b")) == RETURNED


def test_only_a_confirmed_accept_excludes_a_dead_letter():
    assert found(delivery(1, "accept"), dead_letters=DEAD) == {"dead letter of an accepted record"}
    assert not found(delivery(1, "accept", "unconfirmed"), dead_letters=DEAD)


def test_a_delayed_message_must_not_be_early():
    assert not found(sent(due=5) + delivery(5, "accept"))
    assert found(sent(due=5) + delivery(4.99, "accept", "unconfirmed")) == {"early delivery"}


@pytest.mark.parametrize(
    ("step", "is_excused"),
    [((0, 11, 5), True), ((0, 11, 2), False), ((0, 20, -600), False), ((0, 9, 600), False), ((13, 20, 600), False)],
)
def test_only_a_clock_that_was_far_enough_ahead_during_the_wait_excuses_an_early_message(step, is_excused):
    findings = found(sent(10, due=15) + delivery(12, "accept"), clock_steps=[step])
    assert findings == (set() if is_excused else {"early delivery"})


def test_a_retry_waits_for_the_backoff():
    assert not found(delivery(1, "release") + delivery(2, "accept"))
    assert found(delivery(1, "release") + delivery(1.5, "accept")) == {"early retry"}


def test_a_lost_release_a_stale_copy_or_a_clock_step_excuses_an_early_retry():
    assert not found(delivery(1, "release", "unconfirmed") + delivery(1.5, "accept"))
    assert not found(delivery(1, "release") + delivery(1.5, "accept", "unconfirmed"))
    assert not found(delivery(1, "release") + delivery(1.5, "accept"), clock_steps=[(0, 1.2, -5)])
