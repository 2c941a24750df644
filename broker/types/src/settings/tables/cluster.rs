//! Broker settings for identity, the metadata quorum and replication.

use super::{ANY, NONE, at_least, row};
use crate::settings::Importance::{High, Low, Medium};
use crate::settings::UpdateMode::{ClusterWide, ReadOnly};
use crate::settings::{Kind, Setting, Valid};

pub const ROWS: &[Setting] = &[
    row("alter.config.policy.class.name", Kind::Class, NONE, ANY, Low, ReadOnly)
        .ignored("Java class that validates configuration changes."),
    row("alter.log.dirs.replication.quota.window.num", Kind::Int, "11", at_least(1), Low, ReadOnly)
        .ignored("Number of samples retained for the quota on moves between log directories."),
    row("alter.log.dirs.replication.quota.window.size.seconds", Kind::Int, "1", at_least(1), Low, ReadOnly)
        .ignored("Duration of a sample for the quota on moves between log directories."),
    row("auto.create.topics.enable", Kind::Boolean, "true", ANY, High, ReadOnly)
        .applied("Whether a missing topic is created when a client requests its metadata."),
    row("auto.leader.rebalance.enable", Kind::Boolean, "true", ANY, High, ReadOnly)
        .applied("Whether leadership returns to preferred replicas automatically."),
    row("broker.heartbeat.interval.ms", Kind::Int, "2000", ANY, Medium, ReadOnly)
        .applied("Interval between a broker's heartbeats to the controller."),
    row("broker.id", Kind::Int, "-1", ANY, High, ReadOnly).applied("Legacy alias of node.id."),
    row("broker.rack", Kind::String, NONE, ANY, Medium, ReadOnly)
        .applied("Rack or zone of the broker; replicas are spread over racks."),
    row("broker.session.timeout.ms", Kind::Int, "9000", ANY, Medium, ReadOnly)
        .applied("Time without a heartbeat after which the controller fences a broker."),
    row("config.providers", Kind::List, "", ANY, Low, ClusterWide)
        .applied("Providers that fill placeholders from variables, files and directories at startup."),
    row("controlled.shutdown.enable", Kind::Boolean, "true", ANY, Medium, ReadOnly)
        .applied("Whether a broker transfers its leaderships before it shuts down."),
    row("controller.listener.names", Kind::List, NONE, ANY, High, ReadOnly)
        .applied("Listeners that serve no client; the metadata quorum uses the first."),
    row("controller.quorum.append.linger.ms", Kind::Int, "25", at_least(0), Medium, ReadOnly)
        .ignored("Time the metadata quorum waits to batch records into one write."),
    row("controller.quorum.auto.join.enable", Kind::Boolean, "false", ANY, Low, ReadOnly)
        .ignored("Whether controllers become voters automatically; Ottla's brokers always do."),
    row("controller.quorum.bootstrap.servers", Kind::List, "", ANY, High, ReadOnly)
        .applied("Addresses used to discover the metadata quorum at first startup."),
    row("controller.quorum.election.backoff.max.ms", Kind::Int, "1000", at_least(0), High, ReadOnly)
        .ignored("Maximum backoff between elections of the metadata quorum."),
    row("controller.quorum.election.timeout.ms", Kind::Int, "1000", at_least(0), High, ReadOnly)
        .applied("Time a candidate waits for votes, randomized up to double. Ottla uses 500 if unset."),
    row("controller.quorum.fetch.max.bytes", Kind::Int, "1048576", at_least(1), Low, ReadOnly)
        .ignored("Maximum size of a fetch from the metadata log."),
    row("controller.quorum.fetch.snapshot.max.bytes", Kind::Int, "1048576", at_least(1), Low, ReadOnly)
        .ignored("Maximum size of a metadata snapshot chunk."),
    row("controller.quorum.fetch.timeout.ms", Kind::Int, "2000", at_least(0), High, ReadOnly).applied(
        "Time without contact to the quorum leader before a voter starts an election, \
             randomized up to double. Ottla uses 1500 if unset, and at least 300.",
    ),
    row("controller.quorum.request.timeout.ms", Kind::Int, "2000", at_least(0), Medium, ReadOnly)
        .ignored("Timeout of requests between voters."),
    row("controller.quorum.retry.backoff.ms", Kind::Int, "20", at_least(0), Low, ReadOnly)
        .ignored("Backoff before a request to another voter is retried."),
    row("controller.quorum.voters", Kind::List, "", ANY, High, ReadOnly)
        .applied("Initial voters of the metadata quorum, each as id@host:port."),
    row("controller.quota.window.num", Kind::Int, "11", at_least(1), Low, ReadOnly)
        .applied("Number of samples retained for controller mutation quotas."),
    row("controller.quota.window.size.seconds", Kind::Int, "1", at_least(1), Low, ReadOnly)
        .applied("Duration of a sample for controller mutation quotas."),
    row("controller.socket.timeout.ms", Kind::Int, "30000", ANY, Medium, ReadOnly)
        .ignored("Timeout of Kafka's channel between controller and broker."),
    row("create.topic.policy.class.name", Kind::Class, NONE, ANY, Low, ReadOnly)
        .ignored("Java class that validates topic creation."),
    row(
        "follower.replication.throttled.rate",
        Kind::Long,
        "9223372036854775807",
        at_least(0),
        Medium,
        ClusterWide,
    )
    .applied("Maximum bytes per second that this broker fetches for throttled followers."),
    row("initial.broker.registration.timeout.ms", Kind::Int, "60000", ANY, Medium, ReadOnly)
        .not_implemented("Timeout of a broker's registration at startup."),
    row("inter.broker.listener.name", Kind::String, NONE, ANY, Medium, ReadOnly)
        .applied("Name of the listener for inter-broker traffic."),
    row("leader.imbalance.check.interval.seconds", Kind::Long, "300", at_least(1), High, ReadOnly)
        .applied("Interval between the controller's checks for leader imbalance."),
    row(
        "leader.replication.throttled.rate",
        Kind::Long,
        "9223372036854775807",
        at_least(0),
        Medium,
        ClusterWide,
    )
    .applied("Maximum bytes per second that this broker sends for throttled leaders."),
    row("mirror.metadata.refresh.interval.ms", Kind::Long, "60000", at_least(100), Medium, ClusterWide)
        .applied("Interval at which mirrors copy topic settings and ACLs."),
    row(
        "mirror.replication.throttled.rate",
        Kind::Long,
        "9223372036854775807",
        at_least(1),
        Medium,
        ClusterWide,
    )
    .applied("Bytes per second that this broker copies from the sources of all mirrors."),
    row("node.id", Kind::Int, NONE, at_least(0), High, ReadOnly)
        .applied("Id of this broker, which must be unique in the cluster."),
    row("num.replica.alter.log.dirs.threads", Kind::Int, NONE, ANY, High, ReadOnly)
        .ignored("Number of threads that move replicas between directories."),
    row("num.replica.fetchers", Kind::Int, "1", at_least(1), High, ClusterWide)
        .applied("Connections to each leader for each kind of replication traffic."),
    row("process.roles", Kind::List, NONE, Valid::OneOf(&["broker", "controller"]), High, ReadOnly)
        .applied("Roles of the node, by default both; a controller votes, and a broker holds partitions."),
    row(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        Kind::Long,
        "9223372036854775807",
        at_least(0),
        Medium,
        ClusterWide,
    )
    .applied("Bytes per second for moving replicas between directories."),
    row("replica.fetch.backoff.ms", Kind::Int, "1000", at_least(0), Medium, ReadOnly)
        .applied("Backoff before a follower retries a failed fetch."),
    row("replica.fetch.max.bytes", Kind::Int, "1048576", at_least(0), Medium, ReadOnly).applied(
        "Maximum bytes per partition in a follower's fetch. Unless you set it, it grows with the distance.",
    ),
    row("replica.fetch.min.bytes", Kind::Int, "1", ANY, High, ReadOnly)
        .applied("Minimum bytes that a follower's fetch waits for."),
    row("replica.fetch.response.max.bytes", Kind::Int, "10485760", at_least(0), Medium, ReadOnly)
        .applied("Maximum total bytes in a follower's fetch."),
    row("replica.fetch.wait.max.ms", Kind::Int, "500", ANY, High, ReadOnly)
        .applied("Maximum time a follower's fetch waits for new records."),
    row("replica.high.watermark.checkpoint.interval.ms", Kind::Long, "5000", ANY, High, ReadOnly)
        .applied("Interval between high watermark checkpoints."),
    row("replica.lag.time.max.ms", Kind::Long, "30000", ANY, High, ReadOnly)
        .applied("Time after which a follower that has not caught up leaves the ISR."),
    row("replica.selector.class", Kind::String, NONE, ANY, Medium, ReadOnly)
        .applied("A name ending in RackAwareReplicaSelector lets consumers fetch from their own rack."),
    row("replica.socket.receive.buffer.bytes", Kind::Int, "65536", ANY, High, ReadOnly)
        .ignored("Receive buffer of the sockets between brokers."),
    row("replica.socket.timeout.ms", Kind::Int, "30000", ANY, High, ReadOnly)
        .applied("Timeout of a follower's requests to its leader."),
    row("replication.quota.window.num", Kind::Int, "11", at_least(1), Low, ReadOnly)
        .ignored("Number of samples retained for replication throttling."),
    row("replication.quota.window.size.seconds", Kind::Int, "1", at_least(1), Low, ReadOnly)
        .ignored("Duration of a sample for replication throttling."),
];
