"""The values of cluster.console."""

import json

import pytest
from test_templates import refused, render

HOST = "ottla.example.com"
INGRESS = {"enabled": True, "host": HOST}


def rendered(console, **spec):
    """The spec of the Cluster, and the Ingress if there is one."""
    objects = render(cluster={"enabled": True, "console": console, "spec": spec}, crds={"install": False})
    cluster = json.loads(objects["ConfigMap", "ottla-resources"]["data"]["cluster.json"])
    return cluster["spec"], objects.get(("Ingress", "ottla-console"))


@pytest.mark.parametrize(
    ("console", "spec"),
    [
        ({}, {}),
        (None, {}),
        ({"ingress": INGRESS}, {}),
        ({"enabled": True}, {"console": {}}),
        ({"enabled": True, "readOnly": True}, {"console": {"readOnly": True}}),
        ({"readOnly": True}, {"config": {"ottla.console.read.only": "true"}}),
    ],
)
def test_the_cluster_gets_only_the_fields_that_the_values_ask_for(console, spec):
    assert rendered(console) == (spec, None)


def test_the_ingress_reaches_the_service_with_https_under_a_host_that_the_brokers_accept():
    options = {"className": "nginx", "tlsSecretName": "own", "annotations": {"haproxy.org/server-ssl": "false"}}
    spec, ingress = rendered({"enabled": True, "ingress": INGRESS | options})
    assert spec == {"console": {"hosts": [HOST]}}
    annotations = ingress["metadata"]["annotations"]
    assert annotations["nginx.ingress.kubernetes.io/backend-protocol"] == "HTTPS"
    assert annotations["haproxy.org/server-ssl"] == "false"
    assert ingress["spec"]["ingressClassName"] == "nginx"
    assert ingress["spec"]["tls"] == [{"hosts": [HOST], "secretName": "own"}]
    [rule] = ingress["spec"]["rules"]
    assert rule["host"] == HOST
    [path] = rule["http"]["paths"]
    assert path["backend"]["service"] == {"name": "ottla-console", "port": {"name": "https-console"}}


def test_values_that_cannot_work_are_refused():
    def error(ingress, **cluster):
        return refused(cluster={"enabled": True, "console": {"enabled": True, "ingress": ingress}, **cluster})

    assert "set cluster.enabled=true" in error({}, enabled=False)
    assert "needs cluster.console.ingress.host" in error({"enabled": True})
    assert "should match" in error({"enabled": True, "host": f"https://{HOST}"})
    assert "derives this from spec.console" in error({}, spec={"config": {"ottla.console.open": "true"}})
