"""Watches a run with Prometheus: samples its alerts beside the true state, and evaluates the dashboards at the end."""

import contextlib
import dataclasses
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from checker import ALERT_ANOMALIES, DASHBOARD_ANOMALIES, check
from checker.alert_claims import PERMANENT
from checker.alert_history import PROBE_TOPIC, AlertHistory, Moment, minutes
from checker.alerts import GRACE
from checker.dashboards import DashboardHistory
from world.links import CUT
from world.network import MONITOR
from world.probe import ControllerView, Probe
from world.prometheus import TIMEOUT, Prometheus, dashboard_queries
from world.world import World

from harness.waiting import eventually

PARTITIONS = 6
# No alert that a fault can raise remembers it for more minutes than this.
LONGEST_WINDOW = 30


class Monitoring:
    """Starts Prometheus with the rules of the chart in the directory `chart`, and samples until `finish` or `close`."""

    def __init__(self, world: World, chart: Path, has_client_faults: bool) -> None:
        self.world, self.chart, self.has_client_faults = world, chart, has_client_faults
        self.history: AlertHistory | None = None
        self.latest: Moment | None = None
        self.folder = world.folder / "monitoring"
        self.folder.mkdir()
        world.create_topic(PROBE_TOPIC, PARTITIONS)
        self.prometheus = Prometheus(self.folder, chart)
        world.on_resize = self.prometheus.scrape
        world.on_resize(world.cluster.members)
        self.probe, self.stop = Probe(world), threading.Event()
        self.threads = ThreadPoolExecutor(len(world.cluster.brokers) + 1)
        self.work = [self.threads.submit(self.probe.watch, broker, self.stop) for broker in world.cluster.brokers]
        self.work.append(self.threads.submit(self._record))
        eventually(lambda: self.latest or self.work[-1].done(), 2 * TIMEOUT)

    def firing(self) -> set[str]:
        """The names of the alerts that fire now."""
        return {alert.name for alert in self.latest.alerts} if self.latest else set()

    def finish(self) -> list[str]:
        """Waits for the alerts to end on the healed cluster, and returns the findings."""
        if self.latest and self.latest.has_replicas_at_risk:
            self.world.ottla("cluster", "rebalance", "--execute")
        with contextlib.suppress(AssertionError):
            eventually(lambda: self.firing() <= PERMANENT, minutes(LONGEST_WINDOW) + GRACE, 0.5)
        self.stop.set()
        for thread in self.work:
            thread.result()
        lines = (self.folder / "moments.jsonl").read_text().splitlines()
        self.history = AlertHistory([Moment.from_json(json.loads(line)) for line in lines], self.has_client_faults)
        begin, end = self.history.moments[0].t, self.history.moments[-1].t
        queries = [self.prometheus.evaluate(*query, begin, end) for query in dashboard_queries(self.chart)]
        (self.folder / "dashboards.json").write_text(json.dumps([dataclasses.asdict(query) for query in queries]))
        self.world.note(f"{len(queries)} queries of the dashboards are evaluated")
        findings = [f"alerts: {finding}" for finding in check(self.history, ALERT_ANOMALIES)]
        if failures := self.prometheus.failed_evaluations():
            findings.append(f"alerts: {failures} evaluations of rules failed; see prometheus.log")
        dashboards = DashboardHistory(queries, self.history)
        return findings + [f"dashboards: {finding}" for finding in check(dashboards, DASHBOARD_ANOMALIES)]

    def close(self) -> None:
        self.stop.set()
        self.threads.shutdown()
        self.prometheus.close()

    def _record(self) -> None:
        last_view = eventually(lambda: self.probe.controller(down=[]), TIMEOUT)
        self.world.note("the first sample of the alerts is taken")
        with open(self.folder / "moments.jsonl", "w", buffering=1, encoding="utf-8") as journal:
            while True:
                members = set(self.world.cluster.members)
                down = sorted(members - set(self.world.cluster.running()))
                view = self.probe.controller(down)
                last_view = view or last_view
                moment = self._sample(members, down, last_view, view.broker if view else None)
                journal.write(json.dumps(dataclasses.asdict(moment)) + "\n")
                self._note_changes(moment)
                self.latest = moment
                if self.stop.wait(1):
                    return

    def _sample(self, members: set[int], down: list[int], view: ControllerView, controller: int | None) -> Moment:
        brokers = {number: self.world.cluster.brokers[number] for number in members}
        links = dict(self.world.network.rules)
        hidden = {host for pair in links if MONITOR in pair for host in pair}
        cut = {host for pair, rule in links.items() if rule == CUT and MONITOR not in pair for host in pair}
        lossy = {host for pair, rule in links.items() if rule != CUT for host in pair}
        return Moment(
            t=time.time(),
            racks={number: broker.rack for number, broker in brokers.items()},
            starts={number: broker.starts for number, broker in brokers.items()},
            down=down,
            silent=self.probe.silent(members),
            hidden=sorted(hidden & members),
            cut=sorted(cut & members),
            slow=[number for number, broker in brokers.items() if number in lossy or broker.disk.group.is_limited],
            full=[number for number, broker in brokers.items() if broker.disk.is_filled],
            operation=self.world.operation,
            controller=controller,
            voters=view.voters,
            unfenced=view.unfenced,
            partitions=view.partitions,
            unwritable=self.probe.unwritable(view.partitions),
            slowest_write=self.probe.take_slowest_write(),
            alerts=self.prometheus.firing(),
        )

    def _note_changes(self, moment: Moment) -> None:
        before = [(alert.name, alert.labels) for alert in self.latest.alerts] if self.latest else []
        for alert in moment.alerts:
            if (alert.name, alert.labels) not in before:
                self.world.note(f"{alert.name} fires: {alert.summary}")
