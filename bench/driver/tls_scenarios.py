"""The cost of TLS. Both systems use the same certificate, TLS 1.3 and the same cipher suite."""

import contextlib
import time

from harness import brokers
from harness.certificates import Authority
from harness.wire import Wire

from . import proc, systems
from .scenarios import CONSUMING, PARTITIONS, PRODUCING, SETTINGS, SLICES, make_topic, produce_in_slices

SUITE = "TLS_AES_256_GCM_SHA384"


@contextlib.contextmanager
def running(system):
    """Yields a broker with an additional SSL listener, that listener's address, and its CA."""
    broker = systems.launch(system, SETTINGS)
    authority, address = Authority(broker.folder), f"127.0.0.1:{brokers.free_ports(1)[0]}"
    broker.settings.update(
        {key: f"{broker.properties()[key]},SSL://{address}" for key in ("listeners", "advertised.listeners")},
        **authority.broker_settings(authority.issue("broker")),
        **{"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL"},
        **{"ssl.enabled.protocols": "TLSv1.3", "ssl.cipher.suites": SUITE},
    )
    try:
        systems.start_and_time(broker)
        yield broker, address, authority
    finally:
        broker.destroy()


def tls(system, options):
    """Produces and consumes as `throughput` does, then opens connections."""
    with running(system) as (broker, address, authority):
        out = _throughput(broker, address, authority, int(options.gigabytes * 1e6) // SLICES * SLICES)
    with running(system) as (broker, address, authority):
        return {**out, **_connections(broker, address, authority.context(), options.tls_connections)}


def _throughput(broker, address, authority, count):
    security = [f"{key}={value}" for key, value in authority.librdkafka_settings().items()]
    producing, consuming = PRODUCING + security, CONSUMING + security
    make_topic(broker, "warm", PARTITIONS)
    make_topic(broker, "t", PARTITIONS)
    # The JVM encrypts many times slower until it has compiled its AES-GCM code.
    warm = min(count, 2_000_000)
    systems.load("produce", address, "warm", PARTITIONS, 1000, warm, *producing)
    systems.load("consume", address, "warm", PARTITIONS, warm, *consuming)
    made = produce_in_slices(address, PARTITIONS, count, producing, [broker.pid], copies=1)
    with proc.Cost(broker.pid) as cost:
        read = systems.load("consume", address, "t", PARTITIONS, count, *consuming)
    return {
        **{f"tls_produce_{key}": value for key, value in made.items()},
        "tls_consume_cpu_s_per_gb": cost.cpu / (read["bytes"] / 1e9),
        "tls_consume_mb_per_s": read["mb_per_s"],
    }


def _connections(broker, address, context, count):
    """One client opens connections one after another, each with a full handshake and one request."""

    def connect():
        wire = Wire(address, timeout=30, tls=context)
        wire.send("ApiVersions", version=0)
        wire.read_frame()
        return wire

    for _ in range(count):
        connect().close()
    before, _ = proc.memory(broker.pid)
    with contextlib.ExitStack() as wires:
        with proc.Cost(broker.pid) as cost:
            for _ in range(count):
                wires.enter_context(connect())
        time.sleep(2)
        resident, _ = proc.memory(broker.pid)
    return {
        "tls_connections_per_s": count / cost.seconds,
        "tls_connection_cpu_ms": 1000 * cost.cpu / count,
        "tls_idle_connection_kb": 1000 * (resident - before) / count,
    }


SCENARIOS = {"tls": tls}
