//! Partition metrics, sampled from the local replicas on each scrape.

use super::exposition::Exposition;
use ottla_metadata::diagnostics::PartitionHealth;
use ottla_storage::OpenTransaction;
use ottla_types::TopicPartition;

/// The number of late transactions that a scrape names. All of them are counted.
const LATE_TRANSACTIONS_LISTED: usize = 100;
/// The usual length of a line about a partition, without the topic's name.
const LINE_BYTES: usize = 72;

/// One replica on this broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionSample<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub log_start_offset: i64,
    pub log_end_offset: i64,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    /// The total size of all segments.
    pub size_bytes: u64,
    pub segments: u64,
    /// Set if this broker leads the partition.
    pub leader: Option<LeaderSample>,
}

impl PartitionSample<'_> {
    fn series(&self) -> usize {
        ROWS.len() + self.leader.map_or(0, |_| LEADER_ROWS.len())
    }

    /// True if an alert may name the partition.
    fn is_in_trouble(&self) -> bool {
        self.last_stable_offset < self.high_watermark
            || self.leader.is_some_and(|leader| leader.health != PartitionHealth::InSync)
    }
}

/// The state of a partition that this broker leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderSample {
    pub replicas: u32,
    pub in_sync_replicas: u32,
    pub min_insync_replicas: u32,
    pub health: PartitionHealth,
    pub late_transaction: Option<OpenTransaction>,
}

/// Provides samples of the replicas on this broker.
pub trait PartitionSource: Send + Sync {
    /// Calls `visitor` for every replica, in any order. Invoked once per scrape.
    fn visit(&self, visitor: &mut dyn FnMut(&PartitionSample<'_>));

    /// False while the broker is cut off from the controller, so that its ISRs may be out of date.
    fn knows_isrs(&self) -> bool {
        true
    }
}

type Row = (&'static str, &'static str, fn(&OwnedSample) -> i64);

const ROWS: [Row; 6] = [
    ("ottla_partition_log_start_offset", "First offset of the replica.", |sample| sample.log_start_offset),
    ("ottla_partition_log_end_offset", "Offset after the replica's last record.", |sample| {
        sample.log_end_offset
    }),
    ("ottla_partition_high_watermark", "Offset up to which consumers may read.", |sample| {
        sample.high_watermark
    }),
    (
        "ottla_partition_last_stable_offset_lag",
        "Offsets that transactions withhold from read_committed.",
        |sample| sample.high_watermark - sample.last_stable_offset,
    ),
    ("ottla_partition_size_bytes", "Bytes of the replica's segments.", |sample| sample.size_bytes as i64),
    ("ottla_partition_segments", "Segments of the replica.", |sample| sample.segments as i64),
];

type LeaderRow = (&'static str, &'static str, fn(&LeaderSample) -> u32);

const LEADER_ROWS: [LeaderRow; 4] = [
    ("ottla_partition_replicas", "Replicas of a partition led here.", |leader| leader.replicas),
    ("ottla_partition_in_sync_replicas", "In-sync replicas of a partition led here.", |leader| {
        leader.in_sync_replicas
    }),
    (
        "ottla_partition_under_replicated",
        "1 if a replica of a partition led here is not in sync.",
        |leader| u32::from(leader.health != PartitionHealth::InSync),
    ),
    (
        "ottla_partition_under_min_isr",
        "1 if a partition led here has too few in-sync replicas to write.",
        |leader| u32::from(leader.health == PartitionHealth::UnderMinIsr),
    ),
];

/// An owned copy of a [`PartitionSample`]. `topic` indexes a shared list of names.
struct OwnedSample {
    topic: usize,
    partition: String,
    log_start_offset: i64,
    log_end_offset: i64,
    high_watermark: i64,
    last_stable_offset: i64,
    size_bytes: u64,
    segments: u64,
    leader: Option<LeaderSample>,
}

/// Numbers of replicas on this broker, by state.
#[derive(Default)]
struct Totals {
    replicas: u64,
    leaders: u64,
    under_replicated: u64,
    at_min_isr: u64,
    under_min_isr: u64,
    late_transaction: u64,
}

impl Totals {
    fn add(&mut self, sample: &PartitionSample<'_>) {
        self.replicas += 1;
        if let Some(leader) = &sample.leader {
            self.leaders += 1;
            self.under_replicated += u64::from(leader.health != PartitionHealth::InSync);
            self.at_min_isr += u64::from(leader.in_sync_replicas == leader.min_insync_replicas);
            self.under_min_isr += u64::from(leader.health == PartitionHealth::UnderMinIsr);
            self.late_transaction += u64::from(leader.late_transaction.is_some());
        }
    }

    fn write(&self, knows_isrs: bool, out: &mut Exposition) {
        let of_isrs = |count| knows_isrs.then_some(count);
        for (name, help, value) in [
            ("ottla_replica", "Replicas on this broker.", Some(self.replicas)),
            ("ottla_leader", "Partitions led here.", Some(self.leaders)),
            (
                "ottla_under_replicated",
                "Partitions led here with replicas out of sync.",
                of_isrs(self.under_replicated),
            ),
            (
                "ottla_at_min_isr",
                "Partitions led here whose ISR is at the minimum.",
                of_isrs(self.at_min_isr),
            ),
            ("ottla_under_min_isr", "Partitions led here that reject acks=all.", of_isrs(self.under_min_isr)),
            (
                "ottla_late_transaction",
                "Partitions led here with a late transaction.",
                Some(self.late_transaction),
            ),
        ] {
            let name = format!("{name}_partitions");
            out.family(&name, "gauge", help);
            if let Some(value) = value {
                out.sample(&name, &[], value);
            }
        }
    }
}

/// Writes the broker's totals and, with `max_bytes`, the series of as many partitions as fit into that size. The last
/// quarter of it is kept for partitions in trouble.
pub(super) fn write(source: &dyn PartitionSource, max_bytes: Option<usize>, out: &mut Exposition) {
    let mut used_bytes = 0;
    let mut totals = Totals::default();
    let mut topics: Vec<String> = Vec::new();
    let mut samples = Vec::new();
    let mut late = Vec::new();
    source.visit(&mut |sample| {
        totals.add(sample);
        if let Some(transaction) = sample.leader.and_then(|leader| leader.late_transaction)
            && late.len() < LATE_TRANSACTIONS_LISTED
        {
            late.push((TopicPartition::new(sample.topic, sample.partition), transaction));
        }
        let Some(max_bytes) = max_bytes else { return };
        if used_bytes >= if sample.is_in_trouble() { max_bytes } else { max_bytes / 4 * 3 } {
            out.left_out += sample.series();
            return;
        }
        used_bytes += sample.series() * (LINE_BYTES + sample.topic.len());
        if topics.last().is_none_or(|topic| topic != sample.topic) {
            topics.push(sample.topic.to_owned());
        }
        samples.push(OwnedSample {
            topic: topics.len() - 1,
            partition: sample.partition.to_string(),
            log_start_offset: sample.log_start_offset,
            log_end_offset: sample.log_end_offset,
            high_watermark: sample.high_watermark,
            last_stable_offset: sample.last_stable_offset,
            size_bytes: sample.size_bytes,
            segments: sample.segments,
            leader: sample.leader,
        });
    });
    totals.write(source.knows_isrs(), out);
    write_late_transactions(&late, out);
    if max_bytes.is_some() {
        write_per_partition(&topics, &samples, out);
    }
}

fn write_late_transactions(late: &[(TopicPartition, OpenTransaction)], out: &mut Exposition) {
    const NAME: &str = "ottla_late_transaction_idle_seconds";
    out.family(NAME, "gauge", "Time since the last batch of a late transaction in a partition led here.");
    for (partition, transaction) in late {
        let labels = [
            ("topic", &*partition.topic),
            ("partition", &partition.partition.to_string()),
            ("producer_id", &transaction.producer.id.to_string()),
            ("start_offset", &transaction.first_offset.to_string()),
        ];
        out.sample(NAME, &labels, transaction.idle_ms / 1_000);
    }
}

fn write_per_partition(topics: &[String], samples: &[OwnedSample], out: &mut Exposition) {
    for (name, help, value) in ROWS {
        out.family(name, "gauge", help);
        for sample in samples {
            let labels = [("topic", &*topics[sample.topic]), ("partition", &*sample.partition)];
            out.sample(name, &labels, value(sample));
        }
    }
    for (name, help, value) in LEADER_ROWS {
        out.family(name, "gauge", help);
        for sample in samples {
            if let Some(leader) = &sample.leader {
                let labels = [("topic", &*topics[sample.topic]), ("partition", &*sample.partition)];
                out.sample(name, &labels, value(leader));
            }
        }
    }
}
