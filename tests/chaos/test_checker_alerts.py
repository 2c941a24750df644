"""The checkers of alerts and dashboards, on invented histories of three brokers."""

import dataclasses
import json
import re
from pathlib import Path

import pytest
from checker import ALERT_ANOMALIES, DASHBOARD_ANOMALIES, check
from checker.alert_claims import CLAIMS
from checker.alert_history import Alert, AlertHistory, Moment, Operation, Partition
from checker.dashboards import DashboardHistory, Query, Series
from world.prometheus import dashboard_queries, speed_up

CHART = Path(__file__).resolve().parents[2] / "charts" / "ottla"
ALL = [1, 2, 3]


def partitions(leader=1, replicas=ALL, isr=ALL, adding=()):
    return [Partition("probe", index, leader, replicas, isr, list(adding)) for index in range(2)]


def alert(name, summary, severity="warning", **labels):
    return Alert(f"Ottla{name}", severity, {key: str(value) for key, value in labels.items()}, summary)


def fenced(broker):
    return alert("BrokersFenced", f"Broker {broker} of cluster chaos is fenced", id=broker)


def unreachable(broker):
    return alert("BrokerUnreachable", f"Broker {broker} of cluster chaos does not answer Prometheus", broker=broker)


def counted(name, count, text, topic="probe", severity="critical"):
    return alert(f"Partitions{name}", f"{count} partitions of cluster chaos {text}; topic {topic}", severity)


def under_replicated(count=2, topic="probe"):
    return counted("UnderReplicated", count, "under-replicated", topic, "warning")


def stalled(broker):
    text = f"Broker {broker} of cluster chaos does not copy the replicas that are moving to it"
    return alert("MoveStalled", text, follower=broker)


def slow(broker):
    text = f"Broker {broker} of cluster chaos is a slow follower, 9s behind its leaders"
    return alert("FollowerSlow", text, follower=broker)


NO_CONTROLLER = alert("NoController", "Cluster chaos has 0 active controllers", "critical")
UNDER_MIN_ISR = counted("UnderMinIsr", 2, "below min.insync.replicas, refusing acks=all")
REFUSED = alert("ProduceFails", "Producers of cluster chaos are refused with INVALID_TXN_STATE")
ALMOST_FULL = alert("DiskAlmostFull", "Broker 2 of cluster chaos has 0% of its disk left", broker=2)
ZONE = alert("ZoneLossNotTolerated", "Cluster chaos would not survive the loss of a zone (assignment)")

WHOLE = {"racks": {1: "a", 2: "b", 3: "c"}, "starts": dict.fromkeys(ALL, 1), "controller": 1, "voters": ALL}
WHOLE |= {"unfenced": ALL, "partitions": partitions()}
FOUR = {"racks": {**WHOLE["racks"], 4: "a"}, "unfenced": [*ALL, 4]}
REFUSING = {"unwritable": ["probe-0", "probe-1"]}
DEAD = {"down": [3], "silent": [3], "unfenced": [1, 2], "partitions": partitions(isr=[1, 2])}
ISOLATED = {**DEAD, "down": [], "silent": [], "cut": ALL, "slowest_write": 2.0}
NO_QUORUM = {"down": [2, 3], "controller": None, **REFUSING}
OFFLINE = {**DEAD, "partitions": partitions(-1, [3], []), **REFUSING}
ALONE = {"cut": ALL, "partitions": partitions(isr=[1]), **REFUSING}
MOVING = {**FOUR, "partitions": partitions(replicas=[*ALL, 4], adding=[4]), "operation": Operation("a drain")}
BLOCKED = {**MOVING, "operation": Operation("a drain", is_blocked=True)}
RESTARTING = {**DEAD, "operation": Operation("a rolling restart", restarting=3)}
DEAD_ALERTS = [unreachable(3), fenced(3), under_replicated()]

OUTAGES = {
    "dead broker": (DEAD, DEAD_ALERTS),
    "no quorum": (NO_QUORUM, [NO_CONTROLLER, unreachable(2), unreachable(3)]),
    "all dead": (
        {**NO_QUORUM, "down": ALL},
        [alert("ClusterDown", "No broker of cluster chaos responds", "critical"), *map(unreachable, ALL)],
    ),
    "offline": (OFFLINE, [counted("Offline", 2, "offline"), *DEAD_ALERTS[:2]]),
    "below the minimum": (ALONE, [UNDER_MIN_ISR, under_replicated()]),
    "hidden controller": ({"hidden": [1]}, [unreachable(1)]),
    "full disk": ({"full": [2]}, [ALMOST_FULL]),
    "blocked move": (BLOCKED, [stalled(4)]),
    "blocked restart": ({**DEAD, "operation": Operation("a rolling restart", 3, is_blocked=True)}, DEAD_ALERTS),
    "outage during a drain": ({**DEAD, "operation": Operation("a drain")}, DEAD_ALERTS),
    "zone at risk": ({**FOUR, "partitions": partitions(replicas=[1, 4, 2], isr=[1, 4, 2])}, [ZONE]),
}


def history(*phases, **options):
    """Each phase has its seconds, the fields that differ from a whole cluster, and its alerts."""
    moments = []
    for seconds, state, alerts in phases:
        for _ in range(0, seconds, 2):
            moments.append(Moment(2.0 * len(moments), **WHOLE | state, alerts=alerts))
    return AlertHistory(moments, **options)


CALM = (30, {}, [])


def found(*phases, **options):
    return {finding.anomaly for finding in check(history(CALM, *phases, CALM, **options), ALERT_ANOMALIES)}


@pytest.mark.parametrize("name", OUTAGES)
def test_a_lasting_outage_needs_each_of_its_alerts(name):
    state, alerts = OUTAGES[name]
    assert not found((150, state, alerts))
    for missing in alerts:
        assert found((150, state, [one for one in alerts if one != missing])) == {"silent outage"}


def test_a_short_outage_needs_no_alert():
    assert not found((20, NO_QUORUM, []))


def test_an_alert_may_not_end_long_before_its_outage():
    assert found((30, DEAD, DEAD_ALERTS), (40, DEAD, [])) == {"silent outage"}


def test_refused_writes_need_a_critical_alert_even_if_the_metadata_looks_fine():
    assert found((30, REFUSING, [])) == {"silent outage"}


@pytest.mark.parametrize("state,wrong", [
    (DEAD, fenced(2)),
    (DEAD, unreachable(1)),
    (DEAD, under_replicated(count=1)),
    (DEAD, under_replicated(count=3)),
    (DEAD, under_replicated(topic="other")),
    (DEAD, UNDER_MIN_ISR),
    (DEAD, ZONE),
    (DEAD, stalled(3)),
    (DEAD, alert("BrokersFenced", "Broker <no value> of cluster chaos is fenced")),
    (DEAD, alert("BrokerRestarts", "Broker 3 of cluster chaos restarted 4 times in half an hour")),
    ({**ALONE, "unwritable": []}, UNDER_MIN_ISR),
    ({"hidden": [1]}, NO_CONTROLLER),
    (ISOLATED, slow(2)),
])
def test_an_alert_with_a_wrong_fact_is_false(state, wrong):
    assert found((16, state, []), (2, state, [wrong]), (4, state, [])) == {"false alert"}


def test_a_count_may_be_wrong_only_briefly():
    for seconds, expected in ((4, set()), (12, {"false alert"})):
        right, wrong = (20, DEAD, DEAD_ALERTS), (seconds, DEAD, [*DEAD_ALERTS[:2], under_replicated(3)])
        assert found(right, wrong, right) == expected


def test_an_alert_may_outlast_its_cause_only_briefly():
    assert not found((30, DEAD, DEAD_ALERTS), (10, {}, DEAD_ALERTS))
    assert found((30, DEAD, DEAD_ALERTS), (30, {}, DEAD_ALERTS)) == {"false alert"}


def test_an_alert_without_a_claim_is_a_finding():
    assert found((2, DEAD, [alert("LogDamaged", "Broker 3 of cluster chaos has found a damaged log")])) == {
        "unexpected alert"
    }


@pytest.mark.parametrize("state,raised", [(RESTARTING, under_replicated()), (RESTARTING, fenced(3)), (MOVING, slow(4))])
def test_even_a_true_alert_is_needless_during_an_operation(state, raised):
    assert not found((10, state, []))
    assert found((10, state, [raised])) == {"needless alert"}


def test_an_alert_is_needed_until_the_cluster_has_recovered():
    catching_up = {"partitions": partitions(isr=[1, 2])}
    assert not found((4, DEAD, []), (40, catching_up, []), (10, catching_up, [under_replicated()]))


def test_only_faults_of_clients_excuse_refused_transactions():
    assert not found((4, {}, [REFUSED]), has_client_faults=True)
    assert found((4, {}, [REFUSED])) == {"needless alert"}


def test_all_alerts_but_the_one_about_the_operator_must_end():
    away = alert("OperatorAway", "No Ottla operator is active")
    given_up = alert("QueueRecordsGivenUp", "Share group queue of cluster chaos has given up records of chaos-queue")
    findings = check(history((4, {}, [away, given_up])), ALERT_ANOMALIES)
    assert [(one.anomaly, one.text.split()[0]) for one in findings] == [("unresolved alert", given_up.name)]


def test_a_moment_survives_the_journal():
    moment = history((2, BLOCKED, DEAD_ALERTS)).moments[0]
    assert Moment.from_json(json.loads(json.dumps(dataclasses.asdict(moment)))) == moment


def panel_findings(state, metric, labels, value, seconds=30):
    """A query has `value` during the state, and 1 before."""
    points = [(t, value if t >= 30 else 1) for t in range(0, 30 + seconds, 2)]
    query = Query("panel", f"sum({metric})", [Series(labels, points)])
    dashboards = DashboardHistory([query], history(CALM, (seconds, state, [])))
    return {finding.anomaly for finding in check(dashboards, DASHBOARD_ANOMALIES)}


@pytest.mark.parametrize("state,metric,labels,is_known", [
    (NO_QUORUM, "ottla_under_min_isr_partitions", {}, False),
    (DEAD, "ottla_under_min_isr_partitions", {}, True),
    ({"hidden": [2], "partitions": partitions(leader=2)}, "ottla_under_min_isr_partitions", {}, False),
    (NO_QUORUM, "ottla_offline_partitions", {}, False),
    (NO_QUORUM, "ottla_active_controller", {}, True),
    ({"hidden": [1]}, "ottla_active_controller", {}, False),
    ({**NO_QUORUM, "down": ALL}, "ottla_active_controller", {}, False),
    (DEAD, "ottla_follower_lag_seconds", {"follower": "3"}, False),
    (DEAD, "ottla_follower_lag_seconds", {"follower": "2"}, True),
    (OFFLINE, "ottla_group_topic_lag", {"topic": "probe"}, False),
    (OFFLINE, "ottla_group_topic_lag", {"topic": "other"}, True),
    (NO_QUORUM, "ottla_group_members", {}, False),
    (DEAD, "ottla_connections", {"broker": "3"}, False),
    (DEAD, "ottla_connections", {"broker": "2"}, True),
    (DEAD, "ottla_requests_total", {}, False),
    ({}, "ottla_operator_clusters", {}, False),
])
def test_a_panel_shows_zero_only_for_what_is_known(state, metric, labels, is_known):
    assert panel_findings(state, metric, labels, 0) == (set() if is_known else {"invented zero"})
    assert not panel_findings(state, metric, labels, 5)


def test_a_zero_may_return_just_before_the_sample_that_ends_the_outage():
    query = Query("panel", "ottla_offline_partitions", [Series({}, [(59.5, 0)])])
    assert not check(DashboardHistory([query], history(CALM, (30, NO_QUORUM, []), CALM)), DASHBOARD_ANOMALIES)


def test_a_zero_may_be_measured_between_two_outages():
    query = Query("panel", "ottla_follower_lag_records", [Series({"follower": "3"}, [(0, 1), (61, 0)])])
    cluster = history(CALM, (30, DEAD, []), (30, NO_QUORUM, []))
    assert not check(DashboardHistory([query], cluster), DASHBOARD_ANOMALIES)


def test_a_zero_may_remain_until_an_outage_is_detected():
    assert not panel_findings(NO_QUORUM, "ottla_under_min_isr_partitions", {}, 0, seconds=10)


@pytest.mark.parametrize("query,expected", [
    (Query("panel", "sum(ottla_connections", error="parse error"), ["failed query"]),
    (Query("panel", "ottla_connections"), ["empty panel"]),
    (Query("panel", "ottla_mirror_warnings"), []),
])
def test_a_query_must_work_and_find_the_features_in_use(query, expected):
    findings = check(DashboardHistory([query], history(CALM)), DASHBOARD_ANOMALIES)
    assert [finding.anomaly for finding in findings] == expected


def test_only_the_durations_of_a_rule_are_scaled():
    rule = "expr: increase(a[15m] offset 1h) > 600\nfor: 30s\nsummary: offset 5"
    assert speed_up(rule) == "expr: increase(a[60000ms] offset 240000ms) > 600\nfor: 2000ms\nsummary: offset 5"


def test_every_duration_of_the_chart_is_scaled_and_every_claim_has_a_rule():
    rules = (CHART / "files" / "rules.yaml").read_text()
    assert not re.findall(r"\b\d+[smhdwy]\b", speed_up(rules))
    assert set(CLAIMS) <= set(re.findall(r"- alert: (\w+)", rules))


def test_every_variable_of_the_dashboards_is_filled_in():
    queries = dict(dashboard_queries(CHART))
    assert queries["cluster/$cluster"] == 'group by (cluster) (ottla_active_controller{namespace="test"})'
    assert not [expression for expression in queries.values() if "$" in expression]
