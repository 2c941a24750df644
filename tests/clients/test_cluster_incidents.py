"""Each test causes an incident, and finds its cause, its place and the next step in the log, the command line and the metrics."""

import contextlib
import gzip
import os
import re
import signal
import ssl
import struct
import threading
import urllib.request

import pytest

from harness import batches
from harness.brokers import StartFailed, free_ports
from harness.cluster import Cluster
from harness.disks import fill, small_disk
from harness.tools import in_background, run
from harness.waiting import eventually
from harness.wire import fetch, produce
from test_cluster_durability import create, kill, write
from test_groups_metrics import scrape
from test_groups_metrics import start as start_with_old_records
from test_groups_wire import beat, commit, enter, join, stable

pytestmark = [pytest.mark.ottla_only("Ottla's own log, command and metrics"), pytest.mark.timeout(120)]


@pytest.fixture
def cluster():
    """Three healthy brokers. Broker 1 leads the topic t."""
    with Cluster(settings={"offsets.topic.num.partitions": 1}) as item:
        create(item, [1, 2, 3])
        eventually(lambda: ottla(item, "status") == (0, "healthy\n"), 30)
        yield item


def command(target, *arguments):
    return [os.environ["OTTLA_BIN"], *arguments, "--bootstrap", target.bootstrap]


def ottla(target, *arguments):
    """The exit code and all output."""
    return run(command(target, *arguments), check=False)


@contextlib.contextmanager
def running(target, *arguments):
    """A command in the background; yields a function that reads its output up to a line that matches."""
    with in_background(command(target, *arguments)) as process:
        yield lambda pattern: next(line for line in process.stdout if re.search(pattern, line))


def reported(target, *patterns, exit_code=1):
    """Waits until `ottla cluster health` fails with all these patterns; returns its output."""
    def check():
        status, text = ottla(target, "cluster", "health")
        assert status == exit_code and all(re.search(pattern, text) for pattern in patterns), text
        return text
    return eventually(check, 40)


def brokers_of(target):
    return target.brokers.values() if isinstance(target, Cluster) else [target]


def lines(target, pattern):
    return [line for broker in brokers_of(target) for line in broker.output(5000).splitlines() if re.search(pattern, line)]


def logged(target, pattern):
    """Waits for the pattern in any log; returns the number of matching lines."""
    return len(eventually(lambda: lines(target, pattern), 40))


def metric(target, series):
    """The sum over the running brokers."""
    return sum(float(scrape(broker).get(series, 0)) for broker in brokers_of(target) if broker.is_running)


def test_a_killed_broker_and_the_topics_that_needed_it(cluster):
    create(cluster, [3, 1], topic="invoices")
    create(cluster, [3], topic="single")
    with running(cluster, "cluster", "health", "--watch") as watch:
        watch("^healthy")
        kill(cluster, 3)
        watch("broker 3 .* is fenced")
        reported(cluster, "offline: single-0\n  next: .*--unavailable", "refusing acks=all: invoices-0\n  next: .*--under-min-isr")
        for event in (f"WARN.*broker 3 .{cluster.brokers[3].bootstrap}. is fenced.*check", "ISR shrink: broker 3 .* 3 partitions",
                      "leader election .*invoices-0", "WARN.*offline.*single-0", "WARN.*min.insync.replicas.*invoices-0"):
            assert logged(cluster, event) == 1
        assert re.search(r"^ *3 .*fenced$", ottla(cluster, "cluster", "info")[1], re.MULTILINE)
        described = ottla(cluster, "topic", "describe", "--under-min-isr")[1]
        assert "refuses acks=all (1 of 2 in sync)" in described and described.count("Topic ") == 1
        for series, value in (('broker_fenced{id="3"}', 1), ("isr_shrinks_total", 3), ("leader_elections_total", 1),
                              ("not_preferred_leader_partitions", 2), ('topic_unhealthy_partitions{topic="single",state="offline"}', 1)):
            assert metric(cluster, f"ottla_{series}") == value, series
        with running(cluster, "produce", "invoices", "x") as producer, running(cluster, "consume", "single") as consumer:
            producer("still waiting.*invoices-0.*only 1 of the 2.*NOT_ENOUGH_REPLICAS")
            consumer("still waiting.*single-0.*no leader")
            cluster.brokers[3].restart()
        watch("^healthy")
    assert logged(cluster, "ISR expand: broker 3") and not lines(cluster, r"NodeId|Some\(")
    assert (metric(cluster, "ottla_isr_expands_total"), metric(cluster, "ottla_unclean_leader_elections_total")) == (3, 0)


def test_a_lost_quorum_and_a_cluster_that_is_down(cluster):
    for number in (2, 3):
        cluster.brokers[number].kill()
    missing = "no quorum: broker 1 reaches 1 of 3 voters; missing: (?=.*broker 2)(?=.*broker 3)"
    for arguments, expected in (("cluster info", 1), ("cluster brokers", 1), ("topic describe", 0), ("topic list", 0)):
        status, text = ottla(cluster, *arguments.split())
        assert status == expected and re.search(f"stale: {missing}", text), text
    reported(cluster, missing, "next: start the missing brokers")
    assert logged(cluster, f"ERROR.*{missing}") == 1 and metric(cluster, "ottla_active_controller") == 0
    cluster.brokers[1].kill()
    reported(cluster, "the cluster does not respond", exit_code=3)


def test_a_rolling_restart_is_logged_as_planned(cluster):
    for broker in cluster.brokers.values():
        broker.stop()
        broker.restart()
        eventually(lambda: cluster.is_whole("t"), 30)
    eventually(lambda: len(lines(cluster, "has begun a controlled shutdown")) == 3)
    assert lines(cluster, "(WARN|ERROR).*(fenced|ISR shrink|offline|quorum|election)") == []


def test_a_group_that_falls_behind_and_stops(start_broker):
    broker = start_with_old_records(start_broker, **{"group.min.session.timeout.ms": 100})
    with broker.wire() as wire:
        commit(wire, "behind", "t", 4)
        member = stable(wire, "behind", session_ms=2000)["MemberId"]
    assert logged(broker, f'WARN.*group "behind": member "{member}" .client .* at 127.0.0.1. removed after a session timeout') == 1
    reported(broker, r'note: 1 group without members is lagging: "behind", by up to 1 h \d+ min', "healthy", exit_code=0)
    status, text = ottla(broker, "cluster", "health", "--max-lag", "600")
    assert status == 1
    assert re.search(r'group "behind" is lagging: 6 records and 1 h \d+ min behind, with 0 members\n  next: `ottla group describe behind`', text)
    assert re.search(r"behind .* 0 +6 +3\d{3}", ottla(broker, "group", "list")[1])
    assert metric(broker, 'ottla_group_topic_lag{group="behind",topic="t"}') == 6


@pytest.mark.root
def test_a_full_disk(start_broker):
    with small_disk(48) as folder:
        broker = start_broker(data_dirs=[folder / "data"])
        ottla(broker, "topic", "create", "t")
        ballast = fill(folder)
        with broker.wire() as wire:
            eventually(lambda: produce(wire, "t", batches.batch([b"x" * 500_000]))["ErrorCode"])
        reported(broker, f"{folder}/data of broker 1 is full", "next: free space")
        assert logged(broker, "log directory is full") and " full " in ottla(broker, "cluster", "dirs")[1]
        assert metric(broker, f'ottla_data_dir_full{{dir="{folder}/data"}}') == 1
        ballast.unlink()
        eventually(lambda: ottla(broker, "status")[0] == 0, 30)


def test_a_producer_of_records_that_are_too_large(start_broker):
    broker = start_broker({"message.max.bytes": 200})
    for _ in range(3):
        assert "MESSAGE_TOO_LARGE" in ottla(broker, "produce", "orders", "x" * 1000)[1]
    assert logged(broker, r'refused Produce v\d+ from client "ottla-cli" at 127.0.0.1:\d+: orders-0: .*max.message.bytes is 200') == 1
    assert metric(broker, 'ottla_topic_failed_produce_requests_total{topic="orders"}') == 3


@pytest.mark.own_security("sends TLS and HTTP to a plaintext listener")
def test_clients_with_the_wrong_version_or_protocol(start_broker):
    def request(key, version):
        return struct.pack(">ihhih", 20, key, version, 1, 10) + b"legacy\napp"

    hello = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), hello, server_hostname="broker").do_handshake()
    broker = start_broker({})
    for data, line in ((request(1, 0), r'Fetch v0 from client "legacy\\napp" at 127.0.0.1.*versions are 4 to \d+; upgrade'),
                       (request(3, 99), r"Metadata v99 from client .legacy.*versions are 0 to \d+"),
                       (request(3, 1), "Metadata v1 from client .legacy.*INVALID_REQUEST"),
                       (request(999, 0), "unknown API key 999.*legacy.*127.0.0.1"),
                       (hello.read(), "TLS handshake.*security.protocol=PLAINTEXT.*127.0.0.1"),
                       (b"GET /metrics HTTP/1.1\r\n\r\n", "HTTP request.*ottla.http.listener.*127.0.0.1")):
        for _ in range(5):
            with broker.wire() as wire:
                wire.send_raw(data)
                assert wire.is_closed_within(10)
        assert logged(broker, line) == 1
    assert metric(broker, 'ottla_request_errors_total{api="Fetch",error="UNSUPPORTED_VERSION"}') == 5


def test_rebalances_that_wait_for_a_silent_member(start_broker):
    broker = start_with_old_records(start_broker)
    timeouts = {"session_ms": 60_000, "rebalance_ms": 60_000}
    with broker.wire() as wire, broker.wire(timeout=1) as newcomer:
        silent = {"live": stable(wire, "live", **timeouts)["MemberId"], "next": "silent-member"}
        enter(wire, "next", "t", "silent-member")
        member = join(wire, "live", **timeouts)["MemberId"]
        with pytest.raises(OSError):
            join(newcomer, "live", member, **timeouts)
        epoch = enter(wire, "next", "t", "newcomer")["MemberEpoch"]
        beat(wire, "next", "newcomer", epoch)
        for group, member in silent.items():
            assert logged(broker, rf'WARN.*group "{group}" has waited \d+ s for member "{member}" [^,]*; check') == 1
            reported(broker, f'group "{group}" is stuck in a rebalance.*{member}.*\n  next: .*--members')
            assert re.findall(r"(\S+) .*awaited for", ottla(broker, "group", "describe", group, "--members")[1]) == [member]
        assert metric(broker, 'ottla_group_state{group="live",type="classic",state="PreparingRebalance"}') == 1


def test_a_slow_follower_is_named_by_its_leader_and_then_fenced(cluster):
    number = 2 if cluster.controller() == 3 else 3
    slow, done = cluster.brokers[number], threading.Event()

    def stutter():
        while not done.wait(0.2):
            slow.signal(signal.SIGSTOP)
            done.wait(1.8)
            slow.signal(signal.SIGCONT)

    thread = threading.Thread(target=stutter)
    thread.start()
    try:
        eventually(lambda: write(cluster) and lines(cluster, f"WARN.*follower broker {number} is slow.*check"), 40)
    finally:
        done.set()
        thread.join()
    assert reported(cluster, f"broker {number} is a slow follower.*\n  next:").count("slow follower") == 1
    assert metric(cluster, f'ottla_follower_lag_seconds{{follower="{number}"}}') >= 1
    slow.signal(signal.SIGSTOP)
    assert logged(cluster, f"WARN.*broker {number} .* is fenced") == 1


@pytest.mark.parametrize("setting,advice", [({"zookeeper.connect": "zk:2181", "min.insync.replicas": 2}, "does not use ZooKeeper"),
                                            ({"num.partitons": 3}, 'did you mean "num.partitions"'),
                                            ({"controller.quorum.voters": "1@127.0.0.1,2@127.0.0.1"}, "port")])
def test_a_wrong_setting_at_the_start(start_broker, setting, advice):
    with pytest.raises(StartFailed, match=rf"server.properties:\d+.*{advice}"):
        start_broker(setting)


def test_an_advertised_name_that_clients_cannot_resolve(start_broker):
    broker = start_broker({"advertised.listeners": "PLAINTEXT://kafka-0.invalid:9092"})
    cause = "kafka-0.invalid:9092.*advertised.listeners"
    for arguments in (["produce", "t", "x"], ["consume", "t"]):
        with running(broker, *arguments) as read_until:
            read_until(f"still waiting.*{cause}")
    reported(broker, cause)


@pytest.mark.parametrize("keeps_port", [False, True])
def test_an_advertised_name_that_brokers_cannot_resolve(cluster, keeps_port):
    kill(cluster, 3)
    broken = cluster.brokers[3]
    broken.settings["advertised.listeners"] = "PLAINTEXT://kafka-3.invalid:9092"
    # On its old port, the peers might reconnect before they learn the new name.
    if not keeps_port:
        broken.settings["listeners"] = f"PLAINTEXT://127.0.0.1:{free_ports(1)[0]}"
    broken.launch()
    assert logged(cluster, "WARN.*cannot connect to broker 3 at kafka-3.invalid:9092.*advertised.listeners")
    reported(cluster, "broker 3.*kafka-3.invalid:9092(.|\n)*advertised.listeners")


def test_every_counter_of_a_topic_counts(cluster):
    create(cluster, [1, 2, 3], {"compression.type": "gzip", "max.message.bytes": "1000"}, topic="counted")
    write(cluster, topic="counted")
    with cluster.brokers[1].wire() as wire:
        assert produce(wire, "counted", batches.batch([os.urandom(2000)]))["ErrorCode"]
        assert [bool(fetch(wire, "counted", offset)["ErrorCode"]) for offset in (0, 99)] == [False, True]
    found = (re.fullmatch(r'ottla_topic_(\w+)_total\{topic="counted"\}', series) for series in scrape(cluster.brokers[1]))
    counters = {match[1]: metric(cluster, match[0]) for match in found if match}
    assert len(counters) >= 12 and all(counters.values()), counters
    assert counters["replication_bytes_in"] >= 2 * counters["bytes_out"] <= counters["replication_bytes_out"]


@pytest.mark.parametrize("accepted,encoding", [("br, gzip;q=0.5", "gzip"), ("gzip;q=0", None), ("identity", None)])
def test_scrapes_are_compressed_on_request(broker, accepted, encoding):
    with urllib.request.urlopen(urllib.request.Request(f"{broker.http}/metrics", headers={"Accept-Encoding": accepted})) as answer:
        assert answer.headers["Content-Encoding"] == encoding
        assert b"ottla_build_info" in (gzip.decompress(answer.read()) if encoding else answer.read())
