"""Brokers that cannot vote outlive the disks of their controllers."""

import json
import shutil

import pytest

from harness import brokers, disks
from harness.setups import BROKER, CONTROLLER, kraft, running, start_all
from harness.tools import complete
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("has a recover command"), pytest.mark.own_security("has Kafka's listeners")]


def recover(node, *options):
    return complete([node.binary(), "recover", node.config_path, "--execute", *options])


def wipe(node):
    node.kill()
    shutil.rmtree(node.data_dirs[0], ignore_errors=True)


@pytest.mark.parametrize("do_brokers_run", [True, False])
def test_a_lost_controller_is_recovered_from_the_brokers(tmp_path, do_brokers_run):
    controller, *others = nodes = kraft([CONTROLLER, BROKER, BROKER])
    for node in nodes:
        node.environment["CLUSTER_ID"] = brokers.CLUSTER_ID
    with running(nodes) as cluster:
        cluster.create("t", 1, 2, {"retention.ms": "123456789"})
        others[0].round_trip()
        wipe(controller)
        if do_brokers_run:
            controller.launch()
            eventually(lambda: "founds no cluster because broker" in controller.output(), 30)
            assert "no active controller" in others[0].failure("status")
        for node in others:
            node.kill()
        if not do_brokers_run:
            start_all([controller])
            for node in others:
                with pytest.raises(brokers.StartFailed, match="All controllers are lost"):
                    start_all([node])

        wipe(controller)
        assert "cannot become a voter" in recover(others[0]).stderr
        assert [recover(node, "--export-metadata", tmp_path / "saved").returncode for node in others] == [0, 0]
        assert recover(controller, "--from-backup", tmp_path / "saved").returncode == 0
        start_all(nodes)
        eventually(lambda: cluster.is_whole("t"), 60)
        assert others[1].cli("consume", "t", "--from-beginning", "-n", "1") == "hello\n"
        assert "123456789" in others[1].cli("config", "get", "topic/t")


def test_an_export_that_cannot_be_saved_leaves_the_broker_marked_as_forked(tmp_path):
    controller, broker = nodes = kraft([CONTROLLER, BROKER])
    for node in nodes:
        node.environment["CLUSTER_ID"] = brokers.CLUSTER_ID

    def is_forked():
        return json.loads(complete([broker.binary(), "recover", broker.config_path, "-o", "json"]).stdout)["forked"]

    with running(nodes):
        broker.round_trip()
        broker.kill()
        wipe(controller)
        start_all([controller])
        with pytest.raises(brokers.StartFailed, match="All controllers are lost"):
            start_all([broker])
        assert is_forked()

        failed = recover(broker, "--export-metadata", tmp_path / "missing" / "saved")
        assert failed.returncode == 1 and "cannot write" in failed.stderr and "No such file" in failed.stderr
        assert is_forked()
        assert recover(broker, "--export-metadata", tmp_path / "saved").returncode == 0
        assert (tmp_path / "saved").stat().st_size > 0 and not is_forked()


def test_the_status_names_a_controller_with_a_full_disk():
    controller, broker = nodes = kraft([CONTROLLER, BROKER])
    with disks.small_disk(64) as disk:
        controller.settings["log.dirs"] = disk / "data"
        with running(nodes):
            disks.fill(disk)
            broker.cli("topic", "create", "t", "-p", "200")
            status = [broker.binary(), "status", "-b", broker.bootstrap]
            eventually(lambda: "the disk of controller 1 is full" in complete(status).stdout, 30)
