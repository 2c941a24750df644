"""Polls the committed offsets and the assignments of groups, as an administrator would."""

import contextlib
import random
import struct
import threading
import time

from world import tls
from world.cluster import SETTINGS
from world.groups import TIMEOUT, fetch_offsets, find_coordinator

CLASSIC, CONSUMER = ("rd", "java-classic"), ("java-consumer",)
SESSION_SECONDS = SETTINGS["broker.session.timeout.ms"] / 1000


class Observing(threading.Thread):
    """Describes all groups once a second and records the successful responses."""

    def __init__(self, job):
        super().__init__(name="observer")
        self.job = job
        self.addresses = job.bootstrap.split(",")

    def run(self):
        turn = 0
        while not self.job.stopping.wait(1):
            turn += 1
            for group in CLASSIC + CONSUMER:
                try:
                    self._look(self.addresses[turn % len(self.addresses)], group)
                except (OSError, AssertionError, ValueError, LookupError) as error:
                    self.job.journal.note(self.name, "trouble", e=repr(error))

    def _look(self, address, group):
        self._ask_directly(address, group)
        self._ask_coordinator(address, group)

    def _ask_directly(self, address, group):
        """Any broker that answers, even a replaced coordinator, must know the commits of a session timeout ago."""
        with tls.connect(address, timeout=TIMEOUT) as wire, contextlib.suppress(AssertionError):
            self._offsets(wire, group, time.time() - SESSION_SECONDS)

    def _ask_coordinator(self, address, group):
        """A coordinator that another broker names must know every commit from before the lookup."""
        since = time.time()
        coordinator = find_coordinator(address, group)
        others = [other for other in self.addresses if other != address]
        if coordinator == address and others:
            coordinator = find_coordinator(random.choice(others), group)
        with tls.connect(coordinator, timeout=TIMEOUT) as wire:
            self._offsets(wire, group, since)
            self._owners(wire, group)

    def _offsets(self, wire, group, since):
        at = fetch_offsets(wire, group)
        if None not in at.values():
            self.job.journal.note(self.name, "offsets", group=group, since=since, at=at)

    def _owners(self, wire, group):
        if group in CONSUMER:
            answer = wire.call("ConsumerGroupDescribe", {"GroupIds": [group]}, 1)["Groups"][0]
            owners = {
                member["MemberId"]: [p for topic in member["Assignment"]["TopicPartitions"] for p in topic["Partitions"]]
                for member in answer["Members"]
            }
        else:
            answer = wire.call("DescribeGroups", {"Groups": [group]}, 5)["Groups"][0]
            owners = {member["MemberId"]: classic(member["MemberAssignment"]) for member in answer["Members"]}
        if answer["ErrorCode"] == 0:
            self.job.journal.note(self.name, "owners", group=group, owners=owners)


def classic(data):
    """The partitions in the assignment of a classic consumer."""
    if not data:
        return []
    found, at = [], 6
    for _ in range(struct.unpack_from(">i", data, 2)[0]):
        at += 2 + struct.unpack_from(">h", data, at)[0]
        count = struct.unpack_from(">i", data, at)[0]
        found += struct.unpack_from(f">{count}i", data, at + 4)
        at += 4 + 4 * count
    return found
