"""A worker of Kafka Connect with Debezium, which must emit each change of a MariaDB once and in order."""

import itertools
import json
from pathlib import Path

from ..brokers import free_ports
from ..tools import java_command, run
from . import mariadb, topics
from .application import Application
from .servers import JAVA_LOG_AT_INFO, call

POM = Path(__file__).with_name("pom.xml")
DOWNLOAD_SECONDS = 900
CONNECTOR = "/connectors/shop"
# The topic of this name receives the DDL statements, and PREFIX.DATABASE.TABLE the rows.
PREFIX = "cdc"
HISTORY_TOPIC = "schema-history"
HISTORY_ADDRESS = "schema.history.internal.kafka.bootstrap.servers"
TABLE = "accounts"
INSERTS = 20


class ConnectorFailed(Exception):
    """The connector or its task has failed, which no wait repairs."""


class Debezium(Application):
    """The address is in two places: the worker's file, and HISTORY_ADDRESS in the connector's stored settings.

    The connector stays stopped until both have changed, because it would otherwise use the old cluster's history.
    """

    topics = ("connect-.*", HISTORY_TOPIC, f"{PREFIX}.*")

    def __init__(self, servers):
        self.database = mariadb.MariaDb(servers.add("mariadb"))
        self.worker = servers.add("connect")
        self.plugins = self.worker.folder / "plugins"
        [self.port] = free_ports(1)
        self.address = None
        self.snapshot_ddl = []
        self._keys = itertools.count(1)
        self._rounds = itertools.count(1)

    def deploy(self, cluster):
        download = ["dependency:copy-dependencies", f"-DoutputDirectory={self.plugins}/debezium"]
        run(["mvn", "-q", "-B", "-f", POM, *download], timeout=DOWNLOAD_SECONDS)
        self.database.start()
        self.database.create_table(TABLE)
        self._change_rows(TABLE)
        self.database.flush()
        self.database.expect_snapshot()
        self._start_worker(cluster.bootstrap)
        call(self.port, "PUT", f"{CONNECTOR}/config", self._connector_settings())
        self._verify_rows(TABLE)
        self._wait_until(lambda: any(statement.startswith("CREATE TABLE") for statement in self._ddl()))
        self.snapshot_ddl = self._ddl()

    def _connector_settings(self):
        return {
            "connector.class": "io.debezium.connector.mariadb.MariaDbConnector",
            "database.hostname": "127.0.0.1",
            "database.port": self.database.port,
            "database.user": mariadb.USER,
            "database.password": mariadb.PASSWORD,
            "database.server.id": 2,
            "database.include.list": mariadb.DATABASE,
            "topic.prefix": PREFIX,
            "topic.creation.default.partitions": 1,
            "topic.creation.default.replication.factor": -1,
            "schema.history.internal.kafka.topic": HISTORY_TOPIC,
            HISTORY_ADDRESS: self.address,
        }

    def _start_worker(self, address):
        self.address = address
        settings = {
            "bootstrap.servers": address,
            "group.id": "connect",
            "listeners": f"http://127.0.0.1:{self.port}",
            "plugin.path": self.plugins,
            "plugin.discovery": "service_load",
            "key.converter": "org.apache.kafka.connect.json.JsonConverter",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            "value.converter.schemas.enable": "false",
            "config.storage.topic": "connect-configs",
            "offset.storage.topic": "connect-offsets",
            "status.storage.topic": "connect-status",
        }
        path = self.worker.folder / "worker.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self.worker.start(java_command("org.apache.kafka.connect.cli.ConnectDistributed", path), JAVA_LOG_AT_INFO)
        self.worker.wait_until(lambda: call(self.port, "GET", "/health"))

    def start(self, address):
        self._start_worker(address)
        call(self.port, "PATCH", f"{CONNECTOR}/config", {HISTORY_ADDRESS: address})
        call(self.port, "PUT", f"{CONNECTOR}/resume")
        self.worker.wait_until(lambda: self._states() == ["RUNNING", "RUNNING"])

    def stop(self):
        call(self.port, "PUT", f"{CONNECTOR}/stop")
        self.worker.wait_until(lambda: self._states() == ["STOPPED"])
        self.worker.stop()

    def _states(self):
        """The state of the connector, followed by that of its task."""
        status = call(self.port, "GET", f"{CONNECTOR}/status")
        parts = [status["connector"], *status["tasks"]]
        for part in parts:
            if part["state"] == "FAILED":
                raise ConnectorFailed(part["trace"])
        return [part["state"] for part in parts]

    def _wait_until(self, condition):
        self.worker.wait_until(lambda: self._states() and condition())

    def feed(self):
        """Changes rows before and after an ALTER TABLE, and fills a new table, which needs a new topic."""
        number = next(self._rounds)
        self._change_rows(TABLE)
        self.database.add_column(TABLE, f"extra_{number}")
        self._change_rows(TABLE)
        self.database.create_table(f"invoices_{number}")
        self._change_rows(f"invoices_{number}")
        self.database.flush()

    def _change_rows(self, table):
        keys = list(itertools.islice(self._keys, INSERTS))
        for key in keys:
            self.database.insert(table, key)
        for key in keys[::2]:
            self.database.delete(table, key)
        for key in keys[1::2]:
            self.database.update(table, key)

    def _events(self, topic):
        """The values, without the tombstone that follows each deletion."""
        return [json.loads(value) for _, value in topics.read(self.address, topic) if value is not None]

    def _ddl(self):
        return [event["ddl"] for event in self._events(PREFIX)]

    def _verify_rows(self, table):
        topic = f"{PREFIX}.{mariadb.DATABASE}.{table}"
        expected = self.database.changes[table]
        self._wait_until(lambda: len(self._events(topic)) >= len(expected))
        emitted = [mariadb.Change(event["op"], event["before"], event["after"]) for event in self._events(topic)]
        assert emitted == expected, topic

    def verify(self):
        """A second snapshot would add rows with the operation r, and repeat the first one's DDL."""
        for table in self.database.changes:
            self._verify_rows(table)
        expected = self.snapshot_ddl + self.database.ddl
        self._wait_until(lambda: len(self._ddl()) >= len(expected))
        assert self._ddl() == expected
        history = [event["ddl"] for event in self._events(HISTORY_TOPIC)]
        assert [statement for statement in history if statement in self.database.ddl] == self.database.ddl
