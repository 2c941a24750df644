"""A former log target selects the messages of its successors, wherever a filter is accepted."""

import json
from pathlib import Path

import pytest
from extractors import endpoints, log_targets, operator

from harness.brokers import Ottla
from harness.waiting import eventually
from harness.wire import alter_config

BROKER_LOGGER = 8
# A console whose port is taken would log under a target of its own.
JSON_LOG = {"ottla.log.format": "json", "ottla.console.listener": ""}


def logged_targets(path):
    lines = path.read_text().splitlines(keepends=True)
    return {json.loads(line)["target"] for line in lines if line.startswith("{") and line.endswith("\n")}


def test_every_successor_is_a_module_and_not_a_former_target():
    root = Path(__file__).parents[3]
    aliases = log_targets.aliases(root)
    successors = {successor for targets in aliases.values() for successor in targets}
    assert successors and not successors - (log_targets.modules(root).keys() - aliases.keys())


def test_the_setting_accepts_former_targets():
    with Ottla({**JSON_LOG, "ottla.log.level": "off,ottla_server::start=info"}) as broker:
        broker.stop()
        assert logged_targets(broker.log_path) == {"ottla_server::broker"}


def set_over_http(broker, target):
    status, _, levels = endpoints.request(broker.ports[1], "PUT", "/loglevel", f"off,{target}=debug")
    assert (status, levels) == (200, f"off,{target}=debug\n")


def set_as_kafkas_tools_do(broker, target):
    with broker.wire() as wire:
        assert alter_config(wire, BROKER_LOGGER, "1", {target: "DEBUG"})["ErrorCode"] == 0


@pytest.mark.parametrize("set_level", [set_over_http, set_as_kafkas_tools_do])
def test_a_running_broker_accepts_former_targets(set_level):
    with Ottla({**JSON_LOG, "ottla.log.level": "off"}) as broker:
        set_level(broker, "ottla_server::net::connection")
        broker.wire().close()
        # The change of the level is itself audited.
        selected = eventually(lambda: logged_targets(broker.log_path) - {"ottla::audit"}, 30)
        assert selected == {"ottla_server::network::disconnect"}


def test_the_operator_accepts_former_targets(tmp_path):
    flags = ["--log-format=json", "--log-level=off,ottla_operator::cluster::apply=info"]
    with operator.running(tmp_path, *flags) as running:
        assert eventually(lambda: logged_targets(running.log), 30) == {"ottla_operator::events"}
