"""The public surface of this build has every entry in `lists/`, and `lists/` has every entry of this build."""

from pathlib import Path

import pytest
from extractors import Surface, client, commands, endpoints, log_targets, operator, schemas, settings, tour

ROOT = Path(__file__).parents[3]
LISTS = Path(__file__).parent / "lists"
ADD_COMMAND = "tests/run compatibility -- --add-surface"

OFFLINE = {
    "chart-values": schemas.chart_values,
    "client": client.extract,
    "commands": commands.extract,
    "log-targets": log_targets.extract,
    "resources": schemas.resources,
}
OF_BROKERS = ["api-versions", "broker-metrics", "broker-routes", "exit-codes", "json-fields", "settings"]
OF_OPERATOR = ["operator-exit-codes", "operator-metrics", "operator-routes"]


@pytest.fixture(scope="module")
def of_brokers(tmp_path_factory):
    with tour.running_cluster(tmp_path_factory.mktemp("brokers")) as cluster:
        broker, visited = cluster.brokers[1], tour.Tour(cluster)
        for step in tour.STEPS:
            step(visited)
        return {
            "api-versions": endpoints.api_versions(broker),
            "broker-metrics": Surface(visited.metrics.entries),
            "broker-routes": Surface(set(endpoints.routes(broker.ports[1]))),
            "exit-codes": Surface(visited.exit_codes),
            "json-fields": visited.fields,
            "settings": settings.extract(ROOT, broker),
        }


@pytest.fixture(scope="module")
def of_operator(tmp_path_factory):
    with operator.running(tmp_path_factory.mktemp("operator")) as running:
        return {
            "operator-exit-codes": Surface(operator.exit_codes(running)),
            "operator-metrics": operator.metrics(ROOT, running),
            "operator-routes": Surface(set(endpoints.routes(running.port))),
        }


def stored(name):
    return set((LISTS / f"{name}.txt").read_text().splitlines())


def listing(entries):
    return "".join(f"{entry}\n" for entry in sorted(entries))


@pytest.mark.parametrize("name", [*OFFLINE, *OF_BROKERS, *OF_OPERATOR])
def test_the_surface_only_grows(name, request):
    if name in OFFLINE:
        current = OFFLINE[name](ROOT)
    else:
        current = request.getfixturevalue("of_brokers" if name in OF_BROKERS else "of_operator")[name]
    if request.config.getoption("add_surface", default=False):
        (LISTS / f"{name}.txt").write_text(listing(stored(name) | current.entries))
    problems = []
    if missing := stored(name) - current.entries - current.implied:
        problems.append(f"Programs rely on these entries of {name}. Restore them, or add an alias:\n{listing(missing)}")
    if new := current.entries - stored(name):
        problems.append(f"These entries of {name} are not guarded yet. Run `{ADD_COMMAND}`:\n{listing(new)}")
    if problems:
        pytest.fail("\n".join(problems), pytrace=False)


def test_the_tour_runs_every_command_that_prints_json(of_brokers):
    suffix = " --output: value json"
    printing = {entry.removesuffix(suffix) for entry in stored("commands") if entry.endswith(suffix)}
    visited = {entry.partition(" $")[0] for entry in of_brokers["json-fields"].entries}
    assert printing and not printing - visited, "add a step to extractors/tour.py"


def test_every_list_is_checked_and_sorted():
    assert {file.stem for file in LISTS.iterdir()} == {*OFFLINE, *OF_BROKERS, *OF_OPERATOR}
    for file in LISTS.iterdir():
        assert file.read_text() == listing(stored(file.stem)), f"run `{ADD_COMMAND}`"
