"""The transactional tests of the client libraries' own suites, which are downloaded and run unmodified."""

import http.server
import os
import re
import subprocess
import sys
import tarfile
import threading
from importlib.metadata import version
from pathlib import Path

import pytest

from harness.brokers import flavour
from harness.cluster import Cluster
from harness.schema import libs_dir
from harness.tools import run

pytestmark = [
    pytest.mark.long,
    pytest.mark.ottla_only("Kafka needs settings for small clusters"),
    pytest.mark.own_security("the suites connect with plaintext"),
    pytest.mark.timeout(3600),
]

KAFKA_VERSION = "4.3.1"
LIBRDKAFKA_REPOSITORY = os.environ.get("LIBRDKAFKA_REPOSITORY", "https://github.com/confluentinc/librdkafka")
LIBRDKAFKA_TAG = "v2.15.0"
# The suite of sarama expects five brokers on the ports after this one.
SARAMA_BASE_PORT = 29090


def execute(command, folder, **environment):
    """Runs a command that must succeed, and prints and returns its output."""
    done = subprocess.run(command, cwd=folder, env=os.environ | environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, errors="replace", check=False)
    print(done.stdout)
    assert done.returncode == 0, command
    return done.stdout


def go_test(module, package, *arguments, **environment):
    """Tests the version of a module that go/go.mod names. Returns the names of the tests that passed."""
    folder = run(["go", "-C", Path(__file__).parent / "go", "list", "-m", "-f", "{{.Dir}}", module]).strip()
    output = execute(["go", "test", "-v", "-count=1", "-vet=off", "-timeout=50m", package, *arguments], folder, **environment)
    return re.findall(r"--- PASS: (\S+)", output)


def test_franz_go():
    with Cluster() as cluster:
        records = os.environ.get("KGO_TEST_RECORDS", "50000")
        passed = go_test("github.com/twmb/franz-go", "./pkg/kgo", "-run=^TestTxn", KGO_SEEDS=cluster.bootstrap, KGO_TEST_RECORDS=records)
    assert {"TestTxnEtl/range", "TestTxnEtl/sticky/848/static"} <= set(passed)


class SaramaEnvironment(http.server.BaseHTTPRequestHandler):
    """Stands in for Toxiproxy, which these tests only reset, and for `docker compose start|stop kafka-N`."""

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"{}")

    def do_POST(self):
        if command := re.fullmatch(r"/(start|stop)/kafka-(\d)", self.path):
            getattr(self.server.cluster.brokers[int(command[2])], command[1])()
        self.send_response(204)
        self.end_headers()


def test_sarama(tmp_path):
    def on_fixed_port(settings, node_id):
        broker = flavour()(settings, node_id=node_id)
        broker.bootstrap = f"127.0.0.1:{SARAMA_BASE_PORT + node_id}"
        return broker

    with Cluster(5, make=on_fixed_port) as cluster, http.server.HTTPServer(("127.0.0.1", 0), SaramaEnvironment) as server:
        server.cluster, url = cluster, f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        (tmp_path / "docker").write_text(f'#!/bin/sh\nexec curl --silent --fail --request POST "{url}/$2/$3"\n')
        (tmp_path / "docker").chmod(0o755)
        passed = go_test("github.com/IBM/sarama", ".", "-tags=functional", "-run=^TestFunc.*(Txn|Transactions|Aborted)",
                         TOXIPROXY_ADDR=url, KAFKA_VERSION=KAFKA_VERSION, PATH=f"{tmp_path}:{os.environ['PATH']}")
        # The brokers that the server has started would end with its thread.
        cluster.destroy()
        server.shutdown()
    assert {"TestFuncTxnProduceWithBrokerFailure", "TestFuncTxnProduceAndCommitOffset"} <= set(passed)


def test_kafka_python(start_broker, tmp_path):
    release = f"kafka-python=={version('kafka-python')}"
    execute([sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--no-binary=kafka-python", release], tmp_path)
    with tarfile.open(next(tmp_path.glob("*.tar.gz"))) as archive:
        archive.extractall(tmp_path)
    tests = next(tmp_path.glob("*/test"))
    # The archive omits these two files. The second one launches brokers, which KAFKA_URI makes unnecessary.
    (tests / "__init__.py").touch()
    (tests / "service.py").write_text("from unittest.mock import Mock as ExternalService, Mock as SpawnedService\n")
    broker = start_broker({"num.partitions": 4})
    execute([sys.executable, "-m", "pytest", "-v", "test/integration/test_producer_integration.py", "-k", "transactional"],
            tests.parent, KAFKA_URI=f"kafka://{broker.bootstrap}", KAFKA_ROOT=str(tmp_path), KAFKA_VERSION=KAFKA_VERSION)


def test_librdkafka():
    """The build takes minutes, so it is kept beside Kafka's jars."""
    source = Path(libs_dir()).parent / f"librdkafka-{LIBRDKAFKA_TAG}"
    if not source.exists():
        run(["git", "clone", "--depth=1", "--branch", LIBRDKAFKA_TAG, LIBRDKAFKA_REPOSITORY, source], timeout=600)
    if not (source / "tests" / "test-runner").exists():
        execute(["sh", "-c", "./configure --disable-optimization --disable-curl && make libs && make -C tests build"], source)
    with Cluster(settings={"num.partitions": 4}) as cluster:
        (source / "tests" / "test.conf").write_text(f"bootstrap.servers={cluster.bootstrap}\ntest.timeout.multiplier=5\n")
        output = execute(["./test-runner", "-L", "-p1"], source / "tests", TESTS="0103", KAFKA_VERSION=KAFKA_VERSION,
                         LD_LIBRARY_PATH=f"{source}/src:{source}/src-cpp")
    assert re.search(r"0103_transactions +\| +PASSED", output)
