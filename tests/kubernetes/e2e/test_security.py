"""Secure clusters: listeners, access from outside, certificates, and the upgrade of an open cluster."""

import json
import time

import pytest
from confluent_kafka import KafkaException, Producer

from conftest import SPEC
from harness.cluster import Cluster, Topic
from harness.kubectl import Namespace, Refused, kubectl
from harness.release import Release
from harness.security import (PASSWORD, SCRAM, Authority, Reconnecting, add_user, answers, identity_provider, listener,
                              presented, put_secret, scram_client, scram_secret, secret, send, trusted)
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.timeout(900)]

INSIDE = {"name": "tls", "port": 9093, "authentication": SCRAM}
OUTSIDE = {"name": "outside", "port": 9094, "type": "NodePort", "authentication": SCRAM}
MUTUAL = {"name": "mutual", "port": 9095, "type": "NodePort", "authentication": {"type": "tls"}}
PLAINTEXT = {"name": "plaintext", "port": 9092, "tls": False}


@pytest.fixture(scope="module")
def secure(release, image):
    """A release with cluster.secure=true, two more listeners, the topic `orders` and the super user `root`."""
    namespace = Namespace("ottla-e2e-secure")
    namespace.wipe()
    namespace.create()
    spec = {**SPEC, "listeners": [INSIDE, OUTSIDE, MUTUAL], "authorization": {"superUsers": ["User:root"]}}
    own = Release(namespace, image)
    own.install(crds={"install": False}, cluster={"enabled": True, "name": "demo", "secure": True, "spec": spec},
                topics={"orders": {"partitions": 3, "replicationFactor": 3}})
    cluster = Cluster(namespace, "demo")
    cluster.release = own
    cluster.wait_settled(3)
    Topic(cluster, "orders").wait_ready()
    add_user(cluster, "root")
    eventually(lambda: succeeds(scram_client(cluster, "outside", "root")))
    yield cluster
    kubectl("delete", "namespace", namespace.name, "--wait=false")


def succeeds(settings, topic="orders"):
    try:
        return send(settings, topic)
    except KafkaException as error:
        raise AssertionError(error) from error


def restarts(cluster):
    return {pod["metadata"]["uid"]: pod["status"]["containerStatuses"][0]["restartCount"] for pod in cluster.pods().values()}


def inside_load(make_load, cluster, user="root"):
    return make_load(cluster, secret=scram_secret(cluster, user), bootstrap=listener(cluster, "tls")["bootstrap"])


def test_a_client_outside_needs_the_password_and_an_acl(secure):
    assert len(set(listener(secure, "outside")["brokers"])) == 3
    assert secure.status()["tls"]["interBrokerMode"] == "require"
    assert "verdict ok" in secure.release.test(), "the chart's administrator can write and read"
    with pytest.raises(KafkaException, match="AUTHENTICATION"):
        send(scram_client(secure, "outside", "root", "wrong"), "orders")
    add_user(secure, "alice")
    alice = scram_client(secure, "outside", "alice")
    eventually(lambda: "TOPIC_AUTHORIZATION_FAILED" in str(pytest.raises(KafkaException, send, alice, "orders").value))
    secure.ottla("acl", "add", "--principal", "User:alice", "--topic", "orders", "--operation", "write")
    eventually(lambda: succeeds(alice))


def test_only_a_committed_transaction_is_read(secure, name):
    """Each broker leads a partition, so verifications and markers cross the TLS connections between brokers."""
    secure.ottla("topic", "create", name, "--partitions", "3", "--replication-factor", "3")
    producer = Producer({**scram_client(secure, "outside", "root"), "transactional.id": name})
    producer.init_transactions(60)
    for value, end in (("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)):
        producer.begin_transaction()
        for partition in range(3):
            producer.produce(name, value, partition=partition)
        assert producer.flush(60) == 0
        end(60)
    committed = lambda: secure.ottla("consume", name, "--from-beginning", "--until-end", "--committed").split()
    eventually(lambda: committed() == ["committed"] * 3, what="exactly the committed records are read")
    assert secure.read(name) == ["aborted"] * 3 + ["committed"] * 3
    secure.ottla("topic", "delete", name, "--yes")


def test_no_client_certificate_can_act_as_a_broker(secure, tmp_path):
    forged = Authority(tmp_path / "clients", secret(secure.namespace, "demo-clients-ca")).issue("broker")
    genuine = Authority(tmp_path / "cluster", secret(secure.namespace, "demo-cluster-ca")).issue("broker")
    address = secure.pods()["demo-0"]["status"]["podIP"]
    assert answers((address, 9092), genuine) and not answers((address, 9092), forged) and not answers((address, 9092))
    assert answers((address, 9095), forged) and not answers((address, 9095), genuine)
    settings = {"bootstrap.servers": listener(secure, "mutual")["bootstrap"], "security.protocol": "SSL",
                "ssl.ca.pem": trusted(secure), "ssl.certificate.location": str(forged[0]), "ssl.key.location": str(forged[1])}
    with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
        send(settings, "orders")


@pytest.mark.long
def test_both_cas_are_replaced_without_a_restart_or_a_failed_request(secure, make_load):
    before, old = restarts(secure), trusted(secure)
    replaced = {"generation": 1, "overlapSeconds": 5}
    with inside_load(make_load, secure), Reconnecting(lambda: scram_client(secure, "outside", "root"), "orders"):
        secure.change(tls={"clusterCa": replaced, "clientsCa": replaced})
        states = lambda: {(ca["generation"], ca["phase"]) for key, ca in secure.status()["tls"].items() if key.endswith("Ca")}
        eventually(lambda: states() == {(1, "Stable")}, 240, pause=1)
        secure.wait_settled(3)
    assert old not in trusted(secure) and trusted(secure).count("BEGIN") == 1
    current = secret(secure.namespace, "demo-broker-tls")["tls.crt"]
    assert {presented(address) for address in listener(secure, "outside")["brokers"]} == {current}
    assert restarts(secure) == before


def test_secrets_appear_nowhere_else(secure):
    namespace = secure.namespace
    keys = [secret(namespace, f"demo-{name}")["tls.key"].splitlines()[1] for name in ("cluster-ca", "clients-ca", "broker-tls")]
    texts = [namespace.run("get", "clusters.ottla.dev,configmaps,events,pods,statefulsets", "-o", "json")]
    for pod in [*secure.pods().values(), *secure.release.operator_pods()]:
        name, port = pod["metadata"]["name"], 9644 if pod["metadata"]["name"].startswith("demo") else 8080
        texts += [namespace.run("logs", name), kubectl("get", "--raw", f"/api/v1/namespaces/{namespace.name}/pods/{name}:{port}/proxy/metrics")]
    assert not [word for word in [*keys, PASSWORD, "PRIVATE KEY"] for text in texts if word in text]


def test_invalid_listeners_are_refused_and_change_nothing(secure):
    before = restarts(secure)
    with pytest.raises(Refused, match="would open the cluster"):
        secure.change(listeners=None)
    secure.change(listeners=[{**INSIDE, "port": 9092}])
    try:
        secure.wait_stalled("InvalidSpec", "spec.listeners[tls]", "use another port")
        assert succeeds(scram_client(secure, "outside", "root"))
    finally:
        secure.change(listeners=[INSIDE, OUTSIDE, MUTUAL])
    secure.wait_settled(3)
    assert restarts(secure) == before


@pytest.mark.long
def test_certificates_are_renewed_before_they_expire(secure, make_load):
    before, seen = restarts(secure), set()
    address = listener(secure, "outside")["brokers"][0]
    with inside_load(make_load, secure), Reconnecting(lambda: scram_client(secure, "outside", "root"), "orders"):
        secure.change(tls={"certificateValiditySeconds": 90})
        try:
            eventually(lambda: seen.add(presented(address)) or len(seen) == 4, 300, pause=1)
        finally:
            secure.change(tls={"certificateValiditySeconds": None})
    secure.wait_settled(3)
    assert restarts(secure) == before


@pytest.mark.long
def test_a_new_broker_is_reachable_from_outside_and_its_service_is_removed_with_it(secure):
    before = restarts(secure)
    secure.change(replicas=4)
    secure.wait_settled(4, 300)
    secure.ottla("topic", "create", "wide", "--partitions", "4", "--replication-factor", "3")
    assert {partition["leader"] for partition in secure.describe("wide")["partitions"]} == {0, 1, 2, 3}
    assert send(scram_client(secure, "outside", "root"), "wide", partitions=4)
    secure.change(replicas=3)
    secure.wait_settled(3, 300)
    eventually(lambda: not secure.namespace.find("service", "demo-outside-3"))
    assert restarts(secure) == before


@pytest.mark.long
def test_an_open_cluster_becomes_secure_under_load(other_cluster, make_load):
    cluster = other_cluster.create(**other_cluster.spec)
    cluster.wait_settled(3)
    with make_load(cluster) as anonymous:
        cluster.change(listeners=[PLAINTEXT, INSIDE], authorization={"superUsers": ["User:ANONYMOUS", "User:root"]})
        cluster.wait_settled(3, 480)
        assert cluster.status()["tls"]["interBrokerMode"] == "prefer"
        anonymous.more()
    add_user(cluster, "root")
    with inside_load(make_load, cluster) as authenticated:
        cluster.change(listeners=[INSIDE], authorization={"superUsers": ["User:root"]})
        cluster.wait_settled(3, 240)
        authenticated.more()
    assert cluster.status()["tls"]["interBrokerMode"] == "require"
    assert not any(answers((pod["status"]["podIP"], 9092)) for pod in cluster.pods().values())
    cluster.namespace.delete("cluster", cluster.name)
    eventually(lambda: not cluster.pods(), 90, what="the brokers stop together, although their Secrets are deleted")


@pytest.mark.long
@pytest.mark.nodes
def test_clients_log_in_with_plain_a_token_or_a_certificate_of_another_ca(other_cluster, release, tmp_path):
    """The identity provider listens on the address of the nodes, which must therefore be this machine."""
    cluster, authority = other_cluster, Authority(tmp_path / "corporate")
    put_secret(cluster.namespace, f"{cluster.name}-corporate", {"ca.crt": authority.certificate.read_text()})
    trust = {"caSecretName": f"{cluster.name}-corporate"}
    with identity_provider(authority, release.operator_pods()[0]["status"]["hostIP"]) as (url, sign):
        oauth = {"jwksUrl": url, "issuer": "idp", "audience": "kafka", "userNameClaim": "name", **trust}
        methods = [{"type": "plain"}, {"type": "oauth", "oauth": oauth}, {"type": "tls", **trust}]
        listeners = [{**OUTSIDE, "name": method["type"], "port": port, "authentication": method} for port, method in enumerate(methods, 9093)]
        cluster.create(**cluster.spec, replicas=1, listeners=listeners, authorization={"superUsers": ["User:root", "User:CN=root"]})
        cluster.wait_settled(1)
        add_user(cluster, "root")
        cluster.ottla("topic", "create", "orders", "--partitions", "3")
        eventually(lambda: succeeds({**scram_client(cluster, "plain", "root"), "sasl.mechanism": "PLAIN"}))
        base = lambda name: {"bootstrap.servers": listener(cluster, name)["bootstrap"], "ssl.ca.pem": trusted(cluster)}
        bearer = lambda audience: {**base("oauth"), "security.protocol": "SASL_SSL", "sasl.mechanism": "OAUTHBEARER",
                                   "oauth_cb": lambda _: (sign(iss="idp", aud=audience, name="root"), time.time() + 3600)}
        eventually(lambda: succeeds(bearer("kafka")))
        with pytest.raises(KafkaException, match="AUTHENTICATION"):
            send(bearer("other"), "orders")
        certificate, key = map(str, authority.issue("root"))
        assert send({**base("tls"), "security.protocol": "SSL", "ssl.certificate.location": certificate, "ssl.key.location": key}, "orders")


@pytest.mark.long
def test_a_service_account_logs_in_with_its_token(other_cluster):
    cluster, namespace = other_cluster, other_cluster.namespace
    issuer = json.loads(kubectl("get", "--raw", "/.well-known/openid-configuration"))["issuer"]
    oauth = {"jwksUrl": "https://kubernetes.default.svc/openid/v1/jwks", "issuer": issuer, "audience": "kafka"}
    listeners = lambda **more: [{**OUTSIDE, "authentication": {"type": "oauth", "oauth": oauth | more}}]
    cluster.create(**cluster.spec, replicas=1, listeners=listeners(), authorization={"superUsers": ["User:root"]})
    cluster.wait_stalled("InvalidSpec", "either caSecretName or useServiceAccount")
    cluster.change(listeners=listeners(useServiceAccount=True))
    cluster.wait_settled(1)
    cluster.ottla("topic", "create", "orders", "--partitions", "3")
    principal = f"User:system:serviceaccount:{namespace.name}:default"
    cluster.ottla("acl", "add", "--principal", principal, "--topic", "orders", "--operation", "write")

    def bearer(audience):
        token = namespace.run("create", "token", "default", "--audience", audience).strip()
        return {"bootstrap.servers": listener(cluster, "outside")["bootstrap"], "ssl.ca.pem": trusted(cluster),
                "security.protocol": "SASL_SSL", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, time.time() + 600)}

    eventually(lambda: succeeds(bearer("kafka")))
    with pytest.raises(KafkaException, match="AUTHENTICATION"):
        send(bearer("other"), "orders")


def definition(plural, kind, group):
    """A CRD that accepts any object."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{group}", "annotations": {"api-approved.kubernetes.io": "unapproved, for tests"}},
            "spec": {"group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind},
                     "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}}


@pytest.mark.long
@pytest.mark.exclusive
def test_brokers_wait_for_load_balancers_and_cert_manager(other_cluster, tmp_path):
    """The test takes the parts of cert-manager, the proxies and a load balancer, whose address is the Service's own."""
    cluster, namespace, name = other_cluster, other_cluster.namespace, other_cluster.name
    if kubectl("get", "crd", "certificates.cert-manager.io", "tlsroutes.gateway.networking.k8s.io", "--ignore-not-found"):
        pytest.skip("needs a Kubernetes without cert-manager and the Gateway API")
    routed = lambda kind: {"name": kind.lower(), "type": kind, "advertisedHost": f"{kind.lower()}-{{id}}.example.com",
                           "bootstrap": {"host": f"{kind.lower()}.example.com"}, "authentication": {"type": "none"}}
    listeners = [{**OUTSIDE, "type": "LoadBalancer"}, {**routed("Ingress"), "port": 9095},
                 {**routed("TLSRoute"), "port": 9096, "parentRefs": [{"name": "edge"}]}]
    cluster.create(**cluster.spec, replicas=1, listeners=listeners, tls={"issuerRef": {"name": "corporate"}})
    cluster.wait_stalled("MissingApi", "Certificate (cert-manager.io/v1)", "TLSRoute")
    authority = Authority(tmp_path / "issuer")

    def issue():
        wanted = namespace.get("certificates.cert-manager.io", f"{name}-listener-tls")["spec"]
        assert len(wanted["ipAddresses"]) == 2 and wanted["issuerRef"] == {"name": "corporate"}
        certificate, key = (path.read_text() for path in authority.issue("listener", wanted["dnsNames"], wanted["ipAddresses"]))
        put_secret(namespace, wanted["secretName"], {"tls.crt": certificate, "tls.key": key, "ca.crt": authority.certificate.read_text()})
        return certificate

    with namespace.having([definition("certificates", "Certificate", "cert-manager.io"),
                           definition("tlsroutes", "TLSRoute", "gateway.networking.k8s.io")]):
        assert cluster.status()["step"]["waitingFor"] == "AddressPending"
        for service in (f"{name}-outside-0", f"{name}-outside-bootstrap"):
            ingress = [{"ip": namespace.get("service", service)["spec"]["clusterIP"]}]
            namespace.patch("service", service, {"status": {"loadBalancer": {"ingress": ingress}}}, "--subresource=status")
        eventually(lambda: cluster.status()["step"]["waitingFor"] == "CertificatePending")
        assert not cluster.pods()
        eventually(issue)
        for verdict in ("False", "True"):
            for target in ("0", "bootstrap"):
                address = {"loadBalancer": {"ingress": [{"hostname": "proxy.example.com"}]}}
                namespace.patch("ingress", f"{name}-ingress-{target}", {"status": address}, "--subresource=status")
                report = {"parentRef": {"name": "edge"}, "conditions": [{"type": "Accepted", "status": verdict, "reason": "Tested"}]}
                namespace.patch("tlsroute", f"{name}-tlsroute-{target}", {"status": {"parents": [report]}})
            if verdict == "False":
                cluster.wait_stalled("RouteRefused", "Accepted=False, Tested", "allowedRoutes")
                eventually(lambda: cluster.condition("Ready")[:2] == ("False", "RouteRefused"))
        cluster.wait_settled(1)
        assert trusted(cluster) == authority.certificate.read_text()
        add_user(cluster, "root")
        cluster.ottla("topic", "create", "orders", "--partitions", "3")
        eventually(lambda: succeeds(scram_client(cluster, "outside", "root")))
        before, renewed = restarts(cluster), issue()
        eventually(lambda: presented(listener(cluster, "outside")["bootstrap"]) == renewed, 150, pause=1)
        assert restarts(cluster) == before
        routes = lambda: json.dumps(namespace.get("ingresses,tlsroutes"))
        assert "ingress-0.example.com" in routes() and "tlsroute-0.example.com" in routes()
        cluster.change(listeners=listeners[:1], tls={"issuerRef": None})
        cluster.wait_settled(1)
        eventually(lambda: routes() == "[]" and not namespace.get("certificates.cert-manager.io"), 120)
        eventually(lambda: succeeds(scram_client(cluster, "outside", "root")))
