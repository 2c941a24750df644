"""Anomalies of a share group, by the promises of docs/develop/queues.md."""

from collections.abc import Iterator

from .history import name_of
from .queue_history import QueueHistory
from .sends import lost_write

FINAL = ("accept", "reject")
# Brokers and journals round their times to milliseconds.
RESOLUTION = 0.002


def unprocessed(history: QueueHistory) -> Iterator[str]:
    """A committed record has neither a dead letter nor an accept, which may take effect without a confirmation."""
    for partition, rows in history.log.items():
        for offset, name in rows:
            verdicts = [one.verdict for one in history.by_record.get((partition, offset), [])]
            if "accept" not in verdicts and name not in history.dead_letters:
                yield f"{name} at {partition}@{offset} has no dead letter, and the verdicts {verdicts}"


def unfinished(history: QueueHistory) -> Iterator[str]:
    """The group's start offset has not reached the end of a partition."""
    for partition, rows in history.log.items():
        if rows and (start := history.start_offsets.get(partition)) != rows[-1][0] + 1:
            yield f"the group starts partition {partition} at {start}, and the log ends at {rows[-1][0] + 1}"


def uncommitted_delivery(history: QueueHistory) -> Iterator[str]:
    for one in history.deliveries:
        if (stored := history.ids.get(one.partition, {}).get(one.offset)) != one.name:
            yield f"{one} was delivered, and the log has {stored}"


def returned(history: QueueHistory) -> Iterator[str]:
    """A record was delivered after a confirmed accept or reject.

    A prefetched copy and one from a deposed leader are allowed, but no verdict on either can be confirmed."""
    for first in history.confirmed(*FINAL):
        for other in history.others(first):
            is_later = other.received > (first.received if other.verdict in FINAL else first.confirmed)
            if other.is_confirmed and is_later:
                yield f"the {first.verdict} of {first} was confirmed, and so was the {other.verdict} of {other}"
            elif other.fetched_since > first.confirmed + history.broker_session_timeout:
                yield f"the {first.verdict} of {first} was confirmed, and a later fetch returned {other}"


def accepted_dead_letter(history: QueueHistory) -> Iterator[str]:
    """A record has a dead letter despite a confirmed accept. A letter could be of any copy of a duplicate."""
    for one in history.confirmed("accept"):
        if one.name in history.dead_letters and len(history.places[one.partition, one.name]) == 1:
            yield f"the accept of {one} was confirmed"


def early_delivery(history: QueueHistory) -> Iterator[str]:
    """A delayed message arrived before it was due on any broker's clock."""
    delayed = {name_of(event): event for event in history.of("send") if "due" in event}
    for one in history.deliveries:
        if send := delayed.get(one.name):
            early = send["due"] - one.received
            if early > max(history.clock_errors(send["t"], one.received)) + RESOLUTION:
                yield f"{one} was {early:.3f} s early"


def early_retry(history: QueueHistory) -> Iterator[str]:
    """A record was locked again, as a confirmation proves, within the first backoff after a confirmed release."""
    for first in history.confirmed("release"):
        for other in history.others(first):
            if other.is_confirmed and other.received >= first.confirmed:
                waited = other.confirmed - first.received
                errors = history.clock_errors(first.received, other.confirmed)
                if waited + max(errors) - min(errors) + RESOLUTION < history.retry_backoff:
                    yield f"{first} was released, and retried within {waited:.3f} s"


ANOMALIES = {
    "lost write": lost_write,
    "unprocessed record": unprocessed,
    "unfinished partition": unfinished,
    "uncommitted delivery": uncommitted_delivery,
    "finished record returned": returned,
    "dead letter of an accepted record": accepted_dead_letter,
    "early delivery": early_delivery,
    "early retry": early_retry,
}
