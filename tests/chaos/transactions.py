"""The transactional part of a run. It has its own topic, journals and faults, and shares the brokers and their faults."""

import contextlib
import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from checker import TRANSACTION_ANOMALIES, TransactionHistory, check
from checker.history import load_events
from checker.polls import unseen
from checker.transaction_history import FinalState
from checker.transactions import hanging_transaction
from harness.waiting import eventually
from load.transactional import CLIENTS, TV2_CLIENTS, TransactionalLoad, group_of
from nemesis.plan import CLIENT_KINDS, PROXY_KINDS, plan
from nemesis.transactional import FAULTS
from proxy import Proxy
from world import tls
from world.cluster import PORT
from world.final_state import read_final_state
from world.groups import connect_to_coordinator, fetch_offsets
from world.logs import compare_disks
from world.network import PROXIED, Network, address

TOPIC, PARTITIONS = "chaos-transactions", 4
GROUPS = [group_of(client) for client in CLIENTS]
# A process that is stuck for this many seconds is killed. Workers replace their clients after every timeout, so this
# covers hangs inside client libraries and cannot hide a broker that keeps refusing a transactional id or a group.
STUCK_TIMEOUT = 60


class Transactions:
    """Starts the proxy and the load. `timeout` bounds each wait for progress, in seconds."""

    def __init__(self, world, options, timeout):
        self.world, self.options, self.timeout = world, options, timeout
        self.folder, self.history = options.out / "transactions", None
        self.folder.mkdir()
        self.calm, self.calm_since = threading.Event(), 0.0
        world.create_topic(TOPIC, PARTITIONS)
        routes = Network.intercept([(address(host), PORT) for host in world.cluster.brokers])
        self.load = TransactionalLoad(Network.inside(PROXIED), [world.cluster.bootstrap, TOPIC, PARTITIONS], self.folder)
        self.proxy = Proxy(routes, self.load.journal, tls.context(), protects_tv1=not options.late_tv1)

    def await_commits(self):
        """Waits until every client has consumed and committed, so that the faults meet a working load."""
        if stalled := self._await_progress():
            raise AssertionError(f"no transaction of {stalled} was committed")

    @contextlib.contextmanager
    def faults(self):
        """Injects the faults of clients and requests, and samples committed offsets, while the block runs."""
        with ThreadPoolExecutor() as pool:
            work = [pool.submit(self._inject, CLIENT_KINDS, 1.0), pool.submit(self._inject, PROXY_KINDS, 0.2), pool.submit(self._observe)]
            try:
                yield
            finally:
                self.calm.set()
        for item in work:
            item.result()
        self.proxy.heal()
        self.calm_since = time.time()

    def _inject(self, table, rest_share):
        options = self.options
        for step in plan(f"{options.seed} {list(table)}", options.kinds, options.length, table, options.every_fault):
            with FAULTS[step.kind](self, random.Random(step.seed)) as description:
                self.world.note(f"{step.kind}: {description}")
                self.calm.wait(step.hold)
            if self.calm.wait(step.rest * rest_share):
                return

    def _observe(self):
        for broker, group in itertools.cycle(itertools.product(self.world.cluster.bootstrap.split(","), GROUPS)):
            if self.calm.wait(0.1):
                return
            with contextlib.suppress(OSError, AssertionError), connect_to_coordinator(broker, group) as wire:
                offsets = fetch_offsets(wire, group, require_stable=False)
                self.load.journal.note("observer", "offsets", group=group, at={key: at for key, at in offsets.items() if at is not None})

    def finish(self):
        """Lets the load recover on a healthy cluster, stops it, and returns all findings."""
        findings = [f"{client} committed no transaction after all faults" for client in self._await_progress()]
        for client in self.load.drain(STUCK_TIMEOUT):
            self.world.note(f"the workers of {client} did not stop and were killed")
        self.world.note("transactional workers are done")
        findings += self._await_final_state()
        findings += self.load.stop() + self.proxy.errors
        self.history = self._history(self.history.final)
        tv2 = {event["id"].split("-")[0] for event in self.history.of("request") if not event["tv1"]}
        findings += [f"{client} never used TV2" for client in TV2_CLIENTS if client not in tv2]
        return findings + [f"transactions: {finding}" for finding in check(self.history, TRANSACTION_ANOMALIES)]

    def _history(self, final):
        return TransactionHistory(load_events(self.folder.glob("*.jsonl")), final)

    def _await_progress(self):
        """Returns the clients that do not consume and commit in time."""

        def stalled():
            recent = [one for one in self._history(FinalState()).transactions if one.began > self.calm_since]
            working = {one.group for one in recent if one.is_acknowledged and one.reads}
            return [client for client in CLIENTS if group_of(client) not in working]

        deadline = time.monotonic() + self.timeout
        while True:
            with contextlib.suppress(AssertionError):
                eventually(lambda: not stalled(), STUCK_TIMEOUT, 0.5)
            clients = stalled()
            if not clients or time.monotonic() >= deadline:
                return clients
            for client in clients:
                self.world.note(f"{client} commits no transaction and is restarted")
                self.load.kill(self.load.programs[client])
                self.load.start(client, keeps_ids=True)

    def _await_final_state(self):
        """Reads the brokers until nothing is open, unread or unreplicated, and returns the differences between disks.

        Abandoned transactions end only at their timeout. If the state never settles, the checker reports why."""
        cluster, differences = self.world.cluster, []

        def is_settled():
            self.history = self._history(read_final_state(cluster, TOPIC, PARTITIONS, GROUPS))
            differences[:] = compare_disks(cluster, TOPIC, PARTITIONS)
            return not (differences or any(hanging_transaction(self.history)) or any(unseen(self.history)))

        with contextlib.suppress(AssertionError):
            eventually(is_settled, self.timeout, 0.5)
            return []
        is_settled()
        return differences
