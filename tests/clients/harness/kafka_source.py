"""Clusters of Apache Kafka 2.8 (with ZooKeeper), 3.9 and 4, or of Ottla, as the sources of mirrors."""

import base64
import os
import socket
import subprocess
import uuid
from pathlib import Path

from . import acls, sasl, schema, tools
from .brokers import Broker, Kafka, Ottla, free_ports
from .certificates import Authority
from .cluster import Cluster
from .security import Profile
from .waiting import eventually
from .wire import Wire

KAFKA_VERSIONS = ("2.8", "3.9", "4")
USER, PASSWORD = "mirror", "password-of-the-mirror"
LISTENERS = {"TLS": "SSL", "MTLS": "SSL", "SCRAM": "SASL_SSL"}


def _java(version, main, *arguments):
    libs = schema.libs_dir() if version == "4" else Path(os.environ["OTTLA_TEST_SOURCES"], version)
    # The class archive fits only the jars of Kafka 4.
    options = [option for option in tools.JVM_OPTIONS if version == "4" or "SharedArchiveFile" not in option]
    logging = ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dlog4j2.simplelogLevel=WARN"]
    return ["java", *options, *logging, "-cp", f"{libs}/*", main, *arguments]


class ZooKeeper(Broker):
    def properties(self):
        return {
            "dataDir": self.data_dirs[0],
            "clientPortAddress": "127.0.0.1",
            "clientPort": self.ports[0],
            "tickTime": 1000,
            "forceSync": "no",
            "preAllocSize": 1024,
            "admin.enableServer": "false",
            "4lw.commands.whitelist": "dump",
        }

    def command(self):
        return _java("2.8", "org.apache.zookeeper.server.ZooKeeperServerMain", str(self.config_path))

    def has_registration(self, node_id):
        with socket.create_connection(("127.0.0.1", self.ports[0]), 5) as connection:
            connection.sendall(b"dump")
            return f"/brokers/ids/{node_id}\n" in connection.makefile().read()


class SourceBroker(Kafka):
    def __init__(self, source, settings, node_id):
        super().__init__(settings, node_id=node_id)
        self.source = source
        self.bootstrap = f"{source.host}:{self.ports[0]}"

    def java(self, *arguments):
        return _java(self.source.version, *arguments)

    def properties(self):
        properties = super().properties() | {"log.cleaner.dedupe.buffer.size": 2 << 20, "num.network.threads": 1}
        if self.node_id not in self.source.controllers:
            properties |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{self.bootstrap}"}
        if zookeeper := self.source.zookeeper:
            del properties["process.roles"], properties["controller.listener.names"]
            properties |= {
                "broker.id": properties.pop("node.id"),
                "zookeeper.connect": zookeeper.bootstrap,
                "zookeeper.session.timeout.ms": 6000,
                "zookeeper.connection.timeout.ms": 60_000,
            }
        return properties

    def format(self):
        if zookeeper := self.source.zookeeper:
            # A broker exits if the session of its killed predecessor has not expired.
            eventually(lambda: not zookeeper.has_registration(self.node_id), 60)
        elif not (self.data_dirs[0] / "meta.properties").exists():
            arguments = ["format", f"--cluster-id={self.source.new_id}", "-c", str(self.config_path)]
            subprocess.run(self.java("kafka.tools.StorageTool", *arguments), check=True, stdout=subprocess.DEVNULL)


class Source(Cluster):
    """A cluster of a version in KAFKA_VERSIONS, or of "ottla". Of two KRaft brokers, only the first is a controller.

    `bootstrap` is always plaintext, and its clients are super users. `secure` adds the listeners of LISTENERS, and the
    SCRAM user USER. With `authorizer`, the principals of `profile` need ACLs, except on the listener TLS.
    `host` is the local IP address of Kafka's plaintext listeners.
    """

    def __init__(self, version="4", size=1, settings=None, secure=False, authorizer=False, host="127.0.0.1"):
        self.host = host
        self.version, self.authority = version, None
        self.zookeeper = ZooKeeper(node_id=0) if version == "2.8" else None
        self.controllers = [] if self.zookeeper else [1, 2, 3] if size >= 3 else [1]
        self.new_id = base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        make = Ottla if version == "ottla" else lambda own, node_id: SourceBroker(self, own, node_id)
        super().__init__(size, settings, make, self._defaults(size, authorizer))
        if version != "ottla":
            voters = ",".join(f"{number}@127.0.0.1:{self.brokers[number].ports[2]}" for number in self.controllers)
            for broker in self.brokers.values():
                broker.settings["controller.quorum.voters"] = voters
        if secure:
            self._add_listeners()

    def _defaults(self, size, authorizer):
        replicas, in_sync = (3, 2) if size >= 3 else (1, 1)
        defaults = {
            "default.replication.factor": replicas,
            "min.insync.replicas": in_sync,
            "offsets.topic.replication.factor": replicas,
            "offsets.topic.num.partitions": 3,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": in_sync,
            "transaction.state.log.num.partitions": 3,
            "group.initial.rebalance.delay.ms": 0,
            "broker.session.timeout.ms": 6000,
            "broker.heartbeat.interval.ms": 1000,
            "replica.lag.time.max.ms": 6000,
            "log.cleaner.backoff.ms": 200,
            "log.retention.check.interval.ms": 500,
        }
        if authorizer:
            defaults |= {**acls.AUTHORIZER, "super.users": "User:ANONYMOUS"}
            if self.zookeeper:
                defaults["authorizer.class.name"] = "kafka.security.authorizer.AclAuthorizer"
        return defaults

    def _add_listeners(self):
        self.authority = Authority(self.brokers[1].folder)
        own = self.authority.issue("source")
        for broker in self.brokers.values():
            broker.settings |= {
                **sasl.listener_settings(broker, LISTENERS, free_ports(len(LISTENERS))),
                **self.authority.broker_settings(own),
                # Kafka 2.8 reads no PEM file with an unencrypted key.
                "ssl.keystore.type": "PKCS12",
                "ssl.keystore.location": own.pkcs12("store-password"),
                "ssl.keystore.password": "store-password",
                "listener.name.mtls.ssl.client.auth": "required",
                "sasl.enabled.mechanisms": ",".join(sasl.SCRAM),
                **{f"listener.name.scram.{name.lower()}.sasl.jaas.config": sasl.jaas(name) for name in sasl.SCRAM},
            }

    def start(self):
        if self.zookeeper:
            self.zookeeper.launch()
        super().start()
        if self.authority:
            self.set_password(USER, PASSWORD)
        return self

    def destroy(self):
        try:
            super().destroy()
        finally:
            if self.zookeeper:
                self.zookeeper.destroy()

    def voters(self):
        return super().voters() if self.version == "ottla" else set(self.brokers)

    def anyone(self):
        """A connection that accepts every administrative request, which with ZooKeeper only the controller does."""
        if not self.zookeeper:
            return super().anyone()

        def connect():
            with Cluster.anyone(self) as wire:
                return self.brokers[wire.call("Metadata", Topics=[])["ControllerId"]].wire()

        return eventually(connect, 60)

    def create(self, topic, partitions=1, replication_factor=-1, configs=None, **fields):
        super().create(topic, partitions, replication_factor, configs, **fields)

    def address(self, listener):
        """The bootstrap servers of a listener of LISTENERS."""
        return ",".join(broker.addresses[listener] for broker in self.brokers.values())

    def profile(self, listener, user=USER, password=PASSWORD):
        """A client of a listener. Its principal is `User:NAME` on SCRAM, and `User:CN=NAME` on MTLS."""
        trusted = str(self.authority.certificate)
        if listener == "MTLS":
            own = self.authority.issue(user)
            return Profile(trusted, str(own.certificate), str(own.key))
        login = {"mechanism": "SCRAM-SHA-512", "user": user, "password": password} if listener == "SCRAM" else {}
        return Profile(trusted, **login)

    def set_password(self, user, password):
        with self.anyone() as wire:
            sasl.set_password(wire, user, password)
        profile = self.profile("SCRAM", user, password)
        for address in self.address("SCRAM").split(","):
            eventually(lambda address=address: Wire(address, profile=profile), 60).close()


def reader_acls(principal=f"User:{USER}"):
    """The ACLs that a mirror needs at its source."""
    return [
        acls.Acl(acls.READ, acls.TOPIC, "*", principal=principal),
        acls.Acl(acls.DESCRIBE_CONFIGS, acls.TOPIC, "*", principal=principal),
        acls.Acl(acls.DESCRIBE, acls.GROUP, "*", principal=principal),
        acls.Acl(acls.DESCRIBE, principal=principal),
    ]
