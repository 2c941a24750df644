"""With promtool: the panels for which the chaos tests have no source show 0 only if it was measured."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml

FOLDER = Path(__file__).resolve().parents[3] / "charts" / "ottla" / "files" / "dashboards"
PANELS = {
    f"{path.stem}/{panel['title']}": panel
    for path in FOLDER.glob("*.json")
    for panel in json.loads(path.read_text())["panels"]
    if panel["type"] != "row"
}
VARIABLES = {"namespace": "shop", "cluster": "prod", "__rate_interval": "4m"}


def of_broker(broker, values):
    labels = f'namespace="shop",cluster="prod",broker="{broker}",'
    return {name.replace("{", "{" + labels): value for name, value in values.items()}


def of_operator(pod, is_leader):
    labels = f'namespace="shop",pod="{pod}"'
    counts = {f'ottla_operator_{kind}{{{labels},state="not_ready"}}': 0 for kind in ("clusters", "topics")}
    return {f"ottla_operator_leader{{{labels}}}": int(is_leader), **counts}


def mirror_leader(broker):
    return of_broker(broker, {
        "up{}": 1,
        "ottla_leader_partitions{}": 3,
        'ottla_mirror_partitions{mirror="old",state="FAILED"}': 0,
        'ottla_mirror_lag_records{mirror="old",topic="orders"}': 0,
        'ottla_mirror_lag_seconds{mirror="old",topic="orders"}': 0,
        'ottla_mirror_offsets_age_seconds{mirror="old"}': 0,
        'ottla_mirror_skipped_offsets_total{mirror="old"}': 0,
    })


SOURCE_UP = 'ottla_mirror_source_up{mirror="old"}'
CONTROLLER = mirror_leader(1) | of_broker(1, {"ottla_active_controller{}": 1, "ottla_partitions{}": 6, SOURCE_UP: 1})
WHOLE = CONTROLLER | mirror_leader(2)
LEADER_MISSING = CONTROLLER | of_broker(2, {"up{}": 0})
NO_CONTROLLER = WHOLE | of_broker(1, {"ottla_active_controller{}": 0, "ottla_partitions{}": 0})
OF_LEADERS = ["Failed partitions", "Lag in time", "Lag in records", "Age of committed offsets", "Partitions by state"]


def check(folder, inputs, titles, expected):
    """The sum of each panel is `expected`, or it has no series if that is None."""
    samples = [] if expected is None else [{"labels": "{}", "value": expected}]
    checks = []
    for title in titles:
        for target in PANELS[title]["targets"]:
            query = re.sub(r"\$(\w+)", lambda match: VARIABLES.get(match[1], ".*"), target["expr"])
            checks.append({"expr": f"sum({query})", "eval_time": "4m", "exp_samples": samples})
    series = [{"series": name, "values": f"{value}+0x4"} for name, value in inputs.items()]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": checks}
    (folder / "test.yaml").write_text(yaml.dump({"tests": [test]}))
    done = subprocess.run(["promtool", "test", "rules", folder / "test.yaml"], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_no_panel_has_a_value_without_series(tmp_path):
    check(tmp_path, {}, PANELS, None)


def test_no_panel_displays_a_missing_value_as_a_number_or_in_the_color_of_zero():
    for title, panel in PANELS.items():
        defaults = panel["fieldConfig"]["defaults"]
        assert "noValue" not in defaults, title
        if panel["type"] == "stat":
            assert panel["targets"][0]["instant"], title
            assert defaults["mappings"][0]["options"]["result"] == {"text": "Unknown", "color": "text"}, title


@pytest.mark.parametrize("has_leader,expected", [(True, 0), (False, None)])
def test_only_the_active_operator_counts_resources(tmp_path, has_leader, expected):
    inputs = of_operator("a", has_leader) | of_operator("b", False)
    check(tmp_path, inputs, ["operator/Clusters not ready", "operator/Topics not ready"], expected)


@pytest.mark.parametrize("inputs,expected", [(WHOLE, 0), (LEADER_MISSING, None), (NO_CONTROLLER, None)])
def test_a_mirror_shows_zero_only_if_every_leader_reports(tmp_path, inputs, expected):
    check(tmp_path, inputs, [f"mirrors/{title}" for title in OF_LEADERS], expected)


def test_a_failure_stays_visible_while_a_leader_is_missing(tmp_path):
    failed = of_broker(1, {'ottla_mirror_partitions{mirror="old",state="FAILED"}': 2})
    check(tmp_path, LEADER_MISSING | failed, ["mirrors/Failed partitions"], 2)


def test_the_lag_behind_an_unreachable_source_is_unknown(tmp_path):
    check(tmp_path, WHOLE | of_broker(1, {SOURCE_UP: 0}), ["mirrors/Lag in records"], None)


def tier_leader(broker, **sizes):
    return of_broker(broker, {f'ottla_tier_{name}_bytes{{topic="events"}}': size for name, size in sizes.items()})


@pytest.mark.parametrize("second,expected", [({"remote": 20}, 50), ({}, None)])
def test_the_size_in_the_bucket_is_unknown_if_a_leader_does_not_know_its_part(tmp_path, second, expected):
    inputs = WHOLE | tier_leader(1, local=1, remote=30) | tier_leader(2, local=2, **second)
    check(tmp_path, inputs, ["tiers/In the bucket"], expected)
    check(tmp_path, inputs, ["tiers/On disk"], 3)


@pytest.mark.parametrize("inputs,expected", [(WHOLE, 0), (LEADER_MISSING, None)])
def test_the_tiers_look_healthy_only_if_every_broker_reports(tmp_path, inputs, expected):
    healthy = tier_leader(1, local=1, pending=0) | of_broker(1, {"ottla_tier_damaged_partitions{}": 0})
    check(tmp_path, inputs | healthy, ["tiers/To upload", "tiers/Damaged"], expected)
