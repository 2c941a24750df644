//! `ottla consume` prints records to stdout.

mod environment;
mod exec;
mod group;
mod pipe;
mod queue;
mod reader;
mod render;
mod search;

use crate::args::{ConnectArgs, seconds};
use crate::schemas::{SchemaArgs, WORKER};
use crate::time;
use anyhow::bail;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use ottla_client::Start;
use ottla_decode::{self as decode, Formats, Side};
use ottla_schemas::Reading;
use ottla_search::Filter;
use render::Renderer;
pub(crate) use render::with_contents;
use std::io::IsTerminal;
use std::sync::Arc;
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  ottla consume orders                               new records only
  ottla consume orders --from-beginning -n 10        the first ten records
  ottla consume orders --from -5 --until-end         the last five of each partition
  ottla consume orders -p 0 --from 1000
  ottla consume orders --from @2026-11-22T20:00:00Z  records since that time
  ottla consume orders --from @2h --until now -e     the records of the last two hours
  ottla consume orders --from-beginning -e --search 'value.total>200'
  ottla consume orders --group audit                 continue where this consumer group has stopped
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
const POSITION_OPTIONS: [&str; 8] =
    ["partition", "from", "from_beginning", "until", "until_end", "search", "committed", "group"];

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
    /// markers count too), or @TIME, such as @2026-11-22T20:15:00Z, @8:00 or @3d [default: end, or beginning with
    /// --until].
    #[arg(long, value_name = "POSITION", value_parser = from, allow_hyphen_values = true)]
    from: Option<StartPosition>,
    /// Start at the earliest available offset.
    #[arg(long, conflicts_with = "from")]
    from_beginning: bool,
    /// Print only records with a timestamp before this time or age. Implies --until-end, because an older record
    /// can follow a newer one.
    #[arg(long, value_name = "TIME", value_parser = until)]
    until: Option<i64>,
    /// Print only records that match this search, which is written as in the console.
    #[arg(long, value_name = "SEARCH", value_parser = Filter::parse, allow_hyphen_values = true)]
    search: Option<Filter>,
    /// Join this consumer group, and commit the records that are printed. --from applies to partitions without a
    /// committed offset.
    #[arg(short, long, short_alias = 'G', value_name = "GROUP", value_parser = NonEmptyStringValueParser::new(),
        conflicts_with_all = ["partition", "until", "search"])]
    group: Option<String>,
    /// Exit after this many records.
    #[arg(short = 'n', long, visible_alias = "count", value_name = "N")]
    max_messages: Option<u64>,
    /// Exit on reaching the end offsets that the partitions had at startup.
    #[arg(short = 'e', long)]
    until_end: bool,
    /// Exit if no record arrives for this time, in seconds or with a unit. The exit code is 1 if records remain, or
    /// --count is not reached.
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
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
        self.queue.is_some() || self.group.is_some()
    }

    fn start(&self) -> StartPosition {
        let from_beginning = self.from_beginning || self.until.is_some();
        self.from.unwrap_or(StartPosition::At(if from_beginning { Start::Beginning } else { Start::End }))
    }

    const fn stops_at_end(&self) -> bool {
        self.until_end || self.until.is_some()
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
        let mut reading =
            Reading::new(self.topics.first().map_or("", String::as_str), formats, registry, MAX_JSON_BYTES);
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

/// Takes the mark that `--from` needs too.
fn until(text: &str) -> Result<i64, String> {
    time::parse_time_or_age(text.strip_prefix('@').unwrap_or(text))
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
    let renderer = args.renderer().await?;
    match (&args.queue, &args.group) {
        (Some(queue), _) => queue::run(&args, queue, renderer).await,
        (None, Some(group)) => group::run(&args, group, renderer).await,
        (None, None) => search::run(&args, renderer).await,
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
