//! `ottla produce` sends records from arguments, stdin or a file.

mod deliveries;
mod encoding;
mod input;
mod json;
mod placement;

use crate::args::ConnectArgs;
use crate::exit::Usage;
use crate::input::{StdinLines, read_bytes};
use crate::output::note;
use crate::schemas::SchemaArgs;
use crate::time;
use anyhow::{Context, bail};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use deliveries::{Deliveries, Sent};
use encoding::Encoding;
use input::{Format, LineReader};
use ottla_client::{
    Acks, Admin, Client, ClientError, ConfigResource, OutgoingRecord, Producer, ProducerOptions,
};
use ottla_records::Compression;
use ottla_records::delivery::DELIVER_AFTER;
use ottla_types::ErrorCode;
use ottla_types::share::QUEUE_TOPIC_DEFAULT;
use placement::{PartitionerArg, Placement};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::mpsc;

const EXAMPLES: &str = "\
Examples:
  ottla produce orders 'first' 'second'               each argument is a record
  ottla produce orders < lines.txt                    each line is a record
  ottla produce orders -k customer-7 'hello' -H trace=abc
  ottla produce orders --key-separator : <<< 'customer-7:hello'
  ottla produce orders --file picture.png -k picture  the whole file is one record
  ottla produce users -k 7 --tombstone                deletes key 7 of a compacted topic
  ottla consume a --from-beginning -e --committed -f json | ottla produce b -f json --repartition

With --format json, each line is an object as printed by `ottla consume --format json`. The fields \
are value or value_base64, and optionally key or key_base64, headers, partition and timestamp. \
To store JSON events as they are, use the default format.";

/// Beyond this many unacknowledged records, the command waits for the oldest one.
const MAX_IN_FLIGHT: usize = 30_000;
/// The size of the producer's buffer, which a record must fit into.
const MAX_RECORD_BYTES: usize = 32 << 20;
/// In JSON, one byte of a record can take six.
const MAX_LINE_BYTES: usize = 8 * MAX_RECORD_BYTES;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum AcksArg {
    /// Wait for all in-sync replicas.
    All,
    /// Wait for the leader only.
    #[value(name = "1", alias = "leader")]
    Leader,
    /// Do not wait for an acknowledgement.
    #[value(name = "0", alias = "none")]
    None,
}

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ProduceArgs {
    /// Topic to write to.
    topic: String,
    /// Record values. If omitted, each line of stdin is a record.
    #[arg(value_name = "VALUE", conflicts_with_all = ["file", "tombstone"])]
    values: Vec<String>,
    /// Key for records that do not specify their own.
    #[arg(short, long)]
    key: Option<String>,
    /// Add a header to every record. Can be repeated.
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", value_parser = crate::args::key_value)]
    headers: Vec<(String, String)>,
    /// Write to this partition [default: chosen by key].
    #[arg(short, long)]
    partition: Option<i32>,
    /// How a key selects its partition [default: auto with --tombstone, --null or a schema for keys, and otherwise
    /// murmur2].
    #[arg(long, value_enum, conflicts_with = "partition")]
    partitioner: Option<PartitionerArg>,
    /// Ignore the partition field of JSON lines, as for a copy to a topic with fewer partitions.
    #[arg(long)]
    repartition: bool,
    /// Record timestamp, as a Unix time or as 2026-11-22T20:15:00Z [default: now].
    #[arg(long, value_parser = time::parse)]
    timestamp: Option<i64>,
    /// Make queues deliver the records this much later, as in 30s or 2h.
    #[arg(long, value_name = "DURATION", value_parser = time::parse_duration, conflicts_with = "timestamp")]
    delay: Option<i64>,
    /// Format of each input line.
    #[arg(short, long, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// Split each line into key and value at this separator.
    #[arg(long, value_name = "TEXT", conflicts_with = "key")]
    key_separator: Option<String>,
    /// Treat this value as null (a tombstone).
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Send the contents of this file, or of stdin if it is `-`, as a single record.
    #[arg(long)]
    file: Option<PathBuf>,
    /// Send a record with a null value, which deletes its key from a compacted topic.
    #[arg(long, requires = "key", conflicts_with = "file")]
    tombstone: bool,
    /// Acknowledgements required for each write.
    #[arg(long, value_enum, default_value_t = AcksArg::All, help_heading = "Delivery")]
    acks: AcksArg,
    /// Compression codec: none, gzip, snappy, lz4 or zstd.
    #[arg(short = 'z', long, default_value = "none", value_parser = compression, help_heading = "Delivery")]
    compression: Compression,
    /// Compression level; the valid range depends on the codec.
    #[arg(long, help_heading = "Delivery", allow_negative_numbers = true)]
    compression_level: Option<i32>,
    /// Time to wait for more records before sending a batch, in milliseconds or with a unit.
    #[arg(long, default_value = "5ms", value_name = "DURATION", value_parser = crate::args::milliseconds, help_heading = "Delivery")]
    linger: Duration,
    /// Maximum batch size in bytes, before compression.
    #[arg(long, default_value_t = 262_144, help_heading = "Delivery")]
    batch_bytes: usize,
    /// Disable idempotence. Retries may then write duplicates.
    #[arg(long, help_heading = "Delivery")]
    no_idempotence: bool,
    /// Suppress progress and summary messages.
    #[arg(short, long)]
    quiet: bool,
    /// Encode each value from JSON with the latest schema of this subject, or with the schema id:NUMBER.
    #[arg(long, value_name = "SUBJECT", group = "value_source", help_heading = "Schemas")]
    schema: Option<String>,
    /// Encode each key in the same way.
    #[arg(long, value_name = "SUBJECT", group = "key_source", help_heading = "Schemas")]
    key_schema: Option<String>,
    #[command(flatten)]
    schemas: SchemaArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn compression(text: &str) -> Result<Compression, String> {
    Compression::from_name(text).ok_or_else(|| "must be none, gzip, snappy, lz4 or zstd".to_owned())
}

pub(crate) async fn run(args: ProduceArgs) -> anyhow::Result<()> {
    check_usage(&args)?;
    let encoding = Encoding::load(&args).await?;
    let client = args.connect.connect().await?;
    if args.delay.is_some() {
        require_delays(&client, &args.topic).await?;
    }
    let placement = Placement::choose(&client, &args).await?;
    if let Some(timestamp_ms) = args.timestamp.filter(|_| !args.quiet) {
        note!("the records get the timestamp {}", time::format(timestamp_ms));
    }
    let options = ProducerOptions {
        acks: match args.acks {
            AcksArg::All => Acks::All,
            AcksArg::Leader => Acks::Leader,
            AcksArg::None => Acks::None,
        },
        compression: args.compression,
        level: args.compression_level,
        linger: args.linger,
        batch_bytes: args.batch_bytes.max(1),
        buffer_bytes: MAX_RECORD_BYTES,
        idempotent: !args.no_idempotence,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(client, options).await?;
    let (sent, in_flight) = mpsc::channel(MAX_IN_FLIGHT);
    let is_typed = args.reads_lines() && std::io::stdin().is_terminal();
    if is_typed && !args.quiet {
        note!("enter one record per line; press Ctrl-D to finish");
    }
    let mut deliveries = Deliveries::new(args.quiet || is_typed);
    let sending = async { Ok(Sender { args: &args, encoding, placement, producer, sent }.run().await) };
    let (input, ()) = tokio::try_join!(sending, deliveries.collect(in_flight))?;
    let summary = deliveries.finish(input, &args.topic)?;
    if !args.quiet {
        note!("{summary}");
    }
    Ok(())
}

impl ProduceArgs {
    fn reads_lines(&self) -> bool {
        self.values.is_empty() && self.file.is_none() && !self.tombstone
    }
}

/// Refuses options that the chosen input would ignore.
/// The brokers take the header for an ordinary one in a topic without delays, whose jobs would then run at once.
async fn require_delays(client: &Client, topic: &str) -> anyhow::Result<()> {
    let (key, default) = QUEUE_TOPIC_DEFAULT;
    let admin = Admin::new(client.clone());
    match admin.describe_configs(&ConfigResource::topic(topic), Some(&[key.to_owned()]), false).await {
        Ok(entries) if entries.iter().any(|entry| entry.value.as_deref() != Some("0")) => {}
        // A producer needs no such permission, and the topic of a declared queue refuses a delay that it cannot keep.
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            note!("note: whether topic {topic:?} allows delays was not checked: {error}");
        }
        Err(error) => {
            return Err(error).context("--delay needs a topic that exists; see `ottla queue create`");
        }
        Ok(_) => {
            bail!("topic {topic:?} allows no delays; run `ottla config set topic/{topic} {key}={default}`")
        }
    }
    Ok(())
}

fn check_usage(args: &ProduceArgs) -> anyhow::Result<()> {
    let (is_json, has_text_options) =
        (args.format == Format::Json, args.key_separator.is_some() || args.null.is_some());
    if args.key_separator.as_deref() == Some("") {
        bail!(Usage("--key-separator must not be empty"));
    }
    if is_json && has_text_options {
        bail!(Usage("--key-separator and --null do not apply to --format json"));
    }
    if is_json && args.delay.is_some() {
        bail!(Usage(
            "--delay would count from the timestamps of JSON lines; give them the header ottla-deliver-at"
        ));
    }
    if args.file.is_some() && (is_json || has_text_options) {
        bail!(Usage("--file sends one record as it is; to parse the file's lines, use `< FILE` instead"));
    }
    Ok(())
}

/// Passes the input to the producer, and each pending result to [`Deliveries`].
struct Sender<'a> {
    args: &'a ProduceArgs,
    encoding: Encoding,
    placement: Option<Placement>,
    producer: Producer,
    sent: mpsc::Sender<Sent>,
}

impl Sender<'_> {
    /// Sends until the input ends, a line is invalid or a failed delivery closes the channel.
    async fn run(self) -> anyhow::Result<()> {
        let input = tokio::select! {
            biased;
            () = self.sent.closed() => Ok(()),
            input = self.send_all() => input,
        };
        self.producer.flush().await;
        input
    }

    async fn send_all(&self) -> anyhow::Result<()> {
        let args = self.args;
        let reader = LineReader {
            template: template(args),
            format: args.format,
            key_separator: args.key_separator.clone(),
            null: args.null.clone(),
            repartition: args.repartition,
        };
        if args.reads_lines() {
            return self.send_lines(&reader).await;
        }
        if args.values.is_empty() {
            let value = args.file.as_deref().map(|path| read_bytes(path, MAX_RECORD_BYTES)).transpose()?;
            return self.send(self.encoding.apply(OutgoingRecord { value, ..reader.template })?, None).await;
        }
        let records =
            args.values.iter().map(|value| self.encoding.apply(reader.record(value.clone().into())?));
        for record in records.collect::<Result<Vec<_>, _>>()? {
            self.send(record, None).await?;
        }
        Ok(())
    }

    async fn send_lines(&self, reader: &LineReader) -> anyhow::Result<()> {
        let mut lines = StdinLines::new(MAX_LINE_BYTES);
        for number in 1.. {
            let place = || format!("line {number}");
            let Some(line) = lines.next().await.with_context(place)? else { break };
            if !reader.skips(&line) {
                let record = reader.record(line).and_then(|record| self.encoding.apply(record));
                self.send(record.with_context(place)?, Some(number)).await.with_context(place)?;
            }
        }
        Ok(())
    }

    async fn send(&self, mut record: OutgoingRecord, line: Option<u64>) -> anyhow::Result<()> {
        let slot = match self.sent.try_reserve() {
            Ok(slot) => slot,
            Err(_) => Box::pin(self.sent.reserve()).await?,
        };
        let names_partition = record.partition != self.args.partition;
        if let Some(placement) = &self.placement {
            placement.place(&mut record)?;
        }
        match self.producer.send(record).await {
            Err(ClientError::Misuse(reason)) if names_partition && reason.contains("partition") => {
                bail!("{reason}; add --repartition to choose partitions by key")
            }
            delivery => slot.send(Sent { line, delivery: delivery? }),
        }
        Ok(())
    }
}

fn template(args: &ProduceArgs) -> OutgoingRecord {
    OutgoingRecord {
        topic: args.topic.clone(),
        partition: args.partition,
        key: args.key.clone().map(Bytes::from),
        value: None,
        headers: args
            .headers
            .iter()
            .map(|(name, value)| (name.clone(), Some(value.clone().into())))
            .chain(args.delay.map(|ms| (DELIVER_AFTER.to_owned(), Some(ms.to_string().into()))))
            .collect(),
        timestamp: args.timestamp,
    }
}
