//! `ottla consume` prints records to stdout.

mod environment;
mod exec;
mod pipe;
mod queue;
mod render;

use crate::args::ConnectArgs;
use crate::output::{self, note};
use crate::progress::Progress;
use crate::schemas::{SchemaArgs, WORKER};
use crate::time;
use anyhow::{Context, bail, ensure};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use ottla_admin::text::abbreviate;
use ottla_client::{Admin, Client, Consumer, ConsumerOptions, Isolation, OffsetSpec, Start};
use ottla_decode::{self as decode, Formats, Side};
use ottla_schemas::Reading;
use ottla_types::TopicPartition;
use render::Renderer;
pub(crate) use render::with_contents;
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::sync::Arc;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  ottla consume orders                               new records only
  ottla consume orders --from-beginning -n 10        the first ten records
  ottla consume orders --from -5 --until-end         the last five of each partition
  ottla consume orders -p 0 --from 1000
  ottla consume orders --from @2026-11-22T20:00:00Z  records since that time
  ottla consume orders --keys --headers --offsets
  ottla consume orders --format json | jq .value
  ottla consume orders --keys --decode               binary numbers and escaped JSON as text
  ottla consume orders --format '%p:%o %k=%v\\n'
  ottla consume orders --queue packers               share the records with other consumers
  ottla consume jobs --queue jobs -j 4 --exec ./job  work on four jobs at once

Placeholders: %t topic, %p partition, %o offset, %k key, %v value, %h headers, %T timestamp in milliseconds, \
%d date and time, %K and %V key and value size (-1 if null), %% a percent sign, and \\n, \\t, \\0.

On a terminal, control characters in records are escaped. A pipe or a file gets the exact bytes.";

/// A key or a value with a schema stays bytes if its JSON would be larger.
const MAX_JSON_BYTES: usize = 256 << 20;
const INTERRUPTED: &str = "interrupted";
const TIMED_OUT: &str = "--timeout has passed";
/// A share group decides these for all of its members.
const POSITION_OPTIONS: [&str; 5] = ["partition", "from", "from_beginning", "until_end", "committed"];

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ConsumeArgs {
    /// Topics to read from.
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Read only these partitions (comma-separated).
    #[arg(short, long, value_delimiter = ',')]
    partition: Vec<i32>,
    /// Start position: `beginning`, `end`, an offset, -N for the last N offsets of each partition (transaction
    /// markers count too), or @TIME (a Unix time or 2026-11-22T20:15:00Z).
    #[arg(long, value_name = "POSITION", default_value = "end", value_parser = from, allow_hyphen_values = true)]
    from: StartPosition,
    /// Start at the earliest available offset.
    #[arg(long, conflicts_with = "from")]
    from_beginning: bool,
    /// Exit after this many records.
    #[arg(short = 'n', long, visible_alias = "count", value_name = "N")]
    max_messages: Option<u64>,
    /// Exit on reaching the end offsets that the partitions had at startup.
    #[arg(short = 'e', long)]
    until_end: bool,
    /// Exit if no record arrives for this many seconds. The exit code is 1 if records remain, or --count is not reached.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<Duration>,
    /// Output format: `text`, `json` or a template (see below).
    #[arg(short, long, default_value = "text", value_parser = render::format)]
    format: render::Format,
    /// Print each record's key before its value.
    #[arg(long, help_heading = "Text")]
    keys: bool,
    /// Print each record's headers.
    #[arg(long, help_heading = "Text")]
    headers: bool,
    /// Print each record's partition and offset.
    #[arg(long, help_heading = "Text")]
    offsets: bool,
    /// Print each record's timestamp.
    #[arg(long, help_heading = "Text")]
    timestamps: bool,
    /// Placeholder for a null key or value. Also applies to templates.
    #[arg(long, default_value = "null", help_heading = "Text")]
    null: String,
    /// Print keys, values and headers as the console shows them: Avro and Protobuf as JSON, binary numbers as
    /// digits, and other binary data as hex. The options for schemas imply this.
    #[arg(long, help_heading = "Decoding")]
    decode: bool,
    /// Decode keys as auto, text, integer, float or hex. Implies --decode.
    #[arg(long, value_name = "FORMAT", conflicts_with = "key_source", help_heading = "Decoding")]
    key_as: Option<decode::Format>,
    /// Decode values as auto, text, integer, float or hex. Implies --decode.
    #[arg(long, value_name = "FORMAT", conflicts_with = "value_source", help_heading = "Decoding")]
    value_as: Option<decode::Format>,
    /// Skip aborted and open transactions (isolation.level=read_committed).
    #[arg(long)]
    committed: bool,
    /// Take records from this share group, and accept each once it is printed and, in a pipe, read.
    #[arg(long, value_name = "GROUP", value_parser = NonEmptyStringValueParser::new(), help_heading = "Queue",
        conflicts_with_all = POSITION_OPTIONS)]
    queue: Option<String>,
    /// Run this shell command for each record, with the value or the --format on stdin. Exit code 0 accepts the
    /// record, 65 rejects it, and others release it for a retry.
    #[arg(long, value_name = "COMMAND", value_parser = NonEmptyStringValueParser::new(), help_heading = "Queue",
        requires = "queue", conflicts_with_all = POSITION_OPTIONS,
        conflicts_with_all = ["keys", "headers", "offsets", "timestamps", "null"])]
    exec: Option<String>,
    /// Run this many commands at once, each as a member of the group.
    #[arg(short = 'j', long, value_name = "N", default_value_t = 1, requires = "exec", help_heading = "Queue",
        value_parser = clap::value_parser!(u16).range(1..=200))]
    concurrency: u16,
    /// Stop a command after this time and release its record, or `none` [default: 1h, or the lock if that is longer].
    #[arg(long, value_name = "DURATION", value_parser = time_limit, requires = "exec", help_heading = "Queue")]
    time_limit: Option<Duration>,
    /// Suppress progress and summary messages.
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    schemas: SchemaArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

impl ConsumeArgs {
    pub(crate) fn handles_signals(&self) -> bool {
        self.queue.is_some()
    }

    /// Fails if the command has ended for this `cause` with fewer records than `--count`.
    fn ensure_count(&self, seen: u64, cause: &str) -> anyhow::Result<()> {
        match self.max_messages {
            Some(count) if seen < count => bail!("{cause} after {seen} of {count} records"),
            _ => Ok(()),
        }
    }

    async fn reading(&self) -> anyhow::Result<Reading> {
        let formats =
            Formats { key: self.key_as.unwrap_or_default(), value: self.value_as.unwrap_or_default() };
        let registry = self.schemas.registry(&self.connect)?.map(Arc::new);
        let mut reading = Reading::new(formats, registry, MAX_JSON_BYTES);
        for side in [Side::Key, Side::Value] {
            if let Some(file) = self.schemas.file(side) {
                let compiled = file.compile(WORKER).await.map_err(anyhow::Error::msg)?;
                reading.decoder.use_file(side, Ok(compiled));
            }
        }
        Ok(reading)
    }

    async fn renderer(&self) -> anyhow::Result<Renderer> {
        let decodes =
            self.decode || self.key_as.is_some() || self.value_as.is_some() || self.schemas.is_any_set();
        Ok(Renderer {
            reading: if decodes { Some(self.reading().await?) } else { None },
            warned: Default::default(),
            format: self.format.clone(),
            keys: self.keys,
            headers: self.headers,
            offsets: self.offsets,
            timestamps: self.timestamps,
            null: self.null.clone(),
            escapes: self.exec.is_none() && std::io::stdout().is_terminal(),
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartPosition {
    At(Start),
    BeforeEnd(i64),
}

fn from(text: &str) -> Result<StartPosition, String> {
    if let Some(time) = text.strip_prefix('@') {
        return Ok(StartPosition::At(Start::Timestamp(time::parse_position(time)?)));
    }
    match (text, text.parse::<i64>()) {
        ("beginning" | "start" | "earliest", _) => Ok(StartPosition::At(Start::Beginning)),
        ("end" | "latest", _) => Ok(StartPosition::At(Start::End)),
        (_, Ok(offset @ 0..)) => Ok(StartPosition::At(Start::Offset(offset))),
        (_, Ok(negative)) => Ok(StartPosition::BeforeEnd(negative.saturating_neg())),
        _ => Err("must be beginning, end, an offset, -N or @TIME".to_owned()),
    }
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds =
        text.parse::<f64>().ok().filter(|seconds| *seconds >= 0.0).ok_or("must be a number of seconds")?;
    Ok(Duration::from_secs_f64(seconds.min(1e9)))
}

fn time_limit(text: &str) -> Result<Duration, String> {
    if text == "none" {
        return Ok(Duration::MAX);
    }
    match time::parse_duration(text)? {
        0 => Err("must be longer than 0, or none".to_owned()),
        ms => Ok(Duration::from_millis(ms.unsigned_abs())),
    }
}

pub(crate) async fn run(args: Box<ConsumeArgs>) -> anyhow::Result<()> {
    let mut renderer = args.renderer().await?;
    if let Some(group) = &args.queue {
        return queue::run(&args, group, renderer).await;
    }
    if let (StartPosition::At(Start::Timestamp(time_ms)), false) = (args.from, args.quiet) {
        note!("reading from {}", time::format(time_ms));
    }
    let client = args.connect.connect().await?;
    let isolation = if args.committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
    let options = ConsumerOptions { isolation, ..ConsumerOptions::default() };
    let mut reader = Reader {
        consumer: Consumer::new(client.clone(), options),
        ends: BTreeMap::new(),
        seen: 0,
        progress: Progress::beside_output(args.quiet),
    };
    reader.assign(&client, &args, isolation).await?;
    let read = tokio::select! {
        read = reader.read(&args, &mut renderer) => read,
        _ = tokio::signal::ctrl_c() => if args.until_end {
            Err(reader.unfinished(INTERRUPTED))
        } else {
            args.ensure_count(reader.seen, INTERRUPTED)
        },
        () = output::closed() => return Ok(()),
    };
    read?;
    if !args.quiet {
        note!("{}", output::count(usize::try_from(reader.seen).unwrap_or(usize::MAX), "record"));
    }
    Ok(())
}

struct Reader {
    consumer: Consumer,
    /// The end offsets at startup; empty without `--until-end` and `--timeout`.
    ends: BTreeMap<(String, i32), i64>,
    seen: u64,
    progress: Progress,
}

impl Reader {
    async fn assign(
        &mut self,
        client: &Client,
        args: &ConsumeArgs,
        isolation: Isolation,
    ) -> anyhow::Result<()> {
        let admin = Admin::new(client.clone());
        let from = if args.from_beginning { StartPosition::At(Start::Beginning) } else { args.from };
        let mut partitions = Vec::new();
        for (topic, described) in admin.describe_topics(&args.topics).await? {
            let described =
                described.with_context(|| format!("cannot read {topic:?} (see `ottla topic list`)"))?;
            let all: Vec<i32> = described.partitions.iter().map(|partition| partition.index).collect();
            if let Some(missing) = args.partition.iter().find(|requested| !all.contains(requested)) {
                bail!(
                    "partition {missing} does not exist: topic {topic:?} has {}",
                    output::count(all.len(), "partition")
                );
            }
            let indexes = if args.partition.is_empty() { &all } else { &args.partition };
            partitions.extend(indexes.iter().map(|index| TopicPartition::new(&topic, *index)));
        }
        let needs_ends = args.until_end || args.timeout.is_some();
        let ends = match (needs_ends, from) {
            (false, StartPosition::At(_)) => BTreeMap::new(),
            _ => admin.offsets(&partitions, OffsetSpec::Latest, isolation).await?,
        };
        match from {
            StartPosition::At(start) => self.consumer.assign_all(&partitions, start).await?,
            StartPosition::BeforeEnd(records) => {
                for (at, first) in admin.offsets(&partitions, OffsetSpec::Earliest, isolation).await? {
                    let start = Start::Offset((ends[&at] - records).max(first));
                    self.consumer.assign(&at.topic, at.partition, start).await?;
                }
            }
        }
        if needs_ends {
            self.ends.extend(ends.into_iter().map(|(at, end)| ((at.topic, at.partition), end)));
        }
        if args.until_end {
            self.drop_finished();
        }
        Ok(())
    }

    /// Names the offsets that existed at startup and have not been fetched.
    fn unread(&self) -> Vec<String> {
        let unread = self.consumer.positions().filter_map(|(topic, partition, offset)| {
            let end = *self.ends.get(&(topic.to_owned(), partition))?;
            (offset < end).then(|| format!("offsets {offset} to {} of {topic}-{partition}", end - 1))
        });
        unread.collect()
    }

    fn unfinished(&self, cause: &str) -> anyhow::Error {
        let unread = self.unread();
        let rest = if unread.is_empty() { "the last records".to_owned() } else { abbreviate(&unread) };
        anyhow::anyhow!("{cause} after {}; not read: {rest}", output::count(self.seen as usize, "record"))
    }

    /// Stops reading partitions whose end is reached.
    fn drop_finished(&mut self) {
        let done: Vec<(String, i32)> = self
            .consumer
            .positions()
            .filter(|(topic, partition, offset)| {
                self.ends.get(&((*topic).to_owned(), *partition)).is_some_and(|end| *offset >= *end)
            })
            .map(|(topic, partition, _)| (topic.to_owned(), partition))
            .collect();
        for (topic, partition) in done {
            self.consumer.finish(&topic, partition);
        }
    }

    async fn read(&mut self, args: &ConsumeArgs, renderer: &mut Renderer) -> anyhow::Result<()> {
        let mut out = std::io::BufWriter::with_capacity(1 << 16, std::io::stdout());
        while !(args.until_end && self.consumer.is_idle()) {
            if args.max_messages.is_some_and(|max| self.seen >= max) {
                break;
            }
            let wait = args.timeout.unwrap_or(Duration::from_secs(3600));
            let Some(fetched) = self.consumer.poll(wait).await? else {
                if args.timeout.is_none() {
                    continue;
                }
                // A quota or a missing leader is as silent as the end of a log.
                ensure!(self.unread().is_empty(), self.unfinished(TIMED_OUT));
                return if args.until_end { Ok(()) } else { args.ensure_count(self.seen, TIMED_OUT) };
            };
            let end = self
                .ends
                .get(&(fetched.topic.clone(), fetched.partition))
                .copied()
                .filter(|_| args.until_end);
            for record in &fetched.records {
                if args.max_messages.is_some_and(|max| self.seen >= max)
                    || end.is_some_and(|end| record.offset >= end)
                {
                    break;
                }
                renderer.prepare(record).await;
                renderer.write(&mut out, &fetched.topic, fetched.partition, record)?;
                self.seen += 1;
            }
            out.flush()?;
            let seen = self.seen;
            self.progress.show(|| format!("{seen} records"));
            if args.until_end {
                self.drop_finished();
            }
        }
        Ok(out.flush()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_positions_are_parsed() {
        assert_eq!(from("beginning"), Ok(StartPosition::At(Start::Beginning)));
        assert_eq!(from("12"), Ok(StartPosition::At(Start::Offset(12))));
        assert_eq!(from("-5"), Ok(StartPosition::BeforeEnd(5)));
        assert_eq!(from("@0"), Ok(StartPosition::At(Start::Timestamp(0))));
        assert!(from("@20270105").is_err());
        assert_eq!(from("@1970-01-02"), Ok(StartPosition::At(Start::Timestamp(86_400_000))));
        assert!(from("soon").is_err());
    }
}
