"""One chaos run: load and faults, then recovery without faults, then the checks.

`run` starts this in separate namespaces. The exit code is 0 if no anomaly was found."""

import argparse
import contextlib
import random
import sys
import time
import traceback
from pathlib import Path

from checker import History, check
from checker.history import load_events
from checker.polls import unseen
from harness.waiting import eventually
from load.clients import Load
from monitoring import Monitoring
from nemesis import KINDS, drills, plan
from nemesis import changes as _changes
from nemesis import machine as _machine
from nemesis import network as _network
from nemesis import racks as _racks
from nemesis.faults import FAULTS
from nemesis.plan import CLIENT_KINDS, PROXY_KINDS
from queues import Queues
from report import render
from transactions import Transactions
from world import tls
from world.logs import compare_disks, read_all
from world.world import HOSTS, STRANGER, World

# The timeout is generous, because slowness on a busy machine must not fail a run.
BACK_TIMEOUT = 240
assert _changes and _machine and _network and _racks and set(KINDS) == set(FAULTS), "each kind has a fault"
ALL_KINDS = [*KINDS, *CLIENT_KINDS, *PROXY_KINDS]
# Transactions meet their own faults on a healthy cluster for this many seconds before the brokers' faults begin.
HEAD_START = 10
CHART = Path(__file__).resolve().parents[2] / "charts" / "ottla"


def arguments():
    parser = argparse.ArgumentParser(prog="tests/chaos/run", description="Real brokers and clients under real faults.")
    parser.add_argument("--seconds", type=float, default=300, help="how long faults go on (300)")
    parser.add_argument("--seed", type=int, default=None, help="which faults, when; chosen if not given")
    parser.add_argument("--brokers", type=int, choices=(3, 4, 5, 6), default=3, help="size of the cluster, in three racks (3)")
    parser.add_argument("--faults", default="", help=f"only these, with commas between: {', '.join(ALL_KINDS)}")
    parser.add_argument("--every-fault", action="store_true", help="begin with each fault once, even if that takes longer than --seconds")
    parser.add_argument("--length", type=float, default=1.0, help="stretches the times of all faults (1)")
    parser.add_argument("--acks", choices=("all", "1"), default="all", help="1: one producer asks the leader only, so that lost writes are found")
    parser.add_argument("--late-tv1", action="store_true", help="deliver late requests into TV1 transactions too, so that anomalies are found")
    parser.add_argument("--tls", action="store_true", help="mutual TLS between brokers and for all clients")
    parser.add_argument("--alerts", action="store_true", help="a Prometheus watches, and its alerts and dashboards are checked")
    parser.add_argument("--drills", default="", help=f"with --alerts, in place of random faults: all, or some of {', '.join(drills.DRILLS)}")
    parser.add_argument("--chart", type=Path, default=CHART, help="with --alerts, the absolute path of another chart's rules and dashboards")
    parser.add_argument("--out", type=Path, required=True, help="folder for report, journals and logs")
    options = parser.parse_args()
    options.kinds = [kind for kind in options.faults.split(",") if kind]
    unknown = set(options.kinds) - set(ALL_KINDS)
    if unknown:
        parser.error(f"no such fault: {', '.join(sorted(unknown))}")
    options.drill_names = list(drills.DRILLS) if options.drills == "all" else [name for name in options.drills.split(",") if name]
    if unknown := set(options.drill_names) - set(drills.DRILLS):
        parser.error(f"no such drill: {', '.join(sorted(unknown))}")
    if (options.drills or options.chart != CHART) and not options.alerts:
        parser.error("--drills and --chart need --alerts")
    if options.drills and (options.kinds or options.every_fault or options.brokers != 3 or options.acks != "all" or options.late_tv1 or options.length != 1):
        parser.error("--drills runs on three brokers, without --faults, --every-fault, --length, --acks and --late-tv1")
    if options.seed is None:
        options.seed = random.randrange(1 << 31)
    return options


class Run:
    """The state and the results of one run."""

    def __init__(self, options):
        self.options, self.begin, self.seconds = options, time.time(), 0.0
        self.notes, self.steps, self.findings, self.not_possible = [], [], [], {}
        self.history = self.world = self.transactions = self.queues = self.monitoring = None
        chosen = f" --faults {options.faults}" if options.faults else ""
        chosen += " --every-fault" if options.every_fault else ""
        chosen += f" --length {options.length:g}" if options.length != 1 else ""
        chosen += " --acks 1" if options.acks == "1" else ""
        chosen += " --late-tv1" if options.late_tv1 else ""
        chosen += " --tls" if options.tls else ""
        chosen += " --alerts" if options.alerts else ""
        chosen += f" --drills {options.drills}" if options.drills else ""
        chosen += f" --chart {options.chart}" if options.chart != CHART else ""
        self.command = f"tests/chaos/run --seconds {options.seconds:g} --seed {options.seed} --brokers {options.brokers}{chosen}"

    def note(self, text):
        """Prints a message and adds it to the report."""
        at = time.time() - self.begin
        self.notes.append((at, text))
        print(f"{at:7.1f} s  {text}", flush=True)

    def run(self):
        options = self.options
        if options.tls:
            tls.enable(options.out, [*HOSTS, STRANGER])
        self.world = World(options.out, options.brokers, options.seed, self.note, drills.SETTINGS if options.drills else None)
        try:
            self.world.start()
            self.note("brokers are up")
            self.queues = Queues(self.world, BACK_TIMEOUT)
            if options.drills:
                self._run_drills()
            else:
                self._run_faults()
            if self.monitoring:
                self.findings += self.monitoring.finish()
        finally:
            self.seconds = time.time() - self.begin
            if self.monitoring:
                self.monitoring.close()
            self.world.close()
            self.findings += self.world.ended_by_themselves
        if not options.drills:
            self._check()

    def _run_faults(self):
        options = self.options
        load = Load(self.world.cluster.bootstrap, self.world.topic, self.world.partitions, options.out, options.acks)
        self.transactions = Transactions(self.world, options, BACK_TIMEOUT)
        if late := load.not_up(BACK_TIMEOUT):
            raise AssertionError(f"nothing of {late} was acknowledged")
        self._await_clients()
        with self.transactions.faults():
            time.sleep(HEAD_START)
            self._faults()
        self._recover(load)
        self._finish_clients()
        self.findings += load.stop()
        self._read()

    def _run_drills(self):
        """The plain load does not run, because it saturates a small machine, which raises alerts about slowness."""
        self.transactions = Transactions(self.world, self.options, BACK_TIMEOUT)
        self._await_clients()
        runner = drills.Drills(self.world, self.monitoring.firing, self.options.seed)
        for name in self.options.drill_names:
            runner.run(name)
        self.findings += runner.findings
        if self.queues:
            self.findings += self.queues.drain(healed=time.time())
        self._finish_clients()

    def _await_clients(self):
        """Waits until transactions and queues work, and only then starts Prometheus."""
        self.transactions.await_commits()
        if self.queues:
            self.queues.await_accepts()
        self.note("clients are up")
        if self.options.alerts:
            self.monitoring = Monitoring(self.world, self.options.chart, has_client_faults=not self.options.drills)

    def _finish_clients(self):
        self.findings += self.transactions.finish()
        if self.queues:
            self.findings += self.queues.finish()

    def _faults(self):
        world, end = self.world, time.monotonic() + self.options.seconds
        for kind, cls in FAULTS.items():
            if why := cls.refusal(world):
                self.not_possible[kind] = why
        due = set(self.options.kinds or KINDS) & set(KINDS) if self.options.every_fault else set()
        options = self.options
        for step in plan(options.seed, options.kinds, options.length, each_first=options.every_fault, brokers=options.brokers):
            if time.monotonic() >= end and not due:
                return
            due.discard(step.kind)
            if step.kind in self.not_possible:
                print(f"SKIPPED chaos-{step.kind}: {self.not_possible[step.kind]}", flush=True)
                if set(self.options.kinds or FAULTS) <= set(self.not_possible):
                    raise AssertionError(f"none of the faults is possible here: {self.not_possible}")
                continue
            self._step(step)
        time.sleep(max(0.0, end - time.monotonic()))

    def _step(self, step):
        world = self.world
        dice = random.Random(step.seed)
        fault = FAULTS[step.kind](world, dice)
        around = FAULTS[step.around](world, dice) if step.around and step.around not in self.not_possible else None
        if fault.wants_whole or step.wait:
            missing = world.cluster.wait_whole(BACK_TIMEOUT)
            if missing:
                raise AssertionError(f"not back after {BACK_TIMEOUT} s without faults: {missing}")
        self.steps.append((time.time(), f"{step.kind}, {step.around}" if around else step.kind))
        if around:
            self.note(f"{step.around}: {around.begin()}")
        self.note(f"{step.kind}: {fault.begin()}")
        time.sleep(step.hold)
        fault.end()
        self.note(f"{step.kind}: over")
        if around:
            around.end()
            self.note(f"{step.around}: over")
        time.sleep(step.rest)
        world.look_for_dead()

    def _recover(self, load):
        world = self.world
        world.heal()
        self.steps.append((time.time(), "healing"))
        if missing := world.cluster.wait_whole(BACK_TIMEOUT):
            raise AssertionError(f"not back {BACK_TIMEOUT} s after all faults: {missing}")
        self.note("whole again")
        world.look_for_dead()
        self.findings += [f"the {name} load ended early" for name in load.dead()]
        self._await_journals(lambda history: not self._stalled_producers(history))
        if self.queues:
            self.findings += self.queues.drain(healed=self.steps[-1][0])
        if late := load.drain(BACK_TIMEOUT):
            self.findings.append(f"producers of {late} cannot deliver")
        self.note("producers are done")
        log, _, _ = read_all(world.cluster, world.topic, world.partitions)
        self._await_journals(lambda history: not any(unseen(history)), log)

    def _await_journals(self, condition, log=None):
        """Waits until the clients' journals satisfy a condition. If they never do, the checker reports why."""
        with contextlib.suppress(AssertionError):
            eventually(lambda: condition(History(load_events(self.options.out.glob("*.jsonl")), log or {})), BACK_TIMEOUT, 1)

    def _read(self):
        world = self.world
        self.log, self.writers, wrong = read_all(world.cluster, world.topic, world.partitions)
        self.findings += wrong + compare_disks(world.cluster, world.topic, world.partitions)

    def _check(self):
        self.history = History(load_events(self.options.out.glob("*.jsonl")), self.log, self.writers)
        self.findings += map(str, check(self.history))
        self.findings += [f"{client} got nothing through after all faults" for client in self._stalled_producers(self.history)]

    def _stalled_producers(self, history):
        """The clients without an acknowledgement for any record that they sent after the last fault."""
        healed = self.steps[-1][0]
        senders = {(event["s"], event["n"]): event["client"] for event in history.of("send") if event["t"] > healed}
        served = {senders.get((event["s"], event["n"])) for event in history.of("ack")}
        return sorted({event["client"] for event in history.of("open")} - served)


def main():
    """Runs the test and writes the report; returns the exit code."""
    run = Run(arguments())
    run.note(f"seed {run.options.seed}")
    try:
        run.run()
    except Exception as error:  # noqa: BLE001, what ends a run belongs to its report
        traceback.print_exc()
        run.findings.append(f"the run ended early: {error}")
    if run.findings and run.world:
        run.world.keep_data()
    report = run.options.out / "report.md"
    report.write_text(render(run), encoding="utf-8")
    print("\n".join(map(str, run.findings[:20])) or "nothing wrong")
    print(f"report: {report}")
    return 1 if run.findings else 0


if __name__ == "__main__":
    sys.exit(main())
