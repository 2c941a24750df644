"""Leaves the records of a share group in every state, and continues the group after the archive is reopened.

Each phase has a topic and a share group of the same name, so one state is replayed across a restart.
"""

from typing import Any

from builds import succeed

from harness import queues
from harness.queues import ACCEPT, REJECT, RELEASE, Member
from harness.transactions import GROUP_KEY, Client
from harness.waiting import eventually

from . import records
from .archive import StoredCluster
from .records import Logs, Writer, record
from .workload import Workload

NAMES = ["jobs-0", "jobs-1"]
DEAD_LETTERS = "dlq.jobs"
HOUR_MS = 3_600_000
# The offset of each record, by the state in which the archive has it.
ACCEPTED, RETRIED, REJECTED, LOCKED, DUE_IN_AN_HOUR, DUE_IN_THREE_HOURS, ACCEPTED_EARLY, UNFETCHED = range(8)
GROUP_SETTINGS = {
    "ottla.share.retry.backoff.ms": HOUR_MS,
    "errors.deadletterqueue.topic.name": DEAD_LETTERS,
    "errors.deadletterqueue.copy.record.enable": "true",
}


def _acquire(member: Member, count: int) -> dict[int, int]:
    """Fetches at least so many records, and returns the delivery count of each offset."""
    acquired: dict[int, int] = {}

    def has_all() -> bool:
        acquired.update(member.fetch(wait_ms=100))
        return len(acquired) >= count

    eventually(has_all, 60)
    return acquired


def _note_dead_letter(cluster: StoredCluster, logs: Logs, name: str, offset: int) -> None:
    """Waits for the letter of a record, and adds it to `logs`."""
    partition = f"{DEAD_LETTERS}/0"
    known = logs[partition]

    def new_letters() -> list[records.Record]:
        return records.read(cluster.bootstrap, [partition], "read_committed")[partition][len(known) :]

    [letter] = eventually(new_letters, 60)
    headers = dict(letter["headers"])
    assert (headers["__dlq.errors.group"], headers["__dlq.errors.offset"]) == (name, str(offset))
    assert letter["value"] == logs[f"{name}/0"][offset]["value"]
    known.append(letter)


def fill(workload: Workload, phase: int) -> None:
    cluster, name = workload.cluster, NAMES[phase]
    if phase == 0:
        workload.create(DEAD_LETTERS, 1, {"errors.deadletterqueue.group.enable": "true"})
    workload.create(name, 1, {"ottla.delivery.max.delay.ms": 24 * HOUR_MS})
    with cluster.anyone() as wire:
        queues.configure(wire, name, GROUP_SETTINGS)
    now = cluster.now_ms()
    headers = {
        DUE_IN_AN_HOUR: [("ottla-deliver-after", str(HOUR_MS))],
        DUE_IN_THREE_HOURS: [("ottla-deliver-at", str(now + 3 * HOUR_MS))],
    }
    rows = [record(now, None, f"job {offset}", headers.get(offset, [])) for offset in range(UNFETCHED + 1)]
    writer = Writer(cluster.bootstrap, workload.logs)
    writer.write(f"{name}/0", rows[:UNFETCHED])

    member = Member(cluster.bootstrap, name, name)
    # Closing the connection would release the locked record.
    workload.cleanup.callback(member.client.disconnect)
    assert _acquire(member, 5) == dict.fromkeys([ACCEPTED, RETRIED, REJECTED, LOCKED, ACCEPTED_EARLY], 1)
    assert member.ack((ACCEPTED, REJECTED, ACCEPT, RELEASE, REJECT), (ACCEPTED_EARLY, ACCEPTED_EARLY, ACCEPT)) == 0
    _note_dead_letter(cluster, workload.logs, name, REJECTED)
    writer.write(f"{name}/0", rows[UNFETCHED:])
    eventually(lambda: member.progress() == (RETRIED, 5))
    workload.offsets[name] = {}


class Queues:
    """The steps for the share groups in `groups`, which is a section of the archive's state."""

    def __init__(self, cluster: StoredCluster, client: Client, logs: Logs, groups: dict[str, Any]) -> None:
        self.cluster, self.client, self.logs = cluster, client, logs
        self.groups = {name: group for name, group in groups.items() if name in NAMES}

    def resume_members(self) -> None:
        """Each stored member sends a heartbeat, without joining again."""
        for name, group in self.groups.items():
            [(member_id, member)] = group["members"].items()
            body = {"GroupId": name, "MemberId": member_id, "MemberEpoch": member["MemberEpoch"]}
            succeed([self.client.coordinator(name, GROUP_KEY).call("ShareGroupHeartbeat", body)])

    def _work(self, name: str, expected: dict[int, int], rejected: int | None = None) -> Member:
        """Requires exactly these deliveries, and finishes their records."""
        member = Member(self.cluster.bootstrap, name, name)
        assert _acquire(member, len(expected)) == expected, name
        assert member.ack(*[(at, at, REJECT if at == rejected else ACCEPT) for at in sorted(expected)]) == 0
        assert member.fetch(wait_ms=300) == {}, name
        member.close()
        return member

    def deliver_available_records(self) -> None:
        """No finished record returns, and no waiting one is early."""
        for name in self.groups:
            available = [LOCKED, *range(UNFETCHED, len(self.logs[f"{name}/0"]))]
            member = self._work(name, dict.fromkeys(available, 1), rejected=LOCKED)
            _note_dead_letter(self.cluster, self.logs, name, LOCKED)
            eventually(lambda member=member: member.progress() == (RETRIED, 3))

    def deliver_after_two_hours(self) -> None:
        """The retry keeps its delivery count."""
        self.cluster.advance_clock(2 * HOUR_MS)
        for name in self.groups:
            assert self._work(name, {RETRIED: 2, DUE_IN_AN_HOUR: 1}).progress()[1] == 1

    def deliver_after_four_hours(self) -> None:
        self.cluster.advance_clock(2 * HOUR_MS)
        for name in self.groups:
            member = self._work(name, {DUE_IN_THREE_HOURS: 1})
            assert member.progress() == (len(self.logs[f"{name}/0"]), 0)
