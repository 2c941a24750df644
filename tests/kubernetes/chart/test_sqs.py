"""The field cluster.spec.sqs."""

import pytest
from test_console import rendered
from test_templates import refused


@pytest.mark.parametrize("sqs", [{}, {"tls": False, "networkPolicyPeers": []}])
def test_the_field_reaches_the_cluster(sqs):
    assert rendered({}, sqs=sqs) == ({"sqs": sqs}, None)


def test_the_listener_setting_is_refused_only_beside_the_field():
    config = {"ottla.sqs.listener": ":9000"}
    assert rendered({}, config=config) == ({"config": config}, None)
    assert "derives this from spec.sqs" in refused(cluster={"enabled": True, "spec": {"sqs": {}, "config": config}})
