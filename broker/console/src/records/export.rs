//! Sends all matches of a search as a file, one partition after the other.
//!
//! The file is never held in memory. If the export cannot be completed, its response breaks off, so that the
//! browser reports a failed download instead of keeping a part.

use super::query::{Query, Start};
use super::reader::Reader;
use super::scan::Seen;
use super::{SEND_TIMEOUT, csv, session_ended};
use crate::error::{Error, Result};
use crate::http::response::{self, Response};
use crate::visit::Visit;
use bytes::Bytes;
use ottla_admin::time;
use ottla_decode::Decoded;
use ottla_decode::record::Readable;
use ottla_search::Unsearched;
use serde_json::{Map, Value, json};
use std::ops::{ControlFlow, Range};
use tokio::sync::mpsc;

const CHUNK_BYTES: usize = 1 << 20;
/// The text of a record can take several times its size.
const MAX_RECORD_BYTES: usize = 1 << 20;
/// A header counts with this size in addition, for the JSON around it.
const HEADER_BYTES: usize = 32;
const TOO_LARGE: &str = "The record is too large for an export. Download it from its page.";

#[derive(Clone, Copy)]
enum FileType {
    Csv,
    JsonLines,
}

struct Export {
    reader: Reader,
    query: Query,
    file_type: FileType,
    /// `None` marks the end of a complete file.
    chunks: mpsc::Sender<Option<Bytes>>,
}

pub async fn start(visit: &Visit, topic: &str) -> Result<Response> {
    let extension = visit.params.text("format");
    let (file_type, content_type) = match extension {
        "csv" => (FileType::Csv, "text/csv; charset=utf-8"),
        "jsonl" => (FileType::JsonLines, "application/x-ndjson"),
        _ => return Err(visit.params.invalid("format")),
    };
    let query = Query::parse(visit.params.clone())?;
    if query.start == Start::Live {
        return Err(Error::invalid(
            "A live tail has no end, so it cannot be exported. Choose another start.",
        ));
    }
    let app = visit.app.clone();
    let slot = app.searches.take(visit.who.clone(), app.gateway.memory().console_searches())?;
    let mut reader = Reader::open(&app, &visit.who, topic, query.partition, query.formats).await?;
    let ranges = query.ranges(&mut reader).await;
    if let Some(gap) = reader.warnings().next() {
        return Err(Error::unavailable(format!("The export would be incomplete. {gap}")));
    }
    let (chunks, receiver) = mpsc::channel(1);
    let export = Export { reader, query, file_type, chunks: chunks.clone() };
    let name = topic.to_owned();
    tokio::task::spawn_local(async move {
        tokio::select! {
            () = chunks.closed() => {}
            () = session_ended(&app, &slot) => {}
            ended = export.run(ranges) => if let Err(error) = ended {
                tracing::warn!(topic = name, error = error.message, "an export of records broke off");
            },
        }
    });
    Ok(response::attachment(response::chunks(content_type, receiver), &format!("{topic}.{extension}")))
}

impl Export {
    async fn run(mut self, ranges: Vec<(i32, Range<i64>)>) -> Result<()> {
        if matches!(self.file_type, FileType::Csv) {
            self.send(Some(csv::HEADING.into())).await?;
        }
        for (partition, mut unread) in ranges {
            while !unread.is_empty() {
                let chunk = self.read_chunk(partition, &mut unread).await?;
                self.send(Some(chunk.into())).await?;
            }
        }
        let gaps: String =
            self.query.warnings(&self.reader).iter().map(|gap| self.file_type.note(gap)).collect();
        self.send(Some(gaps.into())).await?;
        self.send(None).await
    }

    /// Advances `unread` by at least one offset.
    async fn read_chunk(&mut self, partition: i32, unread: &mut Range<i64>) -> Result<String> {
        let mut chunk = String::new();
        let mut next_offset = unread.end;
        let topic = self.reader.topic.clone();
        let mut unsearched = Unsearched::default();
        let mut append = |seen: Seen<'_>| {
            if self.query.selects(partition, &seen, &mut unsearched) {
                chunk += &self.file_type.line(&topic, partition, &seen);
            }
            if chunk.len() < CHUNK_BYTES && unsearched.is_empty() {
                return ControlFlow::Continue(());
            }
            next_offset = seen.offset + 1;
            ControlFlow::Break(())
        };
        self.reader.read(partition, unread, &mut append).await?;
        if let Some(reason) = unsearched.report() {
            return Err(Error::unavailable(reason));
        }
        unread.start = next_offset;
        Ok(chunk)
    }

    async fn send(&self, chunk: Option<Bytes>) -> Result<()> {
        let sent = self.chunks.send_timeout(chunk, SEND_TIMEOUT).await;
        sent.map_err(|_| Error::unavailable("The browser did not keep up."))
    }
}

impl FileType {
    fn line(self, topic: &str, partition: i32, seen: &Seen<'_>) -> String {
        let record = seen.record;
        let header_bytes = HEADER_BYTES.saturating_mul(record.header_count as usize);
        let fits = record.encoded.len().saturating_add(header_bytes) <= MAX_RECORD_BYTES;
        let has_contents = fits && !seen.batch.is_control();
        let contents =
            has_contents.then(|| Readable::new(record.key, record.value, record.headers(), seen.decoder));
        let notes = seen.label.into_iter().chain((!fits).then_some(TOO_LARGE)).map(str::to_owned).collect();
        match self {
            Self::Csv => csv_line(partition, seen, contents, notes),
            Self::JsonLines => json_line(topic, partition, seen, contents, notes),
        }
    }

    /// A line that belongs to no record.
    fn note(self, text: &str) -> String {
        match self {
            Self::Csv => format!(",,,,,,{}\r\n", csv::cell(text.as_bytes())),
            Self::JsonLines => format!("{}\n", json!({"note": text})),
        }
    }
}

/// Indented JSON stays JSON, which it would not with escaped line breaks.
fn csv_cell(part: &Decoded<'_>) -> String {
    part.valid_json().map_or_else(|| csv::cell(&part.text()), |json| csv::cell(json.trim().as_bytes()))
}

fn csv_line(
    partition: i32,
    seen: &Seen<'_>,
    contents: Option<Readable<'_>>,
    mut notes: Vec<String>,
) -> String {
    let cell = |part: &Option<Decoded<'_>>| part.as_ref().map(csv_cell).unwrap_or_default();
    let mut cells: [String; 3] = Default::default();
    if let Some(contents) = contents {
        cells =
            [cell(&contents.key), cell(&contents.value), csv::cell(contents.headers_to_json().as_bytes())];
        notes
            .extend(contents.failures().map(|(part, reason)| format!("The {part} is hex, because {reason}")));
    }
    let note = if notes.is_empty() { String::new() } else { csv::cell(notes.join(". ").as_bytes()) };
    format!("{},{partition},{},{},{note}\r\n", time::format(seen.time_ms), seen.offset, cells.join(","))
}

fn json_line(
    topic: &str,
    partition: i32,
    seen: &Seen<'_>,
    contents: Option<Readable<'_>>,
    notes: Vec<String>,
) -> String {
    let mut position = Map::new();
    position.insert("topic".to_owned(), topic.into());
    position.insert("partition".to_owned(), partition.into());
    position.insert("offset".to_owned(), seen.offset.into());
    position.insert("timestamp".to_owned(), seen.time_ms.into());
    if !notes.is_empty() {
        position.insert("note".to_owned(), notes.join(". ").into());
    }
    match contents {
        Some(contents) => contents.to_json(&position) + "\n",
        None => format!("{}\n", Value::Object(position)),
    }
}
