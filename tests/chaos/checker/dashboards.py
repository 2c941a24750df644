"""Dashboard queries that fail, stay empty, or show 0 for what Prometheus cannot know."""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from .alert_history import DETECTION, PROBE_DELAY, AlertHistory, Moment

Labels = dict[str, str]
# A zero is judged once its value has been unknown for this many seconds. Share groups are sampled every five.
SETTLED = DETECTION + 5
# A run has no operator, no mirror and no bucket.
WITHOUT_SOURCE = re.compile(r"ottla_(operator|mirror|tier)_")
# These series exist only during or after trouble, or for a topic that keeps unfinished jobs.
RARE = re.compile(r"unhealthy_partitions|request_errors|failed_produce|share_retained_ratio")


@dataclass(frozen=True)
class Series:
    labels: Labels
    # Each point is a time and a value.
    points: list[tuple[float, float]]


@dataclass(frozen=True)
class Query:
    """One query of a panel or a variable, with its result over the whole run."""

    panel: str
    expression: str
    series: list[Series] = field(default_factory=list)
    error: str = ""

    @property
    def metric(self) -> str:
        """The metric that the query shows. Later ones only select or guard."""
        match = re.search(r"\b(ottla|process)_\w+", self.expression)
        return match[0] if match else ""


@dataclass
class DashboardHistory:
    queries: list[Query]
    cluster: AlertHistory


def _lacks_controller(moment: Moment, _: Labels) -> bool:
    return not moment.is_controller_scraped


def _hides_controller(moment: Moment, _: Labels) -> bool:
    return moment.controller in moment.unscraped


def _lacks_leader(moment: Moment, _: Labels) -> bool:
    return moment.controller is None or any(one.leader in moment.unscraped for one in moment.partitions)


def _lacks_broker(moment: Moment, _: Labels) -> bool:
    return bool(moment.unscraped)


def _lacks_follower(moment: Moment, labels: Labels) -> bool:
    return moment.controller is None or int(labels["follower"]) in moment.out_of_sync


def _lacks_coordinator(moment: Moment, _: Labels) -> bool:
    return moment.controller is None


def _lacks_partition(moment: Moment, labels: Labels) -> bool:
    offline = [one for one in moment.partitions if one.is_offline and one.topic == labels.get("topic")]
    is_affected = any(labels.get("partition") in (None, str(one.index)) for one in offline)
    return is_affected or _lacks_coordinator(moment, labels)


def _lacks_queue_partition(moment: Moment, labels: Labels) -> bool:
    """These series have no topic, but a run has only one queue."""
    return _lacks_partition(moment, labels | {"topic": "chaos-queue"})


# The first pattern that matches a metric selects the condition under which its value is unknown.
UNKNOWN_IF: dict[str, Callable[[Moment, Labels], bool]] = {
    "ottla_active_controller": _hides_controller,
    "ottla_(active_brokers|fenced_brokers|broker_fenced)": _lacks_controller,
    "ottla_(offline|not_preferred_leader|topic_unhealthy)_partitions": _lacks_controller,
    "ottla_under_(min_isr|replicated)_partitions": _lacks_leader,
    "ottla_follower_lag_.*": _lacks_follower,
    "ottla_group_(members|state|lag_unknown_partitions)": _lacks_coordinator,
    "ottla_share_group_(due_records|oldest_due_seconds)": _lacks_queue_partition,
    "ottla_group_(topic_|partition_)?lag(_seconds)?|ottla_share_group_.*": _lacks_partition,
    # A sum over all brokers lacks the share of each one that is not scraped.
    ".*": _lacks_broker,
}


def _is_unknown(metric: str, labels: Labels, moment: Moment) -> bool:
    if WITHOUT_SOURCE.match(metric) or moment.members <= moment.unscraped:
        return True
    if "broker" in labels:
        return int(labels["broker"]) in moment.unscraped
    condition = next(condition for pattern, condition in UNKNOWN_IF.items() if re.fullmatch(pattern, metric))
    return condition(moment, labels)


def invented_zero(history: DashboardHistory) -> Iterator[str]:
    """A panel shows 0 while the brokers that know the value are down, cut off or not scraped."""
    for query in history.queries:
        zeros = ((series.labels, t) for series in query.series for t, value in series.points if value == 0)
        for labels, t in zeros:
            moments = history.cluster.between(t - SETTLED, t + PROBE_DELAY)
            is_covered = history.cluster.moments[0].t <= t - SETTLED
            # Between two outages the value may have been known, even if no sample fell into the gap.
            is_steady = len({(moment.controller, *sorted(moment.unscraped)) for moment in moments}) == 1
            if is_covered and is_steady and all(_is_unknown(query.metric, labels, moment) for moment in moments):
                yield f"{query.panel} shows 0 for {labels or query.metric}, {history.cluster.when(t)}"
                break


def failed_query(history: DashboardHistory) -> Iterator[str]:
    for query in history.queries:
        if query.error:
            yield f"{query.panel}: {query.error}"


def empty_panel(history: DashboardHistory) -> Iterator[str]:
    """A query about a feature in use never has data while the cluster is whole."""

    def is_whole(t: float) -> bool:
        return any(moment.is_whole for moment in history.cluster.between(t - 1, t + 1))

    for query in history.queries:
        if query.error or WITHOUT_SOURCE.match(query.metric) or RARE.search(query.metric):
            continue
        if not any(is_whole(t) for series in query.series for t, _ in series.points):
            yield f"{query.panel} has no data for {query.metric}"


ANOMALIES = {"invented zero": invented_zero, "failed query": failed_query, "empty panel": empty_panel}
