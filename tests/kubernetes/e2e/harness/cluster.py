"""Test handles for Cluster and Topic resources."""

import json

from .kubectl import condition, is_ready, pod_is_ready
from .waiting import eventually

SELECTOR = "app.kubernetes.io/name=ottla,app.kubernetes.io/component=broker,ottla.dev/cluster="


class Cluster:
    """A Cluster resource and its brokers."""

    def __init__(self, namespace, name):
        self.namespace = namespace
        self.name = name

    def create(self, **spec):
        """Applies the resource without waiting for it."""
        self.namespace.apply({"apiVersion": "ottla.dev/v1", "kind": "Cluster",
                              "metadata": {"name": self.name, "namespace": self.namespace.name}, "spec": spec})
        return self

    def change(self, **spec):
        """Merge-patches the spec. A value of None removes its key."""
        self.namespace.patch("cluster", self.name, {"spec": spec})

    @property
    def bootstrap(self):
        return f"{self.name}-bootstrap.{self.namespace.name}.svc:9092"

    def get(self):
        return self.namespace.get("cluster", self.name)

    def status(self):
        return self.get().get("status", {})

    def condition(self, kind):
        return condition(self.get(), kind)

    def wait_observed(self):
        """Waits until the operator has reconciled the current spec."""
        eventually(lambda: self.status()["observedGeneration"] == self.get()["metadata"]["generation"])

    def wait_stalled(self, reason, *words):
        """Waits for the condition Stalled with this reason and all these words in its message."""
        def stalled():
            found = self.condition("Stalled")
            assert found[:2] == ("True", reason) and all(word in found[2] for word in words), found
            return True
        eventually(stalled, 60)

    def claims(self):
        """The brokers' claims, by uid."""
        return {claim["metadata"]["uid"]: claim for claim in self.namespace.get("pvc", selector=SELECTOR + self.name)}

    def read(self, topic):
        """The values of all records of a topic, sorted."""
        return sorted(self.ottla("consume", topic, "--from-beginning", "--until-end").split())

    def pods(self):
        """The brokers' pods, by name."""
        pods = self.namespace.get("pods", selector=SELECTOR + self.name)
        return {pod["metadata"]["name"]: pod for pod in pods}

    def uids(self):
        """Maps each pod name to its uid, which changes when the pod is recreated."""
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items()}

    def ready_pods(self):
        """Names of pods that are ready."""
        return sorted(name for name, pod in self.pods().items() if pod_is_ready(pod))

    def is_settled(self, brokers):
        """True if exactly `brokers` pods exist, all are ready, and no operation is in progress."""
        item = self.get()
        is_done = condition(item, "Progressing")[0] == "False" and item["status"]["readyBrokers"] == f"{brokers}/{brokers}"
        return is_ready(item) and is_done and len(self.ready_pods()) == brokers == len(self.pods())

    def wait_settled(self, brokers=3, timeout=120):
        """Waits until the cluster matches its spec."""
        try:
            eventually(lambda: self.is_settled(brokers), timeout)
        except AssertionError as error:
            status = json.dumps(self.status().get("conditions"), indent=1)
            raise AssertionError(f"cluster {self.name} is not settled: {status}") from error

    def ottla(self, *args, broker=0, **options):
        """Runs the CLI in a broker's pod and returns its output."""
        return self.namespace.run("exec", f"{self.name}-{broker}", "-c", "broker", "--", "/ottla", *args, **options)

    def describe(self, topic, broker=0):
        """The brokers' description of a topic, or None if it does not exist."""
        names = self.ottla("topic", "list", "--names", broker=broker).split()
        if topic not in names:
            return None
        described = json.loads(self.ottla("topic", "describe", topic, "-o", "json", broker=broker))
        return described[0] if isinstance(described, list) else described


class Plain(Cluster):
    """Brokers without an operator, as in examples/without-operator.yaml."""

    def create(self, manifests):  # pylint: disable=arguments-differ
        """Applies the manifests without waiting for them."""
        self.namespace.apply(manifests)
        return self

    @property
    def bootstrap(self):
        return f"{self.name}-bootstrap:9092"

    def is_settled(self, brokers):
        """True if exactly `brokers` pods exist and all are ready, which implies that they are in sync."""
        return len(self.ready_pods()) == brokers == len(self.pods())

    def status(self):
        """Without an operator there is no status."""
        return {}


class Topic:
    """A Topic resource that refers to `cluster`."""

    def __init__(self, cluster, name):
        self.cluster = cluster
        self.namespace = cluster.namespace
        self.name = name

    def manifest(self, **spec):
        return {"apiVersion": "ottla.dev/v1", "kind": "Topic",
                "metadata": {"name": self.name, "namespace": self.namespace.name},
                "spec": {"clusterRef": {"name": self.cluster.name}, **spec}}

    def create(self, **spec):
        """Applies the resource without waiting for it."""
        self.namespace.apply(self.manifest(**spec))
        return self

    def change(self, **spec):
        self.namespace.patch("topic", self.name, {"spec": spec})

    def get(self):
        return self.namespace.get("topic", self.name)

    def condition(self, kind="Ready"):
        return condition(self.get(), kind)

    def wait_ready(self, timeout=60):
        """Waits until the topic matches its spec, and returns the resource."""
        eventually(lambda: is_ready(self.get()), timeout, what=f"topic {self.name} ready")
        return self.get()

    def wait_not_ready(self, timeout=60):
        """Waits for Ready=False, and returns its reason and message."""
        def reported():
            status, reason, message = self.condition()
            return (reason, message) if status == "False" else None
        return eventually(reported, timeout, what=f"topic {self.name} not ready")

    def delete(self, wait=True):
        self.namespace.delete("topic", self.name, wait=wait)
