"""Determines which offsets a group has certainly committed, and which it may have."""

from bisect import bisect_left
from collections import defaultdict
from dataclasses import dataclass
from itertools import takewhile
from math import inf

# A commit that took longer may have been resent by its client library, as it does after a change of the coordinator.
RETRY_SECONDS = 1.0


@dataclass
class Generation:
    """One assignment of a partition to a member. From `ended` on, the coordinator certainly refuses its commits."""

    ended: float = inf


@dataclass
class Attempt:
    """A commit attempt. `ended` is the time of acceptance, infinity if the outcome is unknown, or -infinity if
    refused."""

    offset: int
    began: float
    generation: Generation
    ended: float = inf

    @property
    def may_arrive_late(self) -> bool:
        """A commit without a response, or the first request of a resent one, may arrive until its generation ends:
        TCP retransmits it even after the client has closed the connection."""
        return self.ended - self.began > RETRY_SECONDS


def offsets_of(event):
    return {int(partition): offset for partition, offset in event["at"].items()}


def _begin_generation(generations: dict[str, Generation], client: str, now: float) -> None:
    for generation in generations.values():
        generation.ended = min(generation.ended, now)
    generations[client] = Generation()


class Commits:
    """All commits of a history and their partial order.

    A member may legitimately commit a lower offset: when a commit with an unknown outcome arrives late, the next member
    resumes from it. An accepted commit therefore becomes the new lower bound even if it is lower. An unjustified
    starting position is detected separately."""

    def __init__(self, history):
        self.attempts, self.accepted, self.floors, running = defaultdict(list), defaultdict(list), defaultdict(list), {}
        # For each key, the (offset, began, ended) of all accepted commits and observations.
        self.known = defaultdict(list)
        generations = defaultdict(lambda: defaultdict(Generation))
        for event in history.of("assigned", "commit", "committed", "commit-refused", "offsets"):
            op, now, client = event["op"], event["t"], event["client"]
            if op == "assigned":
                for partition in event["p"]:
                    _begin_generation(generations[event.get("group"), partition], client, now)
                continue
            for partition, offset in offsets_of(event).items():
                key = (event["group"], partition)
                if op == "offsets":
                    self._know(key, offset, event["since"], now)
                    continue
                if op == "commit" or (client, key) not in running:
                    running[client, key] = Attempt(offset, now, generations[key][client])
                    self.attempts[key].append(running[client, key])
                attempt = running[client, key]
                if op == "committed":
                    attempt.ended = now
                    self._know(key, offset, attempt.began, now, is_commit=True)
                    self.accepted[key].append(attempt)
                    if attempt.began > attempt.generation.ended:
                        # The other member had only received an old assignment late.
                        attempt.generation.ended = inf
                elif op == "commit-refused":
                    attempt.ended = -inf

    def _know(self, key, offset, began, now, is_commit=False):
        self.known[key].append((offset, began, now))
        floors = self.floors[key]
        floor = floors[-1][1] if floors else -1
        # A lower commit that was still on its way when this began may be the later one of the two.
        on_their_way = takewhile(lambda one: one.ended >= began, reversed(self.accepted[key]))
        overtaken = any(one.offset < offset for one in on_their_way)
        if (offset > floor and not overtaken) or (offset < floor and is_commit):
            floors.append((now, offset))

    def surely(self, key, time):
        """The offset a group had for (group, partition) before this time, at least; -1: none."""
        floors = self.floors.get(key, [])
        index = bisect_left(floors, (time,)) - 1
        return floors[index][1] if index >= 0 else -1

    def maybe(self, key, offset, since, until):
        """Whether a commit of exactly this offset may have been stored in this time."""
        attempts = (one for one in self.attempts[key] if one.offset == offset and one.began < until)
        return any(since <= one.ended < inf or (one.may_arrive_late and not self._is_ruled_out(key, one, since)) for one in attempts)

    def _is_ruled_out(self, key: tuple[str, int], attempt: Attempt, time: float) -> bool:
        """Whether the group had another offset between the end of the attempt's generation and `time`."""
        ended = attempt.generation.ended
        return any(offset != attempt.offset and ended < began and known < time for offset, began, known in self.known[key])
