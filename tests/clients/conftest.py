"""Fixtures: one broker for the whole run, others on demand, names that are new each time."""

import contextlib
import itertools
import os

import pytest

pytest.register_assert_rewrite("harness.mirror", "harness.partitions", "harness.transactions")

from harness import brokers, class_archive, queues, secure_suite, standby
from harness.kafka_source import Source
from harness.mirror import Mirror
from harness.tools import KafkaTools
from harness.transactions import TV1, TV2, Client
from harness.waiting import eventually
from harness.wire import create_topic as create
from harness.wire import list_offset

pytest_plugins = ["harness.supervision", "harness.tiers"]

_COUNTER = itertools.count(1)
_SECURE_SUITE = pytest.StashKey[secure_suite.SecureSuite]()


def pytest_addoption(parser):
    parser.addoption("--all", action="store_true", help="also the tests that take long")


def pytest_configure(config):
    config.addinivalue_line("markers", "long: takes long; runs only with --all")
    config.addinivalue_line("markers", "smoke: is part of `tests/run` without arguments; needs only Python and a JDK")
    config.addinivalue_line("markers", "ottla_only(reason): about something Apache Kafka does otherwise")
    config.addinivalue_line("markers", "root: needs root (mounts)")
    config.addinivalue_line("markers", "own_security(reason): keeps its own listeners when the suite runs over SASL_SSL")
    if os.environ.get("OTTLA_TEST_SECURITY") == "SASL_SSL":
        config.stash[_SECURE_SUITE] = secure_suite.SecureSuite()
        config.add_cleanup(config.stash[_SECURE_SUITE].close)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    if not config.getoption("--all"):
        items[:] = [item for item in items if not item.get_closest_marker("long")]
    for item in items:
        if "security" in item.path.name or "mirror" in item.path.name:
            item.add_marker(pytest.mark.own_security("tests the security settings themselves"))
        # Tests that share a fixture of their module run in order on one worker, and all others on any worker.
        if any(fixtures[-1].scope == "module" for fixtures in item._fixtureinfo.name2fixturedefs.values()):
            item.add_marker(pytest.mark.xdist_group(item.path.stem))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    if suite := item.config.stash.get(_SECURE_SUITE, None):
        suite.switch(is_on=not item.get_closest_marker("own_security"))


@pytest.fixture(scope="session", autouse=True)
def _class_archive():
    class_archive.use()


@pytest.fixture(scope="session")
def broker():
    """The broker that most tests share, with short checks so that retention and timeouts can be watched."""
    settings = {
        "log.retention.check.interval.ms": 500,
        "num.partitions": 3,
        "group.initial.rebalance.delay.ms": 0,
        "group.consumer.heartbeat.interval.ms": 1000,
        "group.consumer.min.heartbeat.interval.ms": 1000,
        "transaction.state.log.num.partitions": 3,
        "transaction.abort.timed.out.transaction.cleanup.interval.ms": 100,
    }
    with brokers.flavour()(settings) as item:
        yield item


@pytest.fixture
def start_broker(request):
    """Starts dedicated brokers with `start_broker(settings)` and destroys them after the test."""
    started = []

    def start(settings=None, launch_only=False, **options):
        item = brokers.flavour()(settings, **options)
        started.append(item)
        return item.launch() if launch_only else item.start()

    yield start
    brokers.for_each(started, lambda item: item.destroy())


@pytest.fixture
def start_source():
    """Starts a `Source`, by default of Ottla, and destroys it after the test."""
    with contextlib.ExitStack() as stack:
        yield lambda version="ottla", **options: stack.enter_context(Source(version, **options))


@pytest.fixture
def start_mirror(start_source):
    """Mirrors topics of a source into a new cluster, the mirror's `target`. Without topics, nothing is started."""

    def start(source, *topics, settings=None, target_settings=None, **options):
        target_settings = {"mirror.metadata.refresh.interval.ms": 1000, **(target_settings or {})}
        mirror = Mirror(start_source(settings=target_settings, **options), source, settings).create()
        return mirror.start(*topics) if topics else mirror

    return start


@pytest.fixture
def sides(start_source, tmp_path_factory):
    """Starts the clusters east and west. `in_west` has the settings of west's mirror."""

    def start(in_west=None, refresh_ms=200, **options):
        settings = {**queues.SETTINGS, standby.REFRESH: refresh_ms}
        east, west = (start_source(settings=settings, **options) for _ in range(2))
        folder = tmp_path_factory.mktemp
        return standby.Side(folder("east"), east, west, None), standby.Side(folder("west"), west, east, in_west)

    return start


@pytest.fixture
def bootstrap(broker):
    """host:port of the shared broker."""
    return broker.bootstrap


@pytest.fixture
def wire(broker):
    """A raw protocol connection to the shared broker."""
    with broker.wire() as connection:
        yield connection


@pytest.fixture
def client(broker):
    """A raw protocol client for transactions on the shared broker."""
    with Client(broker.bootstrap) as item:
        yield item


@pytest.fixture(params=[TV1, TV2], ids=["TV1", "TV2"])
def protocol(request):
    """Runs a test with each transaction protocol."""
    return request.param


@pytest.fixture
def tools(broker):
    """Kafka's tools against the shared broker."""
    return KafkaTools(broker.bootstrap)


@pytest.fixture
def name():
    """A name nothing else uses."""
    return f"t{os.getpid()}-{next(_COUNTER)}"


@pytest.fixture
def topic(wire, name):
    """A new topic of one partition."""
    answer = create(wire, name)
    assert answer["ErrorCode"] == 0, answer
    wait_for_leader(wire, name)
    return name


def wait_for_leader(wire, topic, timeout=10.0):
    """Waits until every partition of a topic has a leader that answers for it."""

    def has_leaders():
        answer = wire.call("Metadata", Topics=[{"Name": topic}], AllowAutoTopicCreation=False)["Topics"][0]
        indexes = [item["PartitionIndex"] for item in answer["Partitions"]]
        answers = [list_offset(wire, topic, -1, index)["ErrorCode"] for index in indexes]
        return answer["ErrorCode"] == 0 and answers and not any(answers)

    eventually(has_leaders, timeout)


@pytest.fixture
def make_topic(wire, name):
    """Creates a new topic with partitions and settings; returns its name."""
    numbers = itertools.count(1)

    def make(partitions=1, configs=None):
        new = f"{name}-{next(numbers)}"
        answer = create(wire, new, partitions, configs)
        assert answer["ErrorCode"] == 0, answer
        wait_for_leader(wire, new)
        return new

    return make


@pytest.fixture(autouse=True)
def _conditions(request):
    """Skips tests that do not apply to the broker under test."""
    if request.node.get_closest_marker("ottla_only") and brokers.flavour().flavour != "ottla":
        pytest.skip("not about Apache Kafka")
    if request.node.get_closest_marker("root") and os.geteuid() != 0:
        pytest.skip("needs root")
