"""Anomalies of transactions, named after Adya's phenomena where they have a name there.

Kafka does not isolate writes, so the records of concurrent transactions may interleave in any order (G0)."""

from collections import defaultdict
from graphlib import CycleError, TopologicalSorter
from math import inf

from .commits import offsets_of
from .polls import non_monotonic_poll, skipped_poll, unseen
from .sends import duplicate, reordered

# The Java client's journal truncates times to milliseconds.
CLOCK_RESOLUTION = 0.002


def aborted_read(history):
    """A read_committed consumer received a record that the log has not committed at that offset (G1a)."""
    for _, client, partition, offset, name in history.reads():
        if history.ids.get(partition, {}).get(offset) != name:
            yield f"{client} read {name} at {partition}@{offset}, which is not committed"


def premature_read(history):
    """A read_committed consumer received a record before its producer requested the commit."""
    for time, client, partition, offset, name in history.reads():
        author = history.author.get(name)
        if author and time + CLOCK_RESOLUTION < author.commit_requested < inf:
            yield f"{client} read {name} at {partition}@{offset} at {time:.3f}, while {author.name} was open"


def aborted_write(history):
    """The log has committed a record although its producer never requested that."""
    requested = {tuple(write) for one in history.transactions if one.commit_requested < inf for write in one.writes}
    for (partition, name), places in history.places.items():
        if (partition, name) not in requested:
            yield f"{name} is committed at {partition}@{places} without a request to commit it"


def torn_transaction(history):
    """Only some of the records of a transaction are committed."""
    for one in history.transactions:
        if 0 < len(one.visible) < len(one.writes):
            yield f"{one.name} wrote {one.writes}, and only {one.visible} are committed"


def lost_transaction(history):
    """A commit was acknowledged, and none of its records is committed."""
    for one in history.transactions:
        if one.is_acknowledged and not one.visible:
            yield f"the commit of {one.name} was acknowledged, and none of {one.writes} is committed"


def circular_information_flow(history):
    """Committed transactions read each other's records in a cycle (G1c)."""
    committed = [one for one in history.transactions if one.is_committed]
    sources = {one.name: {history.author[name].name for _, _, name in one.reads if name in history.author} for one in committed}
    try:
        TopologicalSorter(sources).prepare()
    except CycleError as error:
        yield " was read by ".join(error.args[1])


def _consumers(history):
    """Maps (group, partition) to the offsets that committed transactions consumed, and each to those transactions."""
    found = defaultdict(lambda: defaultdict(list))
    for one in history.transactions:
        if one.is_committed:
            for partition, offset, _ in one.reads:
                found[one.group, partition][offset].append(one)
    return found


def processed_twice(history):
    """Two committed transactions of one group consumed the same record."""
    for (group, partition), consumers in _consumers(history).items():
        for offset, transactions in consumers.items():
            if len(transactions) > 1:
                yield f"{group} consumed {partition}@{offset} in {' and '.join(one.name for one in transactions)}"


def offsets_ahead_of_output(history):
    """A group's offset had passed a record that no committed transaction had consumed by then.

    The comparison uses records instead of offsets, because clients may also commit past markers and aborted records."""
    observed = defaultdict(list)
    for event in history.of("offsets"):
        for partition, offset in offsets_of(event).items():
            observed[event["group"], partition].append((event["t"], offset))
    for group, offsets in history.final.offsets.items():
        for partition, offset in offsets.items():
            observed[group, partition].append((inf, offset or 0))
    consumers = _consumers(history)
    for (group, partition), observations in observed.items():
        for offset, name in history.log.get(partition, ()):
            consumed = min((one.commit_requested for one in consumers[group, partition][offset]), default=None)
            passed = next((time for time, committed in observations if committed > offset), None)
            if passed is not None and (consumed is None or passed < consumed):
                yield f"{group} had passed {name} at {partition}@{offset} at {passed:.3f} without committed output"


def offsets_behind_output(history):
    """A committed transaction consumed a record that the final offset of its group has not passed."""
    for (group, partition), consumers in _consumers(history).items():
        committed, last = history.final.offsets.get(group, {}).get(partition, -1), max(consumers)
        if committed is not None and committed <= last:
            yield f"{group} has offset {committed} for {partition}, but {consumers[last][0].name} consumed {last}"


def hanging_transaction(history):
    """A partition, a group or a coordinator still has an open transaction."""
    final = history.final
    for partition, producers in history.unfinished.items():
        for producer, offset in producers.items():
            yield f"producer {producer} has no marker after {partition}@{offset}"
    for partition, stable in final.last_stable_offsets.items():
        entries = final.entries[partition]
        if entries and stable <= entries[-1].offset:
            yield f"the last stable offset of {partition} is {stable}, and its last record is at {entries[-1].offset}"
    for group, offsets in final.offsets.items():
        if unstable := [partition for partition, offset in offsets.items() if offset is None]:
            yield f"{group} has unstable offsets for {unstable}"
    for transactional_id, state in final.states.items():
        if state not in ("Empty", "CompleteCommit", "CompleteAbort"):
            yield f"{transactional_id} is in state {state}"


ANOMALIES = {
    "lost transaction": lost_transaction,
    "torn transaction": torn_transaction,
    "aborted write": aborted_write,
    "hanging transaction": hanging_transaction,
    "aborted read": aborted_read,
    "premature read": premature_read,
    "circular information flow": circular_information_flow,
    "duplicate": duplicate,
    "reordered": reordered,
    "processed twice": processed_twice,
    "offsets ahead of output": offsets_ahead_of_output,
    "offsets behind output": offsets_behind_output,
    "non-monotonic poll": non_monotonic_poll,
    "skipped poll": skipped_poll,
    "unseen": unseen,
}
