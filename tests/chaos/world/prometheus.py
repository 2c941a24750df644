"""A real Prometheus with the chart's rules, on a host of its own, so that no fault of the brokers' links affects it."""

import json
import re
import signal
import subprocess
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from checker.alert_history import SPEEDUP, Alert, minutes
from checker.dashboards import Query, Series

from harness.waiting import eventually

from .cluster import HTTP_PORT
from .network import MONITOR, Network, address

NAMESPACE, CLUSTER = "test", "chaos"
# The chart scrapes every 30 seconds, and Grafana's rate interval is four scrapes.
SCRAPE_SECONDS = minutes(0.5)
VARIABLES = {"namespace": NAMESPACE, "cluster": CLUSTER, "__rate_interval": f"{4 * SCRAPE_SECONDS:.0f}s"}
TIMEOUT = 60
_DURATION = re.compile(r"(for: |\[|offset )(\d+)([smhd])\b")
_UNIT_SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86_400}


def speed_up(rules: str) -> str:
    """Divides each `for`, range and offset by `SPEEDUP`. Thresholds stay, because the brokers run in real time."""

    def shorten(match: re.Match[str]) -> str:
        return f"{match[1]}{int(match[2]) * _UNIT_SECONDS[match[3]] * 1000 // SPEEDUP}ms"

    return _DURATION.sub(shorten, rules)


def dashboard_queries(chart: Path) -> Iterator[tuple[str, str]]:
    """The title and the expression of each query of each dashboard, with "All" selected in its drop-downs."""

    def fill(expression: str) -> str:
        return re.sub(r"\$(\w+)", lambda match: VARIABLES.get(match[1], ".*"), expression)

    for path in sorted((chart / "files" / "dashboards").glob("*.json")):
        dashboard = json.loads(path.read_text())
        for variable in dashboard["templating"]["list"]:
            if variable["type"] == "query":
                selector, label = variable["query"]["query"].removeprefix("label_values(")[:-1].rsplit(", ", 1)
                yield f"{path.stem}/${label}", fill(f"group by ({label}) ({selector})")
        for panel in dashboard["panels"]:
            for target in panel.get("targets", []):
                yield f"{path.stem}/{panel['title']}", fill(target["expr"])


class Prometheus:
    """The process, with its configuration, data and log in `folder`."""

    def __init__(self, folder: Path, chart: Path) -> None:
        self.config = folder / "prometheus.json"
        self.url = f"http://{address(MONITOR)}:9090"
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        (folder / "rules.yaml").write_text(speed_up((chart / "files" / "rules.yaml").read_text()))
        self._configure(set())
        command = [
            *Network.inside(MONITOR),
            "prometheus",
            f"--config.file={self.config}",
            f"--storage.tsdb.path={folder / 'data'}",
            f"--web.listen-address={self.url.removeprefix('http://')}",
            f"--query.lookback-delta={minutes(5):.0f}s",
        ]
        with open(folder / "prometheus.log", "wb") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
        eventually(lambda: self._get("rules")["groups"], TIMEOUT, 0.2)

    def _configure(self, brokers: set[int]) -> None:
        """The targets have the labels that the chart's PodMonitor sets."""
        targets = []
        for broker in sorted(brokers):
            labels = {"namespace": NAMESPACE, "cluster": CLUSTER, "broker": str(broker), "pod": f"{CLUSTER}-{broker}"}
            targets.append({"targets": [f"{address(broker)}:{HTTP_PORT}"], "labels": labels})
        interval = f"{SCRAPE_SECONDS:.0f}s"
        config = {
            "global": {"scrape_interval": interval, "evaluation_interval": interval},
            "rule_files": ["rules.yaml"],
            "scrape_configs": [{"job_name": "brokers", "static_configs": targets}],
        }
        self.config.write_text(json.dumps(config))

    def scrape(self, brokers: set[int]) -> None:
        """Replaces the targets, and waits until exactly these are scraped."""
        self._configure(brokers)
        self.process.send_signal(signal.SIGHUP)

        def scraped() -> set[int]:
            return {int(series["metric"]["broker"]) for series in self._get("query", query="up")["result"]}

        eventually(lambda: scraped() == brokers, TIMEOUT, 0.5)

    def firing(self) -> list[Alert]:
        alerts = []
        for alert in self._get("alerts")["alerts"]:
            labels = alert["labels"]
            if alert["state"] == "firing":
                name, severity = labels.pop("alertname"), labels.pop("severity")
                alerts.append(Alert(name, severity, labels, alert["annotations"]["summary"]))
        return alerts

    def failed_evaluations(self) -> int:
        with self.opener.open(f"{self.url}/metrics", timeout=TIMEOUT) as response:
            text = response.read().decode()
        counts = re.findall(r"^prometheus_rule_evaluation_failures_total\{.*\} (\d+)$", text, re.MULTILINE)
        assert counts, "Prometheus does not count the evaluations of its rules"
        return sum(map(int, counts))

    def evaluate(self, panel: str, expression: str, begin: float, end: float) -> Query:
        """The result of a query at each scrape between two times."""
        try:
            rows = self._get("query_range", query=expression, start=begin, end=end, step=SCRAPE_SECONDS)["result"]
        except urllib.error.HTTPError as error:
            return Query(panel, expression, error=error.read().decode())
        series = [Series(row["metric"], [(t, float(value)) for t, value in row["values"]]) for row in rows]
        return Query(panel, expression, series)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def _get(self, path: str, **arguments: str | float) -> Any:
        url = f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(arguments)}"
        with self.opener.open(url, timeout=TIMEOUT) as response:
            return json.load(response)["data"]
