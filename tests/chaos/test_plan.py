"""The plan of a run, and the rules of links."""

import itertools
import random

from nemesis import KINDS, plan
from nemesis.plan import AROUND, PROXY_KINDS, TO_BROKERS
from nemesis.racks import failover_problem
from world import links


def test_one_seed_is_one_plan():
    first, second = (list(itertools.islice(plan(7), 50)) for _ in range(2))
    assert first == second
    assert first != list(itertools.islice(plan(8), 50))


def test_every_fault_is_scheduled_within_its_duration_bounds():
    steps = list(itertools.islice(plan(1), 2000))
    assert {step.kind for step in steps} == set(KINDS)
    assert all(KINDS[step.kind][0][0] <= step.hold <= KINDS[step.kind][0][1] for step in steps)


def test_a_plan_can_begin_with_every_fault_once():
    for seed in range(20):
        assert {step.kind for step in itertools.islice(plan(seed, each_first=True), len(KINDS))} == set(KINDS)


def test_only_the_selected_faults_are_scheduled():
    assert {step.kind for step in itertools.islice(plan(1, ["kill", "cut"]), 50)} == {"kill", "cut"}


def test_each_plan_takes_the_selected_faults_of_its_own_table():
    steps = itertools.islice(plan(1, ["kill", "hold-requests"], table=PROXY_KINDS), 50)
    assert {step.kind for step in steps} == {"hold-requests"}
    assert not list(plan(1, ["hold-requests"]))


def test_faults_overlap_only_when_nested():
    steps = [step for step in itertools.islice(plan(1), 500) if step.around]
    assert steps
    assert all(step.kind in TO_BROKERS and step.around in AROUND for step in steps)
    assert not any(step.around for step in itertools.islice(plan(1, ["kill"]), 50))


def test_a_second_fault_overlaps_a_cut_off_coordinator_only_from_five_brokers():
    for brokers, overlaps in [(3, False), (4, False), (5, True), (6, True)]:
        steps = itertools.islice(plan(1, brokers=brokers), 2000)
        assert any(step.around == "cut-coordinator" for step in steps) == overlaps


def test_the_seed_of_the_short_run_loses_a_rack_a_coordinator_and_the_power():
    steps = [(step.kind, step.around) for step in itertools.islice(plan(1271840, brokers=5), 3)]
    assert steps == [("kill-rack", None), ("kill", "cut-coordinator"), ("power-loss", None)]


def test_the_loss_of_a_rack_is_survived_once_it_is_fenced_and_its_leaders_are_replaced():
    def seen(brokers, leader, replicas):
        return brokers, 2, {("t", 0): {"LeaderId": leader, "ReplicaNodes": replicas}}

    assert failover_problem(seen({2, 3}, 2, [1, 2, 3]), [1, 4]) == ""
    assert failover_problem(seen({2, 3}, -1, [1, 4]), [1, 4]) == ""
    assert "fenced brokers [4]" in failover_problem(seen({2, 3, 4}, 2, [1, 2, 3]), [1, 4])
    assert "t-0 has no leader" in failover_problem(seen({2, 3}, -1, [1, 2, 3]), [1, 4])
    assert failover_problem(None, [1, 4])


def test_a_cut_loses_everything_and_no_rule_nothing():
    dice = random.Random(1)
    assert links.CUT.fate(dice) == []
    assert links.Rule().fate(dice) == [0.0]


def test_rules_delay_and_double():
    dice = random.Random(1)
    delays = links.Rule(delay=0.1, jitter=0.2, duplicate=1.0).fate(dice)
    assert len(delays) == 2
    assert all(0.1 <= delay <= 0.3 for delay in delays)


def test_pairs_are_directed_and_never_a_host_with_itself():
    assert set(links.both_ways([1], [1, 2])) == {(1, 2), (2, 1)}


def test_rules_survive_the_way_to_the_switch():
    rules = links.table([(1, 2), (2, 1)], links.Rule(drop=0.5, delay=0.1))
    assert links.decode(links.encode(rules)) == rules
