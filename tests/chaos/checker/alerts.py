"""Alerts that are missing, false, needless or left over. Each function yields the text of its findings."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from .alert_claims import CLAIMS, PERMANENT, ROUTINE
from .alert_history import DETECTION, PROBE_DELAY, Alert, AlertHistory, Moment, minutes

# An alert may be this many seconds later than its runbook promises, since the brokers' timeouts are not scaled.
GRACE = 20.0
# Brokers are scraped at different times, so a sum over them can be wrong for this many seconds.
SKEW = 7.0


@dataclass(frozen=True)
class Outage:
    """A state that must raise an alert within `minutes`. Without a `name`, any critical alert will do."""

    text: str
    minutes: float
    name: str | None
    label: tuple[str, int] | None = None

    def is_reported_by(self, alert: Alert) -> bool:
        if self.name is None:
            return alert.severity == "critical"
        return alert.name == self.name and (not self.label or alert.labels.get(self.label[0]) == str(self.label[1]))


def outages(moment: Moment) -> Iterator[Outage]:
    """The deadlines are stated here and not read from the rules, so that a rule which is removed or delayed fails."""
    for broker in moment.unscraped:
        yield Outage(f"broker {broker} is unreachable", 3, "OttlaBrokerUnreachable", ("broker", broker))
    for broker in set(moment.full) - moment.unscraped:
        yield Outage(f"the disk of broker {broker} is full", 5, "OttlaDiskAlmostFull", ("broker", broker))
    if moment.members <= moment.unscraped:
        yield Outage("all brokers are unreachable", 1, "OttlaClusterDown")
    elif moment.controller is None:
        yield Outage("there is no controller", 1, "OttlaNoController")
    for name in moment.unwritable:
        if moment.slow:
            yield Outage(f"writes to {name} time out", 15, "OttlaProduceSlow")
        else:
            yield Outage(f"{name} accepts no write", 1, None)
    if moment.is_controller_scraped:
        yield from _outages_in_metadata(moment)


def _outages_in_metadata(moment: Moment) -> Iterator[Outage]:
    for broker in moment.members - set(moment.unfenced):
        yield Outage(f"broker {broker} is fenced", 5, "OttlaBrokersFenced", ("id", broker))
    if moment.has_replicas_at_risk:
        yield Outage(f"controller {moment.controller} has a zone at risk", 30, "OttlaZoneLossNotTolerated")
    is_blocked = moment.operation is not None and moment.operation.is_blocked
    for partition in moment.partitions:
        if partition.is_offline:
            yield Outage("partitions have no leader", 0.5, "OttlaPartitionsOffline")
        elif partition.leader not in moment.unscraped:
            if partition.is_under_min_isr:
                yield Outage("partitions are below min.insync.replicas", 1, "OttlaPartitionsUnderMinIsr")
            for broker in partition.missing:
                yield Outage(f"broker {broker} is out of sync", 15, "OttlaPartitionsUnderReplicated")
            for broker in set(partition.adding) - set(partition.isr) if is_blocked else ():
                yield Outage(f"the move to broker {broker} is blocked", 15, "OttlaMoveStalled", ("follower", broker))


def silent_outage(history: AlertHistory) -> Iterator[str]:
    """An outage lasts beyond its deadline while its alert does not fire."""

    def unreported(moment: Moment) -> list[Outage]:
        return [outage for outage in outages(moment) if not any(map(outage.is_reported_by, moment.alerts))]

    for outage, moments in history.stretches(unreported):
        seconds = moments[-1].t - moments[0].t
        if seconds > minutes(outage.minutes) + GRACE:
            wanted = outage.name or "a critical alert"
            yield f"{outage.text} for {seconds:.0f} s without {wanted}, from {history.when(moments[0].t)}"


def _episodes(history: AlertHistory) -> Iterator[list[tuple[Moment, Alert]]]:
    """Each uninterrupted firing of one alert, with its text at each moment."""

    def identity(alert: Alert) -> tuple[str, ...]:
        return (alert.name, *map(str, sorted(alert.labels.items())))

    for key, moments in history.stretches(lambda moment: map(identity, moment.alerts)):
        yield [(moment, alert) for moment in moments for alert in moment.alerts if identity(alert) == key]


def _reflected(history: AlertHistory, moment: Moment, alert: Alert) -> list[Moment]:
    """The moments whose state a firing alert may report."""
    return history.between(moment.t - minutes(CLAIMS[alert.name].window) - DETECTION, moment.t + PROBE_DELAY)


def _is_true(history: AlertHistory, moment: Moment, alert: Alert) -> bool:
    claim = CLAIMS[alert.name]
    match = re.fullmatch(claim.summary, alert.summary)
    return match is not None and claim.holds(_reflected(history, moment, alert), match.groupdict())


def false_alert(history: AlertHistory) -> Iterator[str]:
    """The text of an alert is never true, or stays false for longer than the scrapes can explain."""
    for episode in _episodes(history):
        if episode[0][1].name not in CLAIMS:
            continue
        false_since = None
        for moment, alert in episode:
            if _is_true(history, moment, alert):
                false_since = None
                continue
            false_since = moment.t if false_since is None else false_since
            was_never_true = false_since == episode[0][0].t and moment is episode[-1][0]
            if was_never_true or moment.t - false_since > SKEW:
                yield f"{alert.name} claims '{alert.summary}', {history.when(false_since)}"
                break


def unexpected_alert(history: AlertHistory) -> Iterator[str]:
    """An alert fires that has no entry in `CLAIMS`, so nothing in a run is known to justify it."""
    for (moment, alert), *_ in _episodes(history):
        if alert.name not in CLAIMS:
            yield f"{alert.name} claims '{alert.summary}', {history.when(moment.t)}"


def needless_alert(history: AlertHistory) -> Iterator[str]:
    """An alert begins to fire without a fault, as during an operation that makes progress."""
    for (moment, alert), *_ in _episodes(history):
        if alert.name not in CLAIMS or alert.name in ROUTINE:
            continue
        if CLAIMS[alert.name].is_about_clients and history.has_client_faults:
            continue
        if not any(earlier.t in history.disturbed for earlier in _reflected(history, moment, alert)):
            during = moment.operation.name if moment.operation else "no operation"
            yield f"{alert.name} ('{alert.summary}') fires during {during} without a fault, {history.when(moment.t)}"


def unresolved_alert(history: AlertHistory) -> Iterator[str]:
    """An alert still fires at the end of the run."""
    for alert in history.moments[-1].alerts:
        if alert.name not in PERMANENT:
            yield f"{alert.name} still claims '{alert.summary}'"


ANOMALIES = {
    "silent outage": silent_outage,
    "false alert": false_alert,
    "unexpected alert": unexpected_alert,
    "needless alert": needless_alert,
    "unresolved alert": unresolved_alert,
}
