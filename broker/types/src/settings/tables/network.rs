//! Broker settings for listeners, connections, quotas and metrics.

use super::{ANY, NONE, at_least, row};
use crate::settings::Importance::{High, Low, Medium};
use crate::settings::UpdateMode::{ClusterWide, PerBroker, ReadOnly};
use crate::settings::{Kind, Setting, Valid};

const JAVA_TLS: &str = "Selects a part of Java's TLS implementation; only Java's own values are accepted.";
const STORE_TYPE: &str = "PEM, PKCS12 or JKS; the actual format is detected.";

pub const ROWS: &[Setting] = &[
    row("advertised.listeners", Kind::List, NONE, ANY, High, ReadOnly)
        .applied("Addresses advertised to clients, if they differ from listeners."),
    row("background.threads", Kind::Int, "10", at_least(1), High, ClusterWide)
        .ignored("Number of threads for background work; Ottla sizes its own pools."),
    row("client.quota.callback.class", Kind::Class, NONE, ANY, Low, ReadOnly)
        .ignored("Java class that computes quotas."),
    row("connection.failed.authentication.delay.ms", Kind::Int, "100", at_least(0), Low, ReadOnly)
        .applied("Delay before closing a connection that failed to authenticate."),
    row("connections.max.idle.ms", Kind::Long, "600000", ANY, Medium, ReadOnly)
        .applied("Time without a request after which a connection is closed."),
    row("connections.max.reauth.ms", Kind::Long, "0", ANY, Medium, ReadOnly)
        .applied("Time after which a client must authenticate again; 0 means never."),
    row("early.start.listeners", Kind::List, NONE, ANY, High, ReadOnly)
        .ignored("Listeners that accept connections before the broker is ready."),
    row("fetch.max.bytes", Kind::Int, "57671680", at_least(1024), Medium, ReadOnly)
        .applied("Maximum size of a consumer's fetch response, unless its first batch is larger."),
    row("fetch.purgatory.purge.interval.requests", Kind::Int, "1000", ANY, Medium, ReadOnly)
        .ignored("Purge interval of a request purgatory; Ottla needs no purging."),
    row("kafka.metrics.polling.interval.secs", Kind::Int, "10", at_least(1), Low, ReadOnly)
        .ignored("Polling interval of Kafka's metrics reporters."),
    row("kafka.metrics.reporters", Kind::List, "", ANY, Low, ReadOnly)
        .ignored("Java classes that report metrics; Ottla exports Prometheus metrics."),
    row(
        "listener.security.protocol.map",
        Kind::String,
        "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
        ANY,
        Low,
        PerBroker,
    )
    .applied("Security protocol of each listener."),
    row("listeners", Kind::List, "PLAINTEXT://:9092", ANY, High, PerBroker)
        .applied("Addresses to listen on, each as NAME://host:port."),
    row("max.connection.creation.rate", Kind::Int, "2147483647", at_least(0), Medium, ClusterWide)
        .applied("Maximum number of new connections per second."),
    row("max.connections", Kind::Int, "2147483647", at_least(0), Medium, ClusterWide)
        .applied("Maximum number of open connections."),
    row("max.connections.per.ip", Kind::Int, "2147483647", at_least(0), Medium, ClusterWide)
        .applied("Maximum number of connections from one address."),
    row("max.connections.per.ip.overrides", Kind::String, "", ANY, Medium, ClusterWide)
        .applied("Per-address overrides of max.connections.per.ip, each as address:limit."),
    row("max.incremental.fetch.session.cache.slots", Kind::Int, "1000", at_least(0), Medium, ReadOnly)
        .applied("Maximum number of cached incremental fetch sessions."),
    row("max.request.partition.size.limit", Kind::Int, "2000", at_least(1), Medium, ReadOnly)
        .not_implemented("Maximum number of partitions in a DescribeTopicPartitions response."),
    row("metric.reporters", Kind::List, "org.apache.kafka.common.metrics.JmxReporter", ANY, Low, ClusterWide)
        .ignored("Java classes that report metrics; Ottla exports Prometheus metrics."),
    row("metrics.num.samples", Kind::Int, "2", at_least(1), Low, ReadOnly)
        .ignored("Samples kept for Kafka's metrics."),
    row("metrics.recording.level", Kind::String, "INFO", ANY, Low, ReadOnly)
        .ignored("Level of detail of Kafka's metrics."),
    row("metrics.sample.window.ms", Kind::Long, "30000", at_least(1), Low, ReadOnly)
        .ignored("Length of a sample of Kafka's metrics."),
    row("num.io.threads", Kind::Int, "8", at_least(1), High, ClusterWide)
        .ignored("Number of threads for requests; Ottla sizes its own pools, see ottla.worker.threads."),
    row("num.network.threads", Kind::Int, "3", at_least(1), High, ClusterWide)
        .ignored("Number of threads for sockets; Ottla sizes its own pools, see ottla.worker.threads."),
    row(
        "principal.builder.class",
        Kind::Class,
        "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        ANY,
        Medium,
        PerBroker,
    )
    .ignored("Java class that derives the principal of a connection."),
    row("producer.purgatory.purge.interval.requests", Kind::Int, "1000", ANY, Medium, ReadOnly)
        .ignored("Purge interval of a request purgatory; Ottla needs no purging."),
    row("queued.max.request.bytes", Kind::Long, "-1", ANY, Medium, ReadOnly)
        .applied("Maximum memory for requests that are being read or are queued."),
    row("queued.max.requests", Kind::Int, "500", at_least(1), High, ReadOnly)
        .ignored("Length of Kafka's request queue; Ottla limits in-flight requests and their memory."),
    row("quota.window.num", Kind::Int, "11", at_least(1), Low, ReadOnly)
        .applied("Number of samples retained for client quotas."),
    row("quota.window.size.seconds", Kind::Int, "1", at_least(1), Low, ReadOnly)
        .applied("Duration of a sample for client quotas."),
    row("request.timeout.ms", Kind::Int, "30000", ANY, High, ReadOnly)
        .not_implemented("Timeout of inter-broker requests."),
    row(
        "security.inter.broker.protocol",
        Kind::String,
        "PLAINTEXT",
        Valid::OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        Medium,
        ReadOnly,
    )
    .applied("Selects the inter-broker listener by its protocol, instead of inter.broker.listener.name."),
    row("security.providers", Kind::String, NONE, ANY, Low, ReadOnly)
        .ignored("Java classes that provide cryptography."),
    row("socket.connection.setup.timeout.max.ms", Kind::Long, "30000", ANY, Medium, ReadOnly)
        .not_implemented("Maximum timeout for connecting to another broker."),
    row("socket.connection.setup.timeout.ms", Kind::Long, "10000", ANY, Medium, ReadOnly)
        .not_implemented("Initial timeout for connecting to another broker."),
    row("socket.listen.backlog.size", Kind::Int, "50", at_least(1), Medium, ReadOnly)
        .applied("Length of the kernel's queue of connections waiting to be accepted."),
    row("socket.receive.buffer.bytes", Kind::Int, "102400", ANY, High, ReadOnly)
        .applied("Socket receive buffer size; -1 lets the kernel choose."),
    row("socket.request.max.bytes", Kind::Int, "104857600", at_least(1), High, ReadOnly)
        .applied("Maximum size of a request."),
    row("socket.send.buffer.bytes", Kind::Int, "102400", ANY, High, ReadOnly)
        .applied("Socket send buffer size; -1 lets the kernel choose."),
    row("ssl.allow.dn.changes", Kind::Boolean, "false", ANY, Low, ReadOnly)
        .applied("Whether a renewed certificate may change a broker's principal that is not in super.users."),
    row("ssl.allow.san.changes", Kind::Boolean, "false", ANY, Low, ReadOnly).applied(
        "Whether a renewed certificate may lack the advertised host, unless other brokers verify it.",
    ),
    row("ssl.cipher.suites", Kind::List, "", ANY, Medium, PerBroker)
        .applied("Allowed cipher suites in order of preference; empty allows all."),
    row(
        "ssl.client.auth",
        Kind::String,
        "none",
        Valid::OneOf(&["required", "requested", "none"]),
        Medium,
        PerBroker,
    )
    .applied("Whether clients must or may authenticate with a certificate."),
    row("ssl.enabled.protocols", Kind::List, "TLSv1.2,TLSv1.3", ANY, Medium, PerBroker)
        .applied("Allowed TLS versions."),
    row("ssl.endpoint.identification.algorithm", Kind::String, "https", ANY, Low, PerBroker)
        .applied("Whether the host names of other brokers are verified: https, or empty."),
    row("ssl.engine.factory.class", Kind::Class, NONE, ANY, Low, PerBroker).ignored(JAVA_TLS),
    row("ssl.key.password", Kind::Password, NONE, ANY, Medium, PerBroker)
        .applied("Password of an encrypted private key."),
    row("ssl.keymanager.algorithm", Kind::String, "SunX509", ANY, Medium, PerBroker).ignored(JAVA_TLS),
    row("ssl.keystore.certificate.chain", Kind::Password, NONE, ANY, Medium, PerBroker)
        .applied("Certificate chain in PEM format, leaf first."),
    row("ssl.keystore.key", Kind::Password, NONE, ANY, Medium, PerBroker)
        .applied("Private key in PEM format."),
    row("ssl.keystore.location", Kind::String, NONE, ANY, Medium, PerBroker)
        .applied("PEM, PKCS12 or JKS file, or directory with tls.crt and tls.key; reloaded when it changes."),
    row("ssl.keystore.password", Kind::Password, NONE, ANY, Medium, PerBroker)
        .applied("Password of a PKCS12 or JKS key store."),
    row("ssl.keystore.type", Kind::String, "JKS", ANY, Medium, PerBroker).applied(STORE_TYPE),
    row("ssl.principal.mapping.rules", Kind::String, "DEFAULT", ANY, Low, ReadOnly)
        .applied("Rules that map the subject of a client's certificate to a user name."),
    row("ssl.protocol", Kind::String, "TLSv1.3", ANY, Medium, PerBroker)
        .applied("Highest TLS version, unless ssl.enabled.protocols is set."),
    row("ssl.provider", Kind::String, NONE, ANY, Medium, PerBroker).ignored(JAVA_TLS),
    row("ssl.secure.random.implementation", Kind::String, NONE, ANY, Low, PerBroker)
        .ignored("Java random number generator; Ottla uses that of the operating system."),
    row("ssl.trustmanager.algorithm", Kind::String, "PKIX", ANY, Medium, PerBroker).ignored(JAVA_TLS),
    row("ssl.truststore.certificates", Kind::Password, NONE, ANY, Medium, PerBroker)
        .applied("Trusted certificates in PEM format."),
    row("ssl.truststore.location", Kind::String, NONE, ANY, Medium, PerBroker)
        .applied("PEM, PKCS12 or JKS file, or directory with ca.crt; reloaded when it changes."),
    row("ssl.truststore.password", Kind::Password, NONE, ANY, Medium, PerBroker)
        .applied("Password of a PKCS12 or JKS trust store."),
    row("ssl.truststore.type", Kind::String, "JKS", ANY, Medium, PerBroker).applied(STORE_TYPE),
    row("telemetry.max.bytes", Kind::Int, "1048576", at_least(1), Low, ReadOnly)
        .ignored("Maximum size of metrics a client may push."),
];
