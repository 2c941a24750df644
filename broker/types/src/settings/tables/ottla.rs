//! Broker settings that exist only in Ottla.

use super::{ANY, at_least, between, row};
use crate::settings::Importance::Medium;
use crate::settings::UpdateMode::{ClusterWide, PerBroker, ReadOnly};
use crate::settings::{CLEANUP_PAUSED, Kind, PLACEMENT_REPAIR, Setting, Valid};

pub const ROWS: &[Setting] = &[
    row("ottla.audit.log.file", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("File for the audit log; if empty, the audit log is part of the log on stderr."),
    row("ottla.audit.log.file.bytes", Kind::Long, "67108864", at_least(4096), Medium, ReadOnly)
        .applied("Size at which the audit log file is rotated; one previous file is kept."),
    row(
        "ottla.audit.log.file.format",
        Kind::String,
        "json",
        Valid::OneOf(&["text", "json"]),
        Medium,
        ReadOnly,
    )
    .applied("Format of the audit log file: text or json."),
    row("ottla.audit.log.lines.per.second", Kind::Long, "100", between(0, 1_000_000), Medium, ReadOnly)
        .applied("Maximum decisions, and failed logins, logged per second for one client; 0 means no limit."),
    row("ottla.backup.deleted.retention.ms", Kind::Long, "604800000", at_least(0), Medium, ClusterWide)
        .applied("Time for which the bucket keeps a deleted topic that was backed up."),
    row("ottla.backup.enable", Kind::Boolean, "true", ANY, Medium, ClusterWide)
        .applied("Whether topics are backed up if the brokers have a bucket; false in a cluster created before 0.6.0."),
    row("ottla.balance", Kind::String, "suggest", Valid::OneOf(&["off", "suggest", "leaders", "full"]), Medium, ClusterWide)
        .applied("Whether the controller only suggests a balancing, or moves leaders or also replicas by itself."),
    row("ottla.balance.interval.ms", Kind::Long, "60000", between(200, 3_600_000), Medium, ClusterWide)
        .applied("Time between two measurements of the load. All waits of the balancer are multiples of it."),
    row("ottla.balance.max.volume.percent", Kind::Int, "80", between(1, 100), Medium, ClusterWide)
        .applied("Share of a broker's volumes up to which balancing may fill them."),
    row("ottla.balance.weight", Kind::Int, "100", between(1, 10_000), Medium, PerBroker)
        .applied("Traffic that this broker should carry, in proportion to the weights of the others."),
    row("ottla.broker.reconnect.timeout.ms", Kind::Long, "4000", between(100, 3_600_000), Medium, ReadOnly)
        .applied("Time in which a broker whose connection broke, but whose port is open, must send a heartbeat."),
    row(CLEANUP_PAUSED, Kind::Boolean, "false", ANY, Medium, ClusterWide).applied(
        "Whether retention and compaction are suspended, except in internal topics; a recovery sets this.",
    ),
    row("ottla.cluster.id", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("Cluster id to format new log directories with; generated if empty."),
    row("ottla.console.hosts", Kind::List, "", ANY, Medium, ReadOnly)
        .applied("Host names under which browsers reach the console, besides localhost and the advertised ones."),
    row("ottla.console.listener", Kind::String, "127.0.0.1:9480", ANY, Medium, ReadOnly)
        .applied("Address of the web console; empty disables it."),
    row("ottla.console.open", Kind::Boolean, "false", ANY, Medium, ReadOnly)
        .applied("Whether the console may be used beyond localhost without TLS and, on an open cluster, without a login."),
    row("ottla.console.read.only", Kind::Boolean, "false", ANY, Medium, ReadOnly)
        .applied("Whether the console refuses all changes."),
    row("ottla.console.tls", Kind::Boolean, "false", ANY, Medium, ReadOnly)
        .applied("Whether the console uses HTTPS, with the ssl.* settings or those prefixed with listener.name.console."),
    row("ottla.founding.brokers", Kind::Long, "0", between(0, 1000), Medium, ReadOnly).applied(
        "Initial cluster size, of which a majority can found the cluster; 0 means all configured brokers.",
    ),
    row("ottla.http.listener", Kind::String, "127.0.0.1:9644", ANY, Medium, ReadOnly)
        .applied("Address of the metrics and health endpoints; empty disables them."),
    row(
        "ottla.inter.broker.tls.mode",
        Kind::String,
        "require",
        Valid::OneOf(&["allow", "prefer", "require"]),
        Medium,
        ReadOnly,
    )
    .applied("Step of moving the inter-broker listener to TLS; allow and prefer also accept plaintext."),
    row("ottla.log.format", Kind::String, "text", Valid::OneOf(&["text", "json"]), Medium, ReadOnly)
        .applied("Format of the log on stderr: text or json."),
    row("ottla.log.level", Kind::String, "info", ANY, Medium, ReadOnly)
        .applied("Log level, or filter directives such as info,ottla_server::network=debug."),
    row("ottla.memory.bytes", Kind::Long, "0", at_least(0), Medium, ReadOnly)
        .applied("Memory limit from which all budgets are derived; 0 uses the cgroup limit."),
    row("ottla.metrics.group.partitions.max", Kind::Long, "10000", between(0, 10_000_000), Medium, ReadOnly)
        .applied("Maximum number of group partitions with lag metrics; groups that do not fit have none."),
    row("ottla.metrics.groups.max", Kind::Long, "1000", between(0, 1_000_000), Medium, ReadOnly)
        .applied("Maximum number of groups with their own metric series; the rest are only counted."),
    row("ottla.metrics.partitions", Kind::Boolean, "true", ANY, Medium, ReadOnly)
        .applied("Whether per-partition metric series are exported."),
    row("ottla.metrics.topics.max", Kind::Long, "1000", between(0, 1_000_000), Medium, ReadOnly)
        .applied("Maximum number of topics with their own metric series; the rest share one label."),
    row("ottla.network.in.flight.max", Kind::Long, "32", between(1, 10_000), Medium, ReadOnly).applied(
        "Maximum in-flight requests per connection; 32 Produce requests of up to 8 KiB count as one.",
    ),
    row("ottla.network.slow.sender.ms", Kind::Long, "30000", between(100, 3_600_000), Medium, ReadOnly)
        .applied("Time without progress after which a partly received request times out."),
    row("ottla.oauthbearer.any.audience", Kind::Boolean, "false", ANY, Medium, ReadOnly)
        .applied("Whether OAUTHBEARER may run without sasl.oauthbearer.expected.audience."),
    row("ottla.oauthbearer.jwks.proxy.credentials", Kind::Password, "", ANY, Medium, ReadOnly)
        .applied("USER:PASSWORD for the proxy of the JWKS endpoint."),
    row("ottla.oauthbearer.jwks.proxy.url", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("HTTP proxy for the JWKS endpoint, as http://HOST:PORT; by default https.proxyHost in KAFKA_OPTS."),
    row("ottla.permit.same.rack", Kind::Boolean, "false", ANY, Medium, ClusterWide)
        .applied("Whether brokers of one rack may hold restart permits at the same time, if that is safe."),
    row(
        "ottla.permit.single.replica",
        Kind::String,
        "allow",
        Valid::OneOf(&["allow", "refuse", "move-away"]),
        Medium,
        ReadOnly,
    )
    .applied("How a restart permit treats partitions whose only replica is on the broker."),
    row(PLACEMENT_REPAIR, Kind::Boolean, "true", ANY, Medium, ClusterWide)
        .applied("Whether replicas that were placed elsewhere during an outage are moved back afterwards."),
    row(
        "ottla.produce.validation",
        Kind::String,
        "adaptive",
        Valid::OneOf(&["adaptive", "full"]),
        Medium,
        ReadOnly,
    )
    .applied("Whether compressed batches of fast, well-behaved producers are sampled or all decompressed."),
    row(
        "ottla.quorum.listener",
        Kind::String,
        "auto",
        Valid::OneOf(&["auto", "controller", "inter-broker"]),
        Medium,
        ReadOnly,
    )
    .applied("Listener of the metadata quorum; auto takes the one that the controller.quorum settings name."),
    row("ottla.quorum.only", Kind::Boolean, "false", ANY, Medium, ReadOnly).applied(
        "Makes the node a dedicated controller if the quorum is on the inter-broker listener.",
    ),
    row("ottla.rack.file", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("File to read the rack from at startup if broker.rack is not set; the rack is persisted."),
    row("ottla.retention.arrival.enable", Kind::Boolean, "true", ANY, Medium, ClusterWide)
        .applied("Whether retention.ms counts from a record's arrival if that is later than its timestamp."),
    row(
        "ottla.sasl.authentication.timeout.ms",
        Kind::Long,
        "10000",
        between(100, 3_600_000),
        Medium,
        ReadOnly,
    )
    .applied("Time within which a new connection must complete SASL authentication."),
    row("ottla.sasl.inter.broker.users", Kind::List, "", ANY, Medium, ReadOnly)
        .applied("Users besides its own that a starting broker accepts as the logins of other brokers."),
    row("ottla.sasl.jaas.file", Kind::String, "", ANY, Medium, ReadOnly).applied(
        "JAAS file with a KafkaServer section; by default java.security.auth.login.config in KAFKA_OPTS.",
    ),
    row("ottla.sasl.plain.scram.users", Kind::Boolean, "true", ANY, Medium, ReadOnly)
        .applied("Whether PLAIN also accepts the SCRAM users."),
    row("ottla.sasl.require.current.metadata", Kind::Boolean, "false", ANY, Medium, ReadOnly)
        .applied("Whether a broker that is cut off from the controller refuses the logins of SCRAM users."),
    row("ottla.schema.dir", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("Directory with schema files for the console, such as orders-value.avsc."),
    row("ottla.schema.registry.credentials.dir", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("Directory with the files username, password, token, ca.crt, tls.crt or tls.key for the schema registry."),
    row("ottla.schema.registry.url", Kind::List, "", ANY, Medium, ReadOnly)
        .applied("Addresses of a schema registry with Confluent's API, with which the console reads and writes records."),
    row("ottla.scram.bootstrap.users.file", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("File of user=password lines, stored as SCRAM users if the cluster has never had any."),
    row("ottla.scrub.bytes.per.second", Kind::Long, "8388608", at_least(1024), Medium, ReadOnly)
        .applied("Maximum rate at which the scrub reads the logs of this broker."),
    row("ottla.scrub.enable", Kind::Boolean, "true", ANY, Medium, ReadOnly)
        .applied("Whether the checksums of all stored records are verified in the background."),
    row("ottla.scrub.interval.ms", Kind::Long, "86400000", at_least(100), Medium, ReadOnly)
        .applied("Maximum pause between two passes of the scrub; short passes are repeated sooner."),
    row("ottla.shutdown.permit.timeout.ms", Kind::Long, "60000", between(0, 86_400_000), Medium, ReadOnly)
        .applied("Maximum time shutdown waits for a restart permit before it proceeds without one."),
    row("ottla.shutdown.timeout.ms", Kind::Long, "10000", between(0, 3_600_000), Medium, ReadOnly)
        .applied("Maximum time shutdown waits for in-flight requests."),
    row(
        "ottla.shutdown.together",
        Kind::String,
        "auto",
        Valid::OneOf(&["auto", "true", "false"]),
        Medium,
        ReadOnly,
    )
    .applied(
        "Whether brokers that are all stopping skip their restart permits; auto means except on Kubernetes.",
    ),
    row("ottla.sqs.listener", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("Address of the SQS API. It uses HTTPS if any listener uses TLS, unless it begins with http:// or https://."),
    row("ottla.tier.allow.http", Kind::Boolean, "false", ANY, Medium, ReadOnly)
        .applied("Whether the bucket may be reached without TLS."),
    row("ottla.tier.backup.interval.ms", Kind::Long, "60000", between(100, 86_400_000), Medium, ReadOnly)
        .applied("Interval between backups. In this time, a broker uploads at most 60 unfilled objects for them."),
    row("ottla.tier.ca.file", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("PEM file with private CAs that are trusted for the bucket, besides the public ones."),
    row("ottla.tier.cache.bytes", Kind::Long, "0", at_least(0), Medium, ReadOnly)
        .applied("Disk space for objects that were read from the bucket; 0 means a tenth of the volume."),
    row("ottla.tier.collection.interval.ms", Kind::Long, "86400000", between(100, 31_536_000_000), Medium, ReadOnly)
        .applied("Interval at which each partition's objects are listed, to find missing and unused ones."),
    row("ottla.tier.credentials.dir", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("Directory with files that are named like the variables of the store, such as AWS_ACCESS_KEY_ID."),
    row("ottla.tier.endpoint", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("Address of a store other than the cloud's own, such as https://minio.example.com:9000."),
    row("ottla.tier.object.bytes", Kind::Long, "33554432", between(1024, 33_554_432), Medium, ReadOnly)
        .applied("Size of a full object in the bucket; at most a 64th of the memory limit is used."),
    row("ottla.tier.region", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("Region of an S3 bucket; by default AWS_REGION, or else us-east-1."),
    row("ottla.tier.restore.pending", Kind::Boolean, "false", ANY, Medium, ReadOnly)
        .applied("Whether a new cluster keeps its clients waiting until it has been restored from the bucket."),
    row("ottla.tier.upload.interval.ms", Kind::Long, "3600000", between(100, 31_536_000_000), Medium, ReadOnly)
        .applied("Time after which new records are uploaded although they do not fill an object."),
    row("ottla.tier.url", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("Bucket for tiered storage, such as s3://bucket/prefix; also gs://, az:// or file://."),
    row("ottla.tls.crl.location", Kind::String, "", ANY, Medium, ReadOnly)
        .applied("File with certificate revocation lists in PEM or DER format, or a directory with ca.crl."),
    row("ottla.tls.handshake.timeout.ms", Kind::Long, "10000", between(100, 600_000), Medium, ReadOnly)
        .applied("Time within which a new connection must complete its TLS handshake."),
    row("ottla.tls.handshakes.max", Kind::Long, "1024", between(1, 1_000_000), Medium, ReadOnly)
        .applied("Maximum number of concurrent TLS handshakes on each listener; further ones wait."),
    row("ottla.tls.reload.interval.ms", Kind::Long, "1000", between(10, 86_400_000), Medium, ReadOnly)
        .applied("Interval at which key stores, trust stores and revocation lists are checked for changes."),
    row("ottla.unclean.recovery.timeout.ms", Kind::Long, "5000", at_least(0), Medium, ReadOnly).applied(
        "Time a majority of a partition's last ISR waits for the other replicas after a power loss.",
    ),
    row("ottla.worker.threads", Kind::Long, "0", between(0, 1024), Medium, ReadOnly)
        .applied("Number of threads that serve connections; 0 means one per CPU and per 64 MiB, whichever is fewer."),
];
