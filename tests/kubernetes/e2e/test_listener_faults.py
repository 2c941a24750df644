"""Listeners that clients cannot use, and CAs that a platform team provides."""

import subprocess

import pytest

from harness.security import Authority, answers, listener, put_secret, secret, send, trusted
from harness.waiting import eventually

pytestmark = pytest.mark.operator


def wait_unready(cluster, reason, *words):
    def reported():
        found = cluster.condition("Ready")
        assert found[:2] == ("False", reason) and all(word in found[2] for word in words), found
        return True

    eventually(reported, 90)


def test_a_cluster_is_ready_only_with_its_own_addresses_certificate_and_ingresses(other_cluster, tmp_path):
    cluster, namespace, name = other_cluster, other_cluster.namespace, other_cluster.name
    edge = {"name": "edge", "port": 9094, "certificateSecretName": name, "bootstrap": {"host": "kafka.example.com"}}
    authority = Authority(tmp_path / "public")

    def present(host):
        certificate, key = authority.issue("edge", [host])
        put_secret(namespace, name, {"tls.crt": certificate.read_text(), "tls.key": key.read_text()})

    cluster.create(**cluster.spec, replicas=2, listeners=[{**edge, "advertisedHost": "kafka.example.com"}])
    wait_unready(cluster, "InvalidSpec", "kafka.example.com:9094", "{id}")
    present("www.example.com")
    routed = {**edge, "type": "Ingress", "advertisedHost": "kafka-{id}.example.com", "authentication": {"type": "none"}}
    cluster.change(replicas=1, listeners=[routed, {"name": "tls", "port": 9093}])
    wait_unready(cluster, "InvalidCertificate", "kafka.example.com", "www.example.com")
    assert not cluster.pods()
    present("*.example.com")
    for ingress in (f"{name}-edge-bootstrap", f"{name}-edge-0"):
        wait_unready(cluster, "AddressPending", f"Ingress {ingress}")
        status = {"status": {"loadBalancer": {"ingress": [{"hostname": "proxy.example.com"}]}}}
        namespace.patch("ingress", ingress, status, "--subresource=status")
    cluster.wait_settled(1)
    bundles = namespace.get("configmap", f"{name}-ca")["data"]
    assert (bundles["edge.ca.crt"], bundles["tls.ca.crt"]) == ("", trusted(cluster))


def intermediate(root, name, prefix="/C=DE/O=Example"):
    """The Secret of a CA below `root`, with an RSA key in PKCS #1, which is the default of cert-manager."""
    key = root.folder / f"{name}.key"
    subprocess.run(["openssl", "genrsa", "-traditional", "-out", key, "2048"], check=True)
    request = ["openssl", "req", "-x509", "-key", key, "-subj", f"{prefix}/CN={name}", "-days", "2"]
    certificate = subprocess.check_output([*request, "-CA", root.certificate, "-CAkey", root.key], text=True)
    return {"tls.crt": certificate, "tls.key": key.read_text(), "ca.crt": root.certificate.read_text()}


@pytest.mark.long
def test_provided_cas_below_one_root_stay_apart_and_outlive_the_cluster(other_cluster, tmp_path):
    cluster, namespace, name = other_cluster, other_cluster.namespace, other_cluster.name
    root = Authority(tmp_path / "root")
    brokers, clients = intermediate(root, "brokers"), intermediate(root, "clients")
    put_secret(namespace, f"{name}-clients", clients)
    mutual = {"name": "mutual", "port": 9094, "type": "NodePort", "authentication": {"type": "tls"}}
    spec = {**cluster.spec, "replicas": 1, "listeners": [mutual]}
    cluster.create(**spec, tls={"clusterCa": {"secretName": name}, "clientsCa": {"secretName": f"{name}-clients"}})
    for values, cause in (
        ({**brokers, "ca.crt": ""}, "root of its chain is missing"),
        ({"tls.crt": root.certificate.read_text(), "tls.key": root.key.read_text()}, "could act as brokers"),
        (intermediate(root, "repeated", "/DC=com/DC=example"), "repeats an attribute"),
    ):
        put_secret(namespace, name, values)
        cluster.wait_stalled("InvalidCertificate", cause)
    put_secret(namespace, name, brokers)
    cluster.wait_settled(1)
    cluster.ottla("topic", "create", "orders", "--partitions", "3")
    certificate, key = Authority(tmp_path / "clients", clients).issue("broker")
    certificate.write_text(certificate.read_text() + clients["tls.crt"])
    address = cluster.pods()[f"{name}-0"]["status"]["podIP"]
    assert not answers((address, 9092), (certificate, key)) and not answers((address, 9094), root.issue("other"))

    def sends(bundle):
        identity = {"ssl.certificate.location": str(certificate), "ssl.key.location": str(key)}
        status = listener(cluster, "mutual")
        # kube-proxy opens the port of a new Service a moment after its pod is ready.
        for node_port in status["bootstrap"].split(",") + status["brokers"]:
            eventually(lambda node_port=node_port: answers(tuple(node_port.rsplit(":", 1)), (certificate, key)))
        server = {"bootstrap.servers": status["bootstrap"], "ssl.ca.pem": bundle}
        return send({"security.protocol": "SSL", **identity, **server}, "orders")

    bundle = trusted(cluster)
    assert sends(bundle) and sends(root.certificate.read_text())
    namespace.delete("cluster", name)
    eventually(lambda: not cluster.pods() and not namespace.find("secret", f"{name}-broker-tls"), 90)
    assert secret(namespace, name) == brokers
    cluster.create(**spec).wait_settled(1)
    assert sends(bundle) and cluster.read("orders") == ["x"] * 9
