"""Faults of the transactional clients and of their requests.

Each fault is a context manager that takes the `Transactions` of the run and yields its description."""

import contextlib
import signal
import time

from load.transactional import CLIENTS
from proxy import Action, Tampering

# A zombie competes with its successor for this many seconds before it is killed.
ZOMBIE_SECONDS = 2


def _victim(run, dice):
    """Prefers clients that are working, because on a slow machine a JVM would otherwise never finish starting."""
    return max(dice.sample(CLIENTS, len(CLIENTS)), key=run.load.has_committed)


def _choose(run, dice):
    keeps_ids = dice.random() < 0.5
    return _victim(run, dice), keeps_ids, f"a successor with {'the same' if keeps_ids else 'new'} transactional ids"


@contextlib.contextmanager
def _suspended(program):
    program.process.send_signal(signal.SIGSTOP)
    yield
    program.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def kill_client(run, dice):
    """Kills a client process and later starts its successor."""
    client, keeps_ids, successor = _choose(run, dice)
    program = run.load.programs[client]
    run.load.kill(program)
    yield f"kill -9 of {program.name}, then {successor}"
    run.load.start(client, keeps_ids)


@contextlib.contextmanager
def pause_client(run, dice):
    """Suspends a client process, at times beyond its session and transaction timeouts."""
    program = run.load.programs[_victim(run, dice)]
    with _suspended(program):
        yield f"SIGSTOP of {program.name}"


@contextlib.contextmanager
def zombie_client(run, dice):
    """Replaces a suspended process and then resumes it. The producer epoch or the group generation must fence it."""
    client, keeps_ids, successor = _choose(run, dice)
    zombie = run.load.programs[client]
    with _suspended(zombie):
        run.load.start(client, keeps_ids)
        yield f"SIGSTOP of {zombie.name} beside {successor}"
    time.sleep(ZOMBIE_SECONDS)
    run.load.kill(zombie)


def _tampering(*actions):
    @contextlib.contextmanager
    def tamper(run, dice):
        run.proxy.tampering = Tampering(actions, dice)
        yield ", ".join(dict.fromkeys(action.value for action in actions))
        run.proxy.tampering = None

    return tamper


FAULTS = {
    "kill-client": kill_client,
    "pause-client": pause_client,
    "zombie-client": zombie_client,
    # Blocking is rare because it stalls every read_committed consumer until the transaction times out.
    "hold-requests": _tampering(*[Action.HOLD] * 12, *[Action.HOLD_RESPONSE] * 2, Action.HOLD_AND_BLOCK),
    "repeat-requests": _tampering(Action.REPEAT, Action.REPEAT_LATE),
    "drop-requests": _tampering(Action.DROP_REQUEST, Action.DROP_RESPONSE),
}
