"""The layouts of Kafka's files and container images start Ottla, and carry records."""

import json
import shutil
import signal

import pytest

from harness import acls, brokers, sasl
from harness.certificates import Authority
from harness.security import Profile
from harness.setups import BROKER, COMBINED, CONTROLLER, Node, check, kraft, running, start_all
from harness.tools import ToolFailed
from harness.waiting import eventually
from harness.wire import Wire, create_topic
from ledger import LedgerProducer, verify

pytestmark = [pytest.mark.ottla_only("starts without formatting"), pytest.mark.own_security("has Kafka's listeners")]

SEPARATE = [CONTROLLER] * 3 + [BROKER] * 3
LAYOUTS = {
    "one": [COMBINED],
    "three": [COMBINED] * 3,
    "pair": [CONTROLLER, BROKER],
    "separate": SEPARATE,
    "mixed": [COMBINED, BROKER, BROKER],
}
SOURCES = {"kafka-3": ("", False), "kafka-4": ("", True), "apache": ("KAFKA_", False), "bitnami": ("KAFKA_CFG_", True)}
AN_HOUR = {"ottla.shutdown.permit.timeout.ms": 3_600_000}


def status(node, *options):
    return json.loads(node.cli("cluster", "brokers", "-o", "json", *options))


def stop_all(nodes):
    for node in nodes:
        node.signal(signal.SIGTERM)
    assert [node.wait_exit() for node in nodes] == [0] * len(nodes)
    assert not any("STOPPING WITHOUT" in node.output(1000) for node in nodes)


@pytest.mark.parametrize(
    ("layout", "source"),
    [
        pytest.param(layout, source, marks=[pytest.mark.long] * ((row + column) % 2 == 0))
        for row, layout in enumerate(LAYOUTS)
        for column, source in enumerate(SOURCES)
    ],
)
def test_a_layout_serves_a_record_and_stops_together(layout, source):
    nodes = kraft(LAYOUTS[layout], *SOURCES[source])
    for node in nodes:
        node.settings |= {**AN_HOUR, "num.io.threads": 8, "share.coordinator.state.topic.min.isr": 1}
        node.environment["KAFKA_KRAFT_CLUSTER_ID" if source == "bitnami" else "CLUSTER_ID"] = brokers.CLUSTER_ID
    with running(nodes) as cluster:
        cluster.create("t", 1, len(cluster.brokers))
        nodes[-1].round_trip()
        assert status(nodes[-1])["cluster_id"] == brokers.CLUSTER_ID
        eventually(lambda: cluster.voters() == {it.node_id for it in nodes if it.settings["process.roles"] != BROKER})
        stop_all(nodes)
        start_all(nodes)
        eventually(lambda: cluster.is_whole("t"), 60)
        assert nodes[-1].cli("consume", "t", "--from-beginning", "-n", "1") == "hello\n"


def test_a_broker_waits_for_its_permit_until_the_last_one_stops_too():
    first, second, third = nodes = kraft([COMBINED] * 3)
    second.settings |= AN_HOUR
    with running(nodes) as cluster:
        cluster.create("t", configs={"min.insync.replicas": "2"})
        first.stop()
        second.signal(signal.SIGTERM)
        eventually(lambda: "restart permit refused" in second.output())
        third.cli("soak", "t", "--seconds", "2")
        assert second.is_running
        stop_all([third])
        assert second.wait_exit() == 0


def test_dedicated_controllers_hold_no_partitions_and_follow_the_defaults_of_the_brokers():
    nodes = kraft([CONTROLLER, BROKER, BROKER])
    for node in nodes[1:]:
        node.settings |= {"num.partitions": 4, "default.replication.factor": 2, "min.insync.replicas": 2}
    with running(nodes) as cluster, cluster.anyone() as wire:
        nodes[1].round_trip()
        assert [set(row["ReplicaNodes"]) for row in cluster.partitions("t").values()] == [{2, 3}] * 4
        assert cluster.sees(2) == {2, 3} and cluster.controller() in (2, 3)
        assert create_topic(wire, "three", 1, None, 3)["ErrorCode"] == 38
        on_controller = [{"PartitionIndex": 0, "BrokerIds": [1]}]
        assert create_topic(wire, "manual", -1, None, -1, assignments=on_controller)["ErrorCode"] == 39
        assert [row["id"] for row in status(nodes[1])["controllers"]] == [1]
        assert nodes[1].cli("status") == "healthy\n"
        with Wire(f"127.0.0.1:{nodes[0].ports[2]}") as direct, pytest.raises(ConnectionError):
            direct.call("Metadata", version=9)
        nodes[2].kill()
        eventually(lambda: status(nodes[1])["partitions"]["under_min_isr"] == 4)


def test_a_setting_of_a_dedicated_controller_applies_or_is_named():
    controller, broker = nodes = kraft([CONTROLLER, BROKER])
    controller.settings |= {"delete.topic.enable": "false", "log.retention.hours": 9999}
    controller.settings["ottla.console.read.only"] = "true"
    with running(nodes):
        broker.round_trip()
        assert "TOPIC_DELETION_DISABLED" in broker.failure("topic", "delete", "t", "--yes")
        assert "the brokers apply their own value" in controller.output(1000)
        assert "a dedicated controller has no console" in controller.output(1000)
        report = check(controller.config_path, KAFKA_AUTHORIZER_CLASS_NAME=acls.AUTHORIZER["authorizer.class.name"])
        assert "super.users lacks User:ANONYMOUS" in str(report)


def test_a_dedicated_controller_is_drained_and_removed():
    nodes = kraft([CONTROLLER] * 3 + [BROKER])
    with running(nodes) as cluster:
        eventually(lambda: cluster.voters() == {1, 2, 3})
        assert nodes[3].cli("cluster", "brokers").count("quorum-only") == 3
        nodes[3].cli("cluster", "drain", "3", "--execute")
        assert 3 not in cluster.voters()
        nodes[2].stop()
        eventually(lambda: status(nodes[3])["controllers"][2]["fenced"], 30)
        nodes[3].cli("cluster", "unregister", "3")
        assert [row["id"] for row in status(nodes[3])["controllers"]] == [1, 2]


def test_separate_roles_survive_the_loss_of_any_node():
    nodes = kraft(SEPARATE)
    for node in nodes:
        node.settings |= {"metadata.log.max.record.bytes.between.snapshots": 1024, "broker.session.timeout.ms": 600_000}
    with running(nodes) as cluster:
        cluster.create("t", 3, configs={"min.insync.replicas": "2"})
        ledger = LedgerProducer(cluster.bootstrap, "t", 3, acks="all", pause=0.005).start()
        controller = nodes[status(nodes[3])["controller"] - 1]
        controller.kill()
        eventually(lambda: status(nodes[3])["controller"] != controller.node_id, 30)
        nodes[5].kill()
        cluster.wait_unlisted(6)
        assert f"controller {controller.node_id} " in nodes[3].failure("status")
        shutil.rmtree(nodes[5].data_dirs[0])
        start_all([controller, nodes[5]])
        eventually(lambda: cluster.is_whole("t"), 60)
        assert ledger.finish(60) == 0 and ledger.acknowledged_count > 0 and not ledger.failed
        assert verify(cluster.to_leaders("t"), ledger).is_clean


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-512"])
def test_the_controller_listener_has_its_own_tls_and_login(tmp_path, mechanism):
    authority, protocols = Authority(tmp_path), ("PLAINTEXT", "PLAINTEXT", "SASL_SSL")
    controller, broker, stranger = nodes = kraft([CONTROLLER, BROKER, BROKER], protocols=protocols)
    for node in nodes:
        login = sasl.jaas(mechanism, username="node", password="wrong" if node is stranger else "right")
        node.settings |= acls.AUTHORIZER | {
            "super.users": "User:node" if node is controller else "User:ANONYMOUS",
            "sasl.mechanism.controller.protocol": mechanism,
            "listener.name.controller.sasl.enabled.mechanisms": mechanism,
            f"listener.name.controller.{mechanism.lower()}.sasl.jaas.config": login,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": authority.certificate,
        }
    controller.settings |= authority.broker_settings(authority.issue("controller"))
    try:
        with running([controller, broker]) as cluster:
            stranger.launch()
            broker.round_trip()
            eventually(lambda: "cannot connect to another broker" in stranger.output())
            assert cluster.sees(2) == {2}
    finally:
        stranger.destroy()


def test_the_store_variables_of_apache_and_confluent_secure_a_cluster(tmp_path):
    authority, nodes = (
        Authority(tmp_path),
        kraft([CONTROLLER, BROKER, BROKER], "KAFKA_", False, ("SSL", "SSL", "PLAINTEXT")),
    )
    (tmp_path / "creds").write_text("changeit\n")
    for node in nodes[1:]:
        node.settings |= {
            "ssl.keystore.filename": authority.issue("broker").pkcs12("changeit"),
            "ssl.keystore.credentials": tmp_path / "creds",
            "ssl.key.credentials": tmp_path / "creds",
            "ssl.truststore.filename": authority.certificate,
            "ssl.truststore.type": "PEM",
            "ssl.client.auth": "required",
            "default.replication.factor": 2,
        }
    with running(nodes):
        nodes[1].round_trip("--command-config", authority.write_properties(tmp_path / "a", authority.issue("alice")))
        assert "CertificateRequired" in nodes[1].failure(
            "status", "--command-config", authority.write_properties(tmp_path / "b")
        )


def test_the_variables_of_bitnami_create_users_and_find_certificates(tmp_path):
    authority, nodes = Authority(tmp_path), kraft([COMBINED, BROKER], "KAFKA_CFG_", False, ("SASL_SSL",) * 3)
    own = authority.issue("broker")
    (tmp_path / "certs").mkdir()
    for name, source in {
        "keystore.pem": own.certificate,
        "keystore.key": own.key,
        "truststore.pem": authority.certificate,
    }.items():
        shutil.copy(source, tmp_path / "certs" / f"kafka.{name}")
    (tmp_path / "passwords").write_text("a-secret,b-secret\n")
    for node in nodes:
        node.settings |= {"sasl.mechanism.controller.protocol": "PLAIN", "default.replication.factor": 2}
        node.settings["sasl.mechanism.inter.broker.protocol"] = "SCRAM-SHA-256"
        node.environment |= {
            "KAFKA_MOUNTED_CONF_DIR": str(tmp_path),
            "KAFKA_TLS_TYPE": "PEM",
            "KAFKA_CLIENT_USERS": "alice,bob",
            "KAFKA_CLIENT_PASSWORDS_FILE": str(tmp_path / "passwords"),
            "KAFKA_INTER_BROKER_USER": "broker",
            "KAFKA_INTER_BROKER_PASSWORD": 'with "quotes"',
            "KAFKA_CONTROLLER_USER": "controller",
            "KAFKA_CONTROLLER_PASSWORD": "c-secret",
        }

    def log_in(mechanism, user, password):
        profile = Profile(ca=str(authority.certificate), mechanism=mechanism, user=user, password=password)
        nodes[1].round_trip("--command-config", profile.write_properties(tmp_path / "client"))

    with running(nodes):
        log_in("PLAIN", "alice", "a-secret")
        log_in("SCRAM-SHA-512", "bob", "b-secret")
        for user, password in [("user", "bitnami"), ("controller", "c-secret")]:
            with pytest.raises(ToolFailed, match="uthentication"):
                log_in("PLAIN", user, password)
        with Wire(f"127.0.0.1:{nodes[0].ports[2]}", tls=authority.context()) as wire:
            assert sasl.log_in(wire, "PLAIN", "alice", "a-secret")["ErrorCode"] == sasl.SASL_AUTHENTICATION_FAILED
        assert "-secret" not in nodes[0].output(1000)


def test_a_zookeeper_setup_starts_one_broker_and_its_advice_starts_several():
    nodes = [Node(number, "KAFKA_") for number in (0, 1, 2)]
    for node in nodes:
        node.settings |= {
            "broker.id": node.node_id,
            "zookeeper.connect": "zookeeper:2181",
            "advertised.listeners": f"PLAINTEXT://{node.bootstrap}",
            "inter.broker.protocol.version": "3.9",
            "confluent.support.metrics.enable": "false",
            "offsets.topic.replication.factor": 2 if node.node_id else 1,
        }
    with running(nodes[:1]):
        nodes[0].round_trip()
        assert "forms a cluster of its own" in nodes[0].output()
    with pytest.raises(brokers.StartFailed, match=r"controller\.quorum\.voters=ID@HOST:PORT"):
        nodes[1].start()
    for node in nodes[1:]:
        node.settings["controller.quorum.voters"] = f"1@{nodes[1].bootstrap},2@{nodes[2].bootstrap}"
    with running(nodes[1:]) as cluster:
        cluster.create("t", 1, 2)
        nodes[1].round_trip()


def test_a_node_that_disagrees_about_the_listener_of_the_quorum_exits_with_the_remedy():
    first, second = nodes = kraft([COMBINED] * 2)
    for node in nodes:
        node.settings["controller.quorum.voters"] = f"1@127.0.0.1:{first.ports[1]}"
    with running([first]):
        with pytest.raises(brokers.StartFailed, match="runs it on the inter-broker listener"):
            second.start()
        second.settings["ottla.quorum.listener"] = "inter-broker"
        with running([second]) as cluster:
            assert cluster.sees(2) == {1, 2}


def test_a_waiting_broker_names_each_address_and_the_cause():
    controller, broker = nodes = kraft([CONTROLLER, BROKER])
    broker.settings["controller.quorum.voters"] += f",3@{broker.bootstrap}"
    try:
        broker.launch()
        line = eventually(lambda: [it for it in broker.output().splitlines() if "waits for the controllers" in it])[0]
        assert f"localhost:{controller.ports[2]}" in line and f"{broker.bootstrap} accepts connections but not" in line
    finally:
        brokers.for_each(nodes, Node.destroy)
