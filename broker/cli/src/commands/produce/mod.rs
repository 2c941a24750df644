//! `ottla produce` sends records from arguments, stdin or a file.

mod input;

use crate::args::ConnectArgs;
use crate::progress::Progress;
use crate::time;
use anyhow::{Context, bail};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use input::{Format, LineReader};
use ottla_client::{Acks, Delivered, Delivery, OutgoingRecord, Producer, ProducerOptions};
use ottla_records::Compression;
use std::collections::{BTreeMap, VecDeque};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const EXAMPLES: &str = "\
Examples:
  ottla produce orders 'first' 'second'               each argument is a record
  ottla produce orders < lines.txt                    each line is a record
  ottla produce orders -k customer-7 'hello' -H trace=abc
  ottla produce orders --key-separator : <<< 'customer-7:hello'
  ottla produce orders --file picture.png -k picture  the whole file is one record
  ottla produce users -k 7 --tombstone                deletes key 7 of a compacted topic
  ottla consume a --format json --until-end | ottla produce b --format json

With --format json, each line is an object as printed by `ottla consume --format json`. The fields are
value or value_base64, and optionally key or key_base64, headers, partition and timestamp.";

/// Beyond this many unacknowledged records, the command waits for the oldest one.
const MAX_IN_FLIGHT: usize = 100_000;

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
    /// Record timestamp, in Unix milliseconds or as 2026-11-22T20:15:00Z [default: now].
    #[arg(long, value_parser = time::parse)]
    timestamp: Option<i64>,
    /// Format of each input line.
    #[arg(short, long, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// Split each line into key and value at this separator.
    #[arg(long, value_name = "TEXT", conflicts_with = "key")]
    key_separator: Option<String>,
    /// Treat this value as null (a tombstone).
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Send the contents of this file as a single record.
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
    /// Milliseconds to wait for more records before sending a batch.
    #[arg(long, default_value_t = 5, value_name = "MS", help_heading = "Delivery")]
    linger: u64,
    /// Maximum batch size in bytes, before compression.
    #[arg(long, default_value_t = 262_144, help_heading = "Delivery")]
    batch_bytes: usize,
    /// Disable idempotence. Retries may then write duplicates.
    #[arg(long, help_heading = "Delivery")]
    no_idempotence: bool,
    /// Suppress progress and summary messages.
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn compression(text: &str) -> Result<Compression, String> {
    Compression::from_name(text).ok_or_else(|| "must be none, gzip, snappy, lz4 or zstd".to_owned())
}

pub(crate) async fn run(args: ProduceArgs) -> anyhow::Result<()> {
    let client = args.connect.connect().await?;
    let options = ProducerOptions {
        acks: match args.acks {
            AcksArg::All => Acks::All,
            AcksArg::Leader => Acks::Leader,
            AcksArg::None => Acks::None,
        },
        compression: args.compression,
        level: args.compression_level,
        linger: Duration::from_millis(args.linger),
        batch_bytes: args.batch_bytes.max(1),
        idempotent: !args.no_idempotence,
        ..ProducerOptions::default()
    };
    let producer = Producer::new(client, options).await?;
    let mut sender = Sender::new(&producer, args.quiet);
    let sent = send_all(&args, &mut sender).await;
    let flushed = sender.flush().await;
    sent.and(flushed)?;
    sender.report(&args.topic);
    Ok(())
}

async fn send_all(args: &ProduceArgs, sender: &mut Sender<'_>) -> anyhow::Result<()> {
    let template = template(args);
    if args.tombstone {
        return sender.send(template).await;
    }
    if let Some(path) = &args.file {
        let contents = std::fs::read(path).with_context(|| path.display().to_string())?;
        return sender.send(OutgoingRecord { value: Some(contents.into()), ..template }).await;
    }
    let reader = LineReader {
        template,
        format: args.format,
        key_separator: args.key_separator.clone(),
        null: args.null.clone(),
    };
    if !args.values.is_empty() {
        for value in &args.values {
            sender.send(reader.record(Bytes::from(value.clone()))?).await?;
        }
        return Ok(());
    }
    if std::io::stdin().is_terminal() && !args.quiet {
        eprintln!("enter one record per line; press Ctrl-D to finish");
    }
    let mut lines = input::lines();
    let mut number = 0u64;
    while let Some(line) = lines.recv().await {
        number += 1;
        let record = reader.record(line?).with_context(|| format!("line {number}"))?;
        sender.send(record).await?;
    }
    Ok(())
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
            .collect(),
        timestamp: args.timestamp,
    }
}

/// Tracks in-flight records, oldest first, and the offset ranges of delivered ones.
struct Sender<'a> {
    producer: &'a Producer,
    in_flight: VecDeque<Delivery>,
    delivered: u64,
    offsets: BTreeMap<i32, (i64, i64)>,
    progress: Progress,
    since: Instant,
    quiet: bool,
}

impl<'a> Sender<'a> {
    fn new(producer: &'a Producer, quiet: bool) -> Self {
        Self {
            producer,
            in_flight: VecDeque::new(),
            delivered: 0,
            offsets: BTreeMap::new(),
            progress: Progress::new(quiet),
            since: Instant::now(),
            quiet,
        }
    }

    async fn send(&mut self, record: OutgoingRecord) -> anyhow::Result<()> {
        self.in_flight.push_back(self.producer.send(record).await?);
        if self.in_flight.len() > MAX_IN_FLIGHT
            && let Some(oldest) = self.in_flight.pop_front()
        {
            self.record_delivery(oldest.wait().await?);
        }
        Ok(())
    }

    /// Waits for all in-flight records. An error reports the first failure and the number of failures.
    async fn flush(&mut self) -> anyhow::Result<()> {
        self.producer.flush().await;
        let (mut failed, mut first) = (0u64, None);
        while let Some(delivery) = self.in_flight.pop_front() {
            match delivery.wait().await {
                Ok(delivered) => self.record_delivery(delivered),
                Err(error) => {
                    failed += 1;
                    first.get_or_insert(error);
                }
            }
        }
        match first {
            None => Ok(()),
            Some(error) if failed == 1 => Err(error.into()),
            Some(error) => bail!("{failed} records were not delivered ({} were): {error}", self.delivered),
        }
    }

    fn record_delivery(&mut self, delivered: Delivered) {
        self.delivered += 1;
        let offset = delivered.offset;
        let range = self.offsets.entry(delivered.partition).or_insert((offset, offset));
        *range = (range.0.min(offset), range.1.max(offset));
        let (count, since) = (self.delivered, self.since);
        self.progress.show(|| {
            let rate = count as f64 / since.elapsed().as_secs_f64();
            format!("{count} records, {rate:.0} records/s")
        });
    }

    fn report(&mut self, topic: &str) {
        self.progress.clear();
        if self.quiet {
            return;
        }
        let positions: Vec<String> = self
            .offsets
            .iter()
            .filter(|(_, (first, _))| *first >= 0)
            .map(|(partition, (first, last))| {
                if first == last {
                    format!("partition {partition} offset {first}")
                } else {
                    format!("partition {partition} offsets {first} to {last}")
                }
            })
            .take(8)
            .collect();
        let more = if self.offsets.len() > 8 { ", ..." } else { "" };
        let count = crate::output::count(usize::try_from(self.delivered).unwrap_or(usize::MAX), "record");
        let positions =
            if positions.is_empty() { String::new() } else { format!(": {}{more}", positions.join(", ")) };
        eprintln!("sent {count} to {topic}{positions}");
    }
}
