"""The rules by which rounds become published figures."""

import dataclasses

import pytest

from .pages import cell, fill
from .results import Figure, Results, Run, Setup

P99 = Figure("p99", "run", "live_p99", "ms", paced_load="live")
STEADY = {"live_p99": [1234, 0.456, 20], "live_sustained": [1] * 3, "live_cores": [1] * 3, "live_client_cores": [0] * 3}
SETUP = Setup("0.5.0", "a machine", 2, "Kafka")


def results(**changes):
    return Results({"run": Run("0.5.0 (abc)", "2027-01-01", SETUP, {"kafka": STEADY | changes})})


def shown(**changes):
    return cell(results(**changes), P99, "kafka")


def test_a_figure_is_the_median_with_the_range():
    assert shown() == "20 ms (0.46\N{EN DASH}1,230)"


@pytest.mark.parametrize("changes", [{"live_sustained": [1, 0.9, 1]}, {"live_client_cores": [0, 0, 0.9]}])
def test_one_overloaded_round_withholds_the_figure(changes):
    assert shown(**changes) == "Not sustained"


def test_two_rounds_are_too_few():
    with pytest.raises(ValueError, match="fewer than 3 rounds"):
        shown(live_p99=[1, 2])


@pytest.mark.parametrize("change", [{"program": "0.6.0"}, {"machine": "another"}, {"cores": 8}, {"peers": "others"}])
def test_a_table_shows_only_runs_of_one_setup(change):
    run = results().runs["run"]
    mixed = Results({"run": run, "other": dataclasses.replace(run, setup=dataclasses.replace(SETUP, **change))})
    assert mixed.setup_of([P99]) == SETUP
    with pytest.raises(ValueError, match="the runs other, run share a table"):
        mixed.setup_of([P99, dataclasses.replace(P99, run="other")])


def test_only_the_marked_part_of_a_page_is_replaced():
    page = "before\n<!-- bench/publish: table -->\n{}\n<!-- end -->\nafter<!-- end -->"
    assert fill(page.format("old"), {"table": "new"}) == page.format("new")
    with pytest.raises(ValueError, match="no part"):
        fill(page, {"other": "new"})
