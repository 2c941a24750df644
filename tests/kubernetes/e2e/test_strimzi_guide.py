"""Runs the commands of docs/migrate/strimzi.md against Apache Kafka. The test plays the part of Strimzi's operators."""

import base64
import json
import os
import re
import subprocess

import pytest

from conftest import SPEC
from harness import strimzi
from harness.cluster import Cluster
from harness.kafka import free_address, host_address, running_kafka
from harness.kubectl import Refused, condition, is_ready, kubectl
from harness.release import ROOT, Release
from harness.security import PASSWORD, Authority
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.exclusive, pytest.mark.timeout(900)]

LOGIN = "org.apache.kafka.common.security.scram.ScramLoginModule required"
USERS = {"old-reader": "scram-sha-512", "billing": "scram-sha-512", "audit": "tls"}
LISTENERS = [
    {"name": name, "port": port, "type": "internal", "tls": tls, "authentication": {"type": method}}
    for name, port, tls, method in [
        ("plain", 9092, False, "scram-sha-512"),
        ("tls", 9093, True, "scram-sha-512"),
        ("mutual", 9094, True, "tls"),
    ]
]


def login(user):
    return f'{LOGIN} username="{user}" password="{PASSWORD}";'


def declare(namespace):
    def pool(name, role, replicas):
        storage = {"type": "jbod", "volumes": [{"id": 0, "type": "persistent-claim", "size": "1Gi"}]}
        spec = {"replicas": replicas, "roles": [role], "storage": storage, "resources": SPEC["resources"]}
        return strimzi.resource("v1", "KafkaNodePool", name, spec)

    kafka = {"kafka": {"listeners": LISTENERS, "authorization": {"type": "simple"}}}
    topic = {"partitions": 1, "replicas": 3, "config": {"retention.ms": 7200000}}
    users = {name: strimzi.user_spec(method, "orders") for name, method in USERS.items()}
    namespace.apply(
        [
            strimzi.resource("v1", "Kafka", "old", kafka, labels={}),
            pool("broker", "broker", 3),
            pool("controller", "controller", 3),
            strimzi.resource("v1", "KafkaTopic", "orders", topic, finalizers=["strimzi.io/topic-operator"]),
            *(strimzi.resource("v1", "KafkaUser", name, spec) for name, spec in users.items()),
            strimzi.idle_deployment("strimzi-cluster-operator", {"name": "strimzi-cluster-operator"}),
            strimzi.idle_deployment(
                "old-entity-operator", {**strimzi.OF_KAFKA, "app.kubernetes.io/name": "entity-operator"}
            ),
        ]
    )


def create_secrets_and_service(namespace, authorities, address):
    kafka = namespace.get("kafka", "old")

    def create(version, kind, name, labels=strimzi.OF_KAFKA, **fields):
        namespace.run("create", "-f", "-", stdin=strimzi.owned(kafka, version, kind, name, labels, **fields))

    for name, authority in authorities.items():
        create("v1", "Secret", f"old-{name}", stringData={"ca.key": authority.key.read_text()})
        create("v1", "Secret", f"old-{name}-cert", stringData={"ca.crt": authority.certificate.read_text()})
    for name, method in USERS.items():
        values = {"password": PASSWORD, "sasl.jaas.config": login(name)}
        if method == "tls":
            files = [*authorities["clients-ca"].issue(name), authorities["clients-ca"].certificate]
            values = {
                key: file.read_text() for key, file in zip(["user.crt", "user.key", "ca.crt"], files, strict=True)
            }
        namespace.run("create", "-f", "-", stdin=strimzi.user_secret(namespace.get("kafkauser", name), values))
    host, port = address.split(":")
    create("v1", "Service", "old-kafka-bootstrap", spec={"ports": [{"port": 9093}]})
    # Kubernetes deletes an Endpoints object together with its Service.
    create(
        "v1",
        "Endpoints",
        "old-kafka-bootstrap",
        subsets=[{"addresses": [{"ip": host}], "ports": [{"port": int(port)}]}],
    )


def guide(namespace, image, tools, folder):
    """Returns a function that runs the commands of a step. The CLI runs in a pod of the Cluster `tools`."""
    (folder / "charts").symlink_to(ROOT / "charts")
    (folder / "values.yaml").write_text(json.dumps({"image": Release(namespace, image).image}))
    (folder / "kubeconfig").touch(0o600)
    (folder / "kubeconfig").write_text(kubectl("config", "view", "--flatten", "--minify"))
    prologue = f"""
        export KUBECONFIG=$PWD/kubeconfig
        kubectl config set-context --current --namespace={namespace.name}
        ottla() {{ kubectl -n {tools.namespace.name} exec -i {tools.name}-0 -c broker -- /ottla "$@"; }}
        helm() {{ command {os.environ.get("HELM", "helm")} "$@" --take-ownership; }}
    """
    steps = (ROOT / "docs/migrate/strimzi.md").read_text().split("\n## ")
    assert len(steps) == 6

    def run(number):
        commands = "".join(re.findall(r"```sh\n(.*?)```", steps[number], re.DOTALL))
        subprocess.run(
            ["timeout", "200", "bash", "-euo", "pipefail", "-c", prologue + commands], cwd=folder, check=True
        )

    return run


def client_settings(namespace):
    """The properties that applications derive from the Secrets, by port."""

    def value(secret, key):
        return base64.b64decode(namespace.get("secret", secret)["data"][key]).decode().replace("\n", "\\n")

    trust = ["ssl.truststore.type=PEM", f"ssl.truststore.certificates={value('old-cluster-ca-cert', 'ca.crt')}"]
    scram = ["sasl.mechanism=SCRAM-SHA-512", f"sasl.jaas.config={value('billing', 'sasl.jaas.config')}"]
    identity = [
        f"ssl.keystore.certificate.chain={value('audit', 'user.crt')}",
        f"ssl.keystore.key={value('audit', 'user.key')}",
    ]
    return {
        9092: ["security.protocol=SASL_PLAINTEXT", *scram],
        9093: ["security.protocol=SASL_SSL", *scram, *trust],
        9094: ["security.protocol=SSL", "ssl.keystore.type=PEM", *identity, *trust],
    }


def test_the_guide_replaces_strimzi_and_keeps_every_client_setting(cluster, other_namespace, image, tmp_path):
    namespace = other_namespace
    demo = Cluster(namespace, "demo")
    pod = cluster.pods()[f"{cluster.name}-0"]
    address = free_address(host_address(pod))
    bootstrap = f"old-kafka-bootstrap.{namespace.name}.svc"
    authorities = {
        it: Authority(tmp_path / it, strimzi.certificate_authority(tmp_path, it)) for it in ("cluster-ca", "clients-ca")
    }
    identity = authorities["cluster-ca"].issue("kafka", ["old-kafka-bootstrap", bootstrap], [host_address(pod)])
    step = guide(namespace, image, cluster, tmp_path)

    def application(settings, port, line):
        command = ["/ottla", *line.split(), "-b", f"{bootstrap}:{port}", "--command-config=/dev/stdin"]
        return cluster.namespace.run(
            "exec", "-i", pod["metadata"]["name"], "--", *command, stdin="\n".join(settings[port])
        )

    def versions():
        objects = [
            *namespace.get("kafkatopics,kafkausers"),
            *namespace.get("secrets,services", selector="strimzi.io/kind"),
        ]
        return [item["metadata"]["resourceVersion"] for item in objects]

    with strimzi.definitions("1.2.0"):
        declare(namespace)
        create_secrets_and_service(namespace, authorities, address)
        original = client_settings(namespace)
        with running_kafka(tmp_path, pod, scram=(address, identity)) as plain:
            for user in ("old-reader", "billing"):
                create = ["/ottla", "user", "create", user, "--password-file=-", "-b", plain]
                cluster.namespace.run("exec", "-i", pod["metadata"]["name"], "--", *create, stdin=PASSWORD)
            eventually(lambda: application(original, 9093, "topic create orders"))
            application(original, 9093, "produce orders a b")
            untouched = versions()
            step(1)
            step(2)
            assert demo.condition("StrimziServed")[:2] == ("False", "StillManaged")
            assert versions() == untouched and namespace.get("topics.ottla.dev,users.ottla.dev") == []
            step(3)
            eventually(lambda: condition(namespace.get("kafkatopic", "orders"), "Ready")[1] == "Mirrored")
            application(original, 9093, "produce orders c")
            application(original, 9093, "group reset-offsets billing -t orders --to-offset 1 --execute")
            step(4)
        step(5)
        demo.wait_settled(6)
        eventually(lambda: all(map(is_ready, namespace.get("kafkatopics,kafkausers"))))
        assert len(namespace.get("kafkatopics,kafkausers")) == 4
        for port in original:
            application(original, port, f"produce orders {port}")
        with pytest.raises(Refused, match="TOPIC_AUTHORIZATION_FAILED"):
            application(original, 9093, "produce other x")
    # The definitions are gone now.
    current = client_settings(namespace)
    assert current[9092] == original[9092]
    for port in current:
        assert application(current, port, "consume orders --from-beginning -e").split() == [
            *"abc",
            "9092",
            "9093",
            "9094",
        ]
    assert (
        application(current, 9093, "group reset-offsets billing --all-topics --to-current --export") == "orders,0,1\n"
    )
    assert [is_ready(item) for item in namespace.get("topics.ottla.dev,users.ottla.dev")] == [True] * 4
    namespace.run("delete", "topics.ottla.dev,users.ottla.dev", "--all")
    namespace.delete("cluster", "demo")
    Release(namespace, image).uninstall()
