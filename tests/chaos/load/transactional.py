"""The processes of the transactional load, which faults kill, suspend and replace.

Each program takes `BOOTSTRAP TOPIC PARTITIONS JOURNAL NAME GROUP ID_PREFIX`. It runs a read_committed reader of the
whole topic, and two workers in the group with the transactional ids `ID_PREFIX-a` and `ID_PREFIX-b`. In each
transaction a worker consumes what is available, writes four unique records to two partitions of the same topic, and
sends its offsets. It aborts one transaction in five. The first record is acknowledged before the others are sent, so
that a late request can hit the middle of a transaction. A line on standard input stops the workers and is confirmed
with `drained`."""

import itertools
import os
import sys

from harness.tools import java_command

from .clients import Program
from .journal import Journal

CLIENTS = ("java", "franz", "librdkafka")
TV2_CLIENTS = ("java", "franz")


def group_of(client):
    return f"transactional-{client}"


def _command(client):
    if client == "java":
        return java_command("TransactionalLoad", classes=os.environ["OTTLA_CHAOS_JAVA"])
    if client == "franz":
        return [f"{os.environ['OTTLA_TEST_GO']}/chaosload"]
    return [sys.executable, "-m", "load.transactional_librdkafka"]


class TransactionalLoad:
    """One current process for each client. `prefix` is the command that places a process behind the proxy."""

    def __init__(self, prefix, arguments, folder):
        self.prefix, self.arguments, self.folder = prefix, arguments, folder
        self.journal = Journal(folder / "harness.jsonl")
        self.numbers, self.programs, self.id_prefixes = itertools.count(1), {}, {}
        self.crashed = []
        for client in CLIENTS:
            self.start(client, keeps_ids=False)

    def start(self, client, keeps_ids):
        """Starts a successor. With the same transactional ids it fences its predecessor, otherwise those time out."""
        name = f"{client}-{next(self.numbers)}"
        if not keeps_ids:
            self.id_prefixes[client] = name
        own = [self.folder / f"{name}.jsonl", name, group_of(client), self.id_prefixes[client]]
        self.programs[client] = Program(name, [*self.prefix, *_command(client), *map(str, [*self.arguments, *own])], self.folder)

    def has_committed(self, client):
        """Whether the current process of a client has committed a transaction."""
        journal = self.folder / f"{self.programs[client].name}.jsonl"
        return journal.exists() and b'"committed"' in journal.read_bytes()

    def kill(self, program):
        """Kills a process, whose reader then need not reach the end of the topic."""
        self._end(program)
        self.journal.note(f"{program.name}-reader", "killed")

    def _end(self, program):
        if program.process.poll() is not None:
            self.crashed.append(f"the {program.name} load ended early with {program.process.returncode}")
        program.process.kill()
        program.process.wait()

    def drain(self, timeout):
        """Stops all workers; returns the clients whose workers did not end in time, and which were killed instead."""
        for program in self.programs.values():
            program.drain()
        stuck = [client for client, program in self.programs.items() if not program.prints("drained", timeout)]
        for client in stuck:
            self.kill(self.programs.pop(client))
        return stuck

    def stop(self):
        """Kills all processes; returns the findings about those that had exited prematurely."""
        for program in self.programs.values():
            self._end(program)
        return self.crashed
