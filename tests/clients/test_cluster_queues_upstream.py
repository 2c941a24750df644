"""The share group tests of Apache Kafka and franz-go, which are downloaded and run unmodified.

KAFKA_TESTS selects Kafka's tests by a regular expression.
"""

import json
import os
import socketserver
import threading
import time

import pytest
from test_cluster_transactions_upstream import KAFKA_VERSION, go_test

from harness.brokers import flavour
from harness.cluster import Cluster
from harness.schema import libs_dir
from harness.tools import java_command, run
from harness.transactions import Client

pytestmark = [
    pytest.mark.long,
    pytest.mark.ottla_only("Kafka runs these tests itself"),
    pytest.mark.own_security("the suites connect with plaintext"),
    pytest.mark.timeout(3600),
]

# ShareConsumerRackAwareTest is left out, because it loads an assignor class into the broker.
SUITE = "org.apache.kafka.clients.consumer.ShareConsumerTest"
SUITE_SIZE = 108
TESTS_AT_A_TIME = 6
# The Java client's reconnect.backoff.max.ms, with its jitter and a margin.
RECONNECT_SECONDS = 1.5
ARTIFACTS = [
    f"org.apache.kafka:kafka-clients-integration-tests:{KAFKA_VERSION}:jar:test",
    f"org.apache.kafka:kafka-clients:{KAFKA_VERSION}:jar:test",
    f"org.apache.kafka:kafka-test-common-runtime:{KAFKA_VERSION}",
    f"org.apache.kafka:kafka-test-common-internal-api:{KAFKA_VERSION}",
    "org.junit.jupiter:junit-jupiter-api:5.13.1",
    "org.junit.platform:junit-platform-commons:1.13.1",
    "org.opentest4j:opentest4j:1.3.0",
]
# Each of these tests may fail, but only with the given message.
EXPECTED_FAILURES = {
    # These read a metric from a broker in their own JVM.
    "testRenewAcknowledgementInvalidStateRecord": "metric not found",
    "testRenewAcknowledgementNoResultInPoll": "metric not found",
    "testRenewAcknowledgementOnCommitSync": "metric not found",
    "testRenewAcknowledgementOnPoll": "metric not found",
    # Ottla counts no delivery for the records that a consumer holds when it closes.
    "testBehaviorOnDeliveryCountBoundary": "expected: <3> but was: <2>",
    "testDeliveryCountDifferentBehaviorWhenClosingSessionWithExplicitAcknowledgement": "expected: <2> but was: <1>",
    # Ottla finishes transaction markers itself, so no consumer acknowledges them.
    "testAlterReadCommittedToReadUncommittedIsolationLevelWithRejectAck": "marker offset for Message 2",
    "testAlterReadCommittedToReadUncommittedIsolationLevelWithReleaseAck": "marker offset for Message 2",
    # Ottla stores the start offset at the first fetch, and Kafka at the first acknowledgement.
    "testDescribeShareGroupOffsetsForEmptySharePartition": "but was: <SharePartitionOffsetInfo{startOffset=0,",
}


class ClusterOfTest(socketserver.StreamRequestHandler):
    """Runs the brokers of one java/ExternalCluster.java, and records the result of its test."""

    # The search for free ports is not safe between threads.
    ports = threading.Lock()

    def handle(self):
        size, settings = json.loads(self.rfile.readline())
        # Kafka's test kit has this default, and numbers its brokers from 0.
        defaults = {"offsets.topic.num.partitions": 5}
        with self.ports:
            cluster = Cluster(size, settings, lambda own, node_id: flavour()(own, node_id=node_id - 1), defaults)
        cluster.brokers = {broker.node_id: broker for broker in cluster.brokers.values()}
        with cluster:
            self.wfile.write(f"{cluster.bootstrap}\n".encode())
            for command, *arguments in map(json.loads, self.rfile):
                if command == "result":
                    break
                getattr(cluster.brokers[arguments[0]], command)()
                if command == "start":
                    # The suite expects a connection at once. Ottla starts before the client's next attempt.
                    time.sleep(RECONNECT_SECONDS)
                self.wfile.write(b"\n")
            name, trace = arguments
            logs = [broker.output(20) for broker in cluster.brokers.values() if trace]
            print("FAILED" if trace else "PASSED", name, trace, *logs, flush=True)
        # A crash of a broker raises before this response, which fails the whole run.
        self.server.results.append((name, trace))
        self.wfile.write(b"\n")


def run_suite(suite, class_path):
    """Returns the name and the stack trace of each test. The trace is empty if the test has passed."""
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), ClusterOfTest) as server:
        server.results = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        arguments = [server.server_address[1], suite, os.environ.get("KAFKA_TESTS", ".*"), TESTS_AT_A_TIME]
        command = java_command("ClusterTestRunner", *arguments, class_path=class_path)
        command.insert(command.index("-cp"), "-Xmx1g")
        try:
            run(command, timeout=3000)
        finally:
            server.shutdown()
    return server.results


def is_expected(name, trace):
    return not trace or (name in EXPECTED_FAILURES and EXPECTED_FAILURES[name] in trace)


def test_kafka(tmp_path):
    for artifact in ARTIFACTS:
        options = [f"-Dartifact={artifact}", f"-DoutputDirectory={tmp_path}"]
        run(["mvn", "-q", "-B", "dependency:copy", *options], timeout=600)
    results = run_suite(SUITE, f"{libs_dir()}/*:{tmp_path}/*:{os.environ['OTTLA_TEST_JAVA']}")
    assert results if "KAFKA_TESTS" in os.environ else len(results) == SUITE_SIZE
    assert [name for name, trace in results if not is_expected(name, trace)] == []


def test_franz_go():
    with Cluster(settings={"offsets.topic.num.partitions": 1}) as cluster, Client(cluster.bootstrap) as client:
        # The library does not repeat AlterShareGroupOffsets after NOT_COORDINATOR, so the coordinator must be loaded.
        assert client.committed("any", "any") == -1
        environment = {"KGO_SEEDS": cluster.bootstrap, "KGO_TEST_RECORDS": os.environ.get("KGO_TEST_RECORDS", "50000")}
        passed = go_test("github.com/twmb/franz-go", "./pkg/kgo", "-run=^Test(ConsumeRegex)?Share", **environment)
    assert {"TestShareGroupETL", "TestShareGroupAckOnClose", "TestShareGroupOffsetsAdmin"} <= set(passed)
