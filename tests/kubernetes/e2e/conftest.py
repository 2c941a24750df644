"""Fixtures: one release of the chart with a cluster of three brokers that most tests share, others on demand."""

import contextlib
import fcntl
import itertools
import json
import os
import re
from pathlib import Path

import pytest

from harness import evidence
from harness.cluster import Cluster, Plain, Topic
from harness.exits import ExitWatch
from harness.kubectl import CREATED, Namespace, kubectl
from harness.load import Load
from harness.nodes import Nodes
from harness.release import ROOT, Release

_COUNTER = itertools.count(1)
IMAGE = os.environ["OTTLA_TEST_IMAGE"]
# Small, so that many brokers fit on a laptop.
SPEC = {"storage": {"size": "1Gi"}, "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "512Mi"}}}


def pytest_addoption(parser):
    parser.addoption("--all", action="store_true", help="also the scenarios that take long")
    parser.addoption("--part", choices=("parallel", "exclusive"), help="only the tests that can run beside others, or only the rest")


def pytest_configure(config):
    config.addinivalue_line("markers", "long: takes long; runs with --all or when it is named")
    config.addinivalue_line("markers", "operator: needs the chart and the operator")
    config.addinivalue_line("markers", "nodes: stops nodes or the API server, so it needs the Kubernetes that the script starts")
    config.addinivalue_line("markers", "exclusive: changes the whole Kubernetes, so no other test may run beside it; implied by nodes")
    config.addinivalue_line("markers", "exits(reason): a broker or an operator is expected to exit with an error")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """Deselects long tests unless they are requested, and skips node faults if they are unavailable."""
    named = config.getoption("--all") or config.getoption("-k") or any("::" in arg for arg in config.args)
    for item in items:
        if item.path.name == "test_security.py" and "secure" in item.fixturenames:
            item.add_marker(pytest.mark.xdist_group("secure"))
        if item.get_closest_marker("nodes"):
            item.add_marker("exclusive")
            item.add_marker(pytest.mark.skipif(not Nodes.available(), reason="needs a Kubernetes whose nodes can be stopped"))

    def is_selected(item):
        part = "exclusive" if item.get_closest_marker("exclusive") else "parallel"
        return config.getoption("--part") in (None, part) and (named or not item.get_closest_marker("long"))

    config.hook.pytest_deselected(items=[item for item in items if not is_selected(item)])
    items[:] = filter(is_selected, items)


@pytest.fixture(scope="session")
def exits():
    """The unasked exits in the namespaces of this process."""
    return ExitWatch(CREATED)


@pytest.fixture(autouse=True)
def _no_unasked_exit(exits, request):
    yield
    is_expected = request.node.get_closest_marker("exits")
    assert [found for found in exits.take() if found.is_crash or not is_expected] == []


@pytest.fixture(scope="session")
def image():
    """The image under test."""
    return IMAGE


@pytest.fixture(scope="session")
def namespace(worker_id):
    """The namespace of the shared release, of which each pytest worker has its own."""
    item = Namespace(f"ottla-e2e-{worker_id}")
    item.wipe()
    item.create()
    yield item
    item.wipe()


@pytest.fixture(scope="session")
def release(namespace):
    """The shared release: a namespace-scoped operator, a cluster `prod` of three brokers, a Topic and a Group."""
    item = Release(namespace, IMAGE)
    item.values = {
        "cluster": {"enabled": True, "name": "prod", "spec": {**SPEC, "rack": {}}},
        "topics": {"orders": {"partitions": 6, "replicationFactor": 3}},
        "groups": {"workers": {"config": {"share.auto.offset.reset": "earliest"}}},
        "operator.readNodes": True,
    }
    # Each release takes over the CRDs, and two that create them at once would conflict.
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        item.install(**item.values)
    yield item


@pytest.fixture(scope="session")
def _shared(release):
    item = Cluster(release.namespace, "prod")
    item.wait_settled(3)
    return item


@pytest.fixture
def cluster(_shared):
    """The shared cluster, restored to three settled brokers before each test."""
    _shared.change(replicas=3)
    _shared.wait_settled(3)
    return _shared


@pytest.fixture(scope="session")
def _plain(worker_id):
    namespace = Namespace(f"ottla-e2e-plain-{worker_id}")
    namespace.wipe()
    namespace.create()
    manifests = (ROOT / "examples" / "without-operator.yaml").read_text()
    yield Plain(namespace, "plain").create(manifests.replace("ottla:0.5.0", IMAGE))
    namespace.wipe()


@pytest.fixture
def plain(_plain):
    """Three brokers without an operator, all ready when the test starts."""
    _plain.wait_settled(3)
    return _plain


@pytest.fixture
def load(cluster):
    """Load on the shared cluster for the whole test. Teardown asserts no failed send and no lost record."""
    with Load(cluster, IMAGE) as item:
        yield item


@pytest.fixture
def make_load():
    """A factory for load on any cluster."""
    return lambda target, **options: Load(target, IMAGE, **options)


@pytest.fixture
def topic(cluster, name):
    """A Topic that is not applied yet, and is deleted after the test."""
    item = Topic(cluster, name)
    yield item
    item.delete(wait=False)


@pytest.fixture
def other_cluster(release, name):
    """A dedicated Cluster in the shared namespace that is not applied yet, and is deleted after the test."""
    item = Cluster(release.namespace, name)
    item.spec = SPEC
    yield item
    item.namespace.delete("cluster", name)
    item.namespace.run("delete", "pvc", "-l", f"ottla.dev/cluster={name}", "--wait=false")


@pytest.fixture
def other_namespace(release, name):
    """A namespace without an operator. The definitions come from the shared release."""
    item = Namespace(name)
    item.create()
    yield item
    kubectl("delete", "namespace", name, "--wait=false")


@pytest.fixture
def name():
    """A unique name for the test's resources."""
    return f"t{os.getpid()}-{next(_COUNTER)}"


@pytest.fixture
def nodes():
    """Injects node faults, which are undone after the test."""
    item = Nodes()
    yield item
    item.restore()


def _diagnostics():
    """The arguments of the kubectl commands that explain a failure."""

    def logs(*selector):
        pods = json.loads(kubectl("get", "pods", "-A", "-o", "json", *selector))["items"]
        return [["-n", pod["metadata"]["namespace"], "logs", pod["metadata"]["name"], "--tail=40"] for pod in pods]

    yield ["get", "clusters,topics,users,groups.ottla.dev,mirrors.ottla.dev,pods,pvc", "-A", "-o", "wide"]
    yield ["get", "clusters,mirrors.ottla.dev", "-A", "-o", "jsonpath={.items[*].status}"]
    yield from logs("-l", "app.kubernetes.io/component=operator")
    yield from logs("--field-selector=status.phase=Failed")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    """Adds resources, statuses and logs to the report of a failed test or fixture."""
    report = (yield).get_result()
    if report.failed:
        if folder := os.environ.get("OTTLA_TEST_KEEP"):
            evidence.keep(CREATED, Path(folder, re.sub(r"\W+", "-", item.name)[:100]))
        with contextlib.suppress(LookupError):
            for args in _diagnostics():
                with contextlib.suppress(LookupError):
                    report.sections.append((f"kubectl {' '.join(args)}", kubectl(*args)[-8000:]))
