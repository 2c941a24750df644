"""Generates the order and the overlap of faults from a seed. Each fault gets its own seed."""

import random
from dataclasses import dataclass

# Maps each kind to its shortest and longest duration in seconds, and its weight.
KINDS = {
    "kill": ((1, 12), 3),
    "kill-two": ((1, 12), 2),
    "kill-all": ((0, 6), 2),
    "power-loss": ((0, 6), 2),
    "kill-rack": ((1, 12), 2),
    "pause": ((1, 20), 3),
    "pause-long": ((40, 60), 0.3),
    "cut": ((3, 20), 3),
    "cut-one-way": ((3, 20), 3),
    "cut-controller": ((3, 20), 2),
    "cut-coordinator": ((8, 20), 2),
    "cut-rack": ((3, 20), 2),
    "cut-clients": ((3, 15), 1),
    "halves": ((3, 20), 2),
    "delay": ((5, 15), 1),
    "loss": ((5, 15), 1),
    "disk-full": ((3, 15), 2),
    "disk-slow": ((5, 20), 1),
    "disk-wiped": ((1, 10), 2),
    "clock": ((5, 20), 1),
    "restart": ((0, 3), 2),
    "rolling": ((0, 0), 1),
    "reassign": ((0, 5), 2),
    "scale": ((0, 5), 0.5),
    "stranger": ((5, 8), 0.5),
}

# The faults of the transactional load follow two plans of their own, which run concurrently with the main plan.
CLIENT_KINDS = {"kill-client": ((0, 2), 1), "pause-client": ((1, 8), 1), "zombie-client": ((2, 8), 1)}
PROXY_KINDS = {"hold-requests": ((2, 6), 2), "repeat-requests": ((2, 4), 1), "drop-requests": ((2, 4), 1)}

# These faults may overlap. Faults that need a healthy cluster always run alone.
TO_BROKERS = ("kill", "kill-two", "kill-all", "pause", "clock", "restart", "reassign")
AROUND = ("cut", "cut-one-way", "cut-controller", "cut-clients", "halves", "delay", "loss", "disk-full", "disk-slow")
# A majority has to replace a coordinator that is cut off, and a second fault would take the majority of three.
AROUND_FROM_FIVE_BROKERS = (*AROUND, "cut-coordinator")


@dataclass(frozen=True)
class Step:
    """One fault with its duration, the pause after it, its seed, and an optional enclosing fault."""

    kind: str
    hold: float
    rest: float
    wait: bool
    seed: int
    around: str | None = None


def plan(seed, kinds=None, length=1.0, table=KINDS, each_first=False, brokers=3):
    """Steps of a table without end, or none if `kinds` has none of the table.

    Kinds that are named are equally frequent; `length` stretches all times. With `each_first`, the plan begins with
    every kind once."""
    dice = random.Random(seed)
    names = [name for name in kinds or table if name in table]
    weights = [1.0] * len(names) if kinds else [table[name][1] for name in names]
    due = dice.sample(names, len(names)) if each_first else []
    while names:
        kind = due.pop() if due else dice.choices(names, weights)[0]
        low, high = table[kind][0]
        yield Step(
            kind,
            hold=dice.uniform(low, high) * length,
            rest=dice.choice([0.0, 1.0, dice.uniform(1, 8)]) * length,
            wait=dice.random() < 0.5,
            seed=dice.getrandbits(32),
            around=_around(kind, names, dice, brokers),
        )


def _around(kind, names, dice, brokers):
    enclosing = AROUND_FROM_FIVE_BROKERS if brokers >= 5 else AROUND
    possible = [name for name in enclosing if name in names]
    chosen = dice.choice(possible) if possible else None
    return chosen if dice.random() < 0.35 and kind in TO_BROKERS else None
