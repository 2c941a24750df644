"""The API server validates objects for other projects against their published CRDs, including the CEL rules.

Server-side apply, which the operator uses too, refuses unknown fields."""

import pytest
import yaml

from harness import published
from harness.kubectl import Refused
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.exclusive]


def test_the_prometheus_operator_accepts_the_monitors_and_rules(release):
    monitoring = {name: {"enabled": True, "labels": {"a": "b"}} for name in ("podMonitor", "serviceMonitor", "rules")}
    names = [f"{plural}.monitoring.coreos.com" for plural in ("podmonitors", "servicemonitors", "prometheusrules")]
    with published.definitions(*names):
        for operator in ({"clusterWide": True}, {"watchNamespaces": ["a", "b"]}):
            rendered = yaml.safe_load_all(release.template(monitoring=monitoring, operator=operator))
            objects = [item for item in rendered if item and item["apiVersion"].startswith("monitoring.")]
            assert len(objects) == 3
            release.namespace.apply(objects, "--server-side", "--dry-run=server")
        objects[0]["spec"]["typo"] = 1
        with pytest.raises(Refused, match="typo"):
            release.namespace.apply(objects[0], "--server-side", "--dry-run=server")


def test_cert_manager_accepts_the_certificate(other_cluster):
    listener = {"name": "tls", "port": 9093, "alternativeNames": ["kafka.example.com", "192.0.2.1"]}
    issuer = {"name": "corporate", "kind": "ClusterIssuer", "group": "cert-manager.io"}
    with published.definitions("certificates.cert-manager.io"):
        other_cluster.create(**other_cluster.spec, replicas=1, listeners=[listener], tls={"issuerRef": issuer})
        (certificate,) = eventually(lambda: other_cluster.namespace.get("certificates.cert-manager.io"))
        assert (certificate["spec"]["issuerRef"], certificate["spec"]["ipAddresses"]) == (issuer, ["192.0.2.1"])


def test_the_gateway_api_accepts_the_routes(other_cluster):
    listener = {
        "name": "edge", "port": 9094, "type": "TLSRoute", "advertisedHost": "kafka-{id}.example.com",
        "bootstrap": {"host": "kafka.example.com"}, "authentication": {"type": "scram"},
        "parentRefs": [{"name": "edge", "namespace": "gateways", "sectionName": "kafka"}],
    }
    with published.definitions("tlsroutes.gateway.networking.k8s.io"):
        other_cluster.create(**other_cluster.spec, replicas=1, listeners=[listener])
        eventually(lambda: len(other_cluster.namespace.get("tlsroutes.gateway.networking.k8s.io")) == 2)


def test_openshift_accepts_the_routes_and_assigns_their_hosts(other_cluster):
    """The test does the work of OpenShift's API server and router."""
    cluster, kind = other_cluster, "routes.route.openshift.io"
    listener = {"name": "edge", "port": 9094, "type": "Route", "bootstrap": {"host": "kafka.example.com"},
                "authentication": {"type": "none"}}

    def report(route, host, **verdict):
        status = {"ingress": [{"host": host, "conditions": [{"type": "Admitted", **verdict}]}]}
        cluster.namespace.patch(kind, f"{cluster.name}-edge-{route}", {"status": status}, "--subresource=status")

    cluster.create(**cluster.spec, replicas=1, listeners=[listener])
    cluster.wait_stalled("MissingApi", "route.openshift.io")
    with published.definitions(kind):
        eventually(lambda: len(cluster.namespace.get(kind)) == 2)
        route = cluster.namespace.get(kind, f"{cluster.name}-edge-0")["spec"]
        (port,) = cluster.namespace.get("services", route["to"]["name"])["spec"]["ports"]
        assert (route["tls"]["termination"], route["port"]["targetPort"]) == ("passthrough", port["name"])
        assert "host" not in route and not cluster.pods()
        cluster.namespace.patch(kind, f"{cluster.name}-edge-0", {"spec": {"host": "zero.apps.example.com"}})
        report(0, "zero.apps.example.com", status="True")
        report("bootstrap", "kafka.example.com", status="False", reason="HostAlreadyClaimed")
        cluster.wait_stalled("RouteRefused", "HostAlreadyClaimed")
        report("bootstrap", "kafka.example.com", status="True")
        cluster.wait_settled(1)
        (status,) = cluster.status()["listeners"]
        assert (status["bootstrap"], status["brokers"]) == ("kafka.example.com:443", ["zero.apps.example.com:443"])
