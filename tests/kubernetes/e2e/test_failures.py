"""An outage of the API server."""

import time

import pytest

from harness.waiting import eventually

pytestmark = [pytest.mark.nodes, pytest.mark.operator]


@pytest.mark.long
@pytest.mark.exits("the operator cannot renew its Lease")
def test_an_api_server_that_hangs_for_a_minute_does_not_affect_clients(cluster, load, nodes):
    started = load.figures()["acknowledged"]
    nodes.freeze_api_server()
    time.sleep(60)
    nodes.thaw_api_server()
    eventually(lambda: load.figures()["acknowledged"] > started + 60 * 150, 60)
    before = cluster.get()["metadata"]["generation"]
    cluster.change(config={"log.retention.ms": "90000000"})
    eventually(lambda: cluster.status()["observedGeneration"] > before, 90, what="the operator reconciles again")
    cluster.wait_settled(3)
