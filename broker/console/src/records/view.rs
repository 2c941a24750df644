//! Shows the bytes of records: in a row, and as JSON, text or hex.

use super::scan::Seen;
use crate::params::{Params, url};
use crate::view::{Tone, badge, format};
use maud::{Markup, html};
use ottla_admin::escape;
use ottla_decode::{Decoded, Reason, SchemaId, Side, text_prefix};
use ottla_search::{Record, is_shown_as_hex, json};
use ottla_types::share::{DEAD_LETTER_HEADER_PREFIX, RANGE_COUNT_HEADER, RANGE_LAST_OFFSET_HEADER};

const PREVIEW_BYTES: usize = 240;

/// The beginning of a decoded key or value.
struct Preview {
    text: Vec<u8>,
    /// The schema that undecoded bytes name.
    schema: Option<SchemaId>,
}

impl Preview {
    fn of(decoded: &Decoded<'_>) -> Self {
        let text = match decoded {
            Decoded::Bytes { bytes, reason } if !is_shown_as_hex(bytes, *reason) => {
                let is_binary = |letter: char| letter.is_control() || letter == char::REPLACEMENT_CHARACTER;
                String::from_utf8_lossy(prefix(bytes, PREVIEW_BYTES)).replace(is_binary, "·").into_bytes()
            }
            // An escape has up to six bytes for one character.
            Decoded::Json { .. } => {
                text_prefix(&decoded.beginning(6 * PREVIEW_BYTES), PREVIEW_BYTES).to_vec()
            }
            _ => decoded.beginning(PREVIEW_BYTES).into_owned(),
        };
        let schema = match decoded.failure() {
            Some(Reason::UnknownSchema { id, .. }) => Some(id),
            Some(Reason::Unreadable { id, .. }) => id,
            _ => None,
        };
        Self { text, schema }
    }

    fn render(preview: Option<&Self>) -> Markup {
        html! {
            @if let Some(id) = preview.and_then(|preview| preview.schema) {
                (badge(Tone::Neutral, &format!("Schema {id}"))) " "
            }
            (nullable(preview.map(|preview| preview.text.as_slice())))
        }
    }
}

/// The beginning of a record.
pub struct Row {
    partition: i32,
    pub offset: i64,
    pub time_ms: i64,
    label: Option<&'static str>,
    key: Option<Preview>,
    value: Option<Preview>,
    /// The reason in a dead letter.
    cause: Option<Vec<u8>>,
    /// The removed records that a dead letter without a value stands for.
    range: Option<String>,
}

pub fn prefix(bytes: &[u8], length: usize) -> &[u8] {
    bytes.get(..length).unwrap_or(bytes)
}

/// One line, with escapes for control characters and for bytes that are not UTF-8.
pub fn line(bytes: &[u8]) -> String {
    let mut out = Vec::new();
    _ = escape::write_bytes(&mut out, bytes);
    String::from_utf8_lossy(&out).into_owned()
}

pub fn nullable(bytes: Option<&[u8]>) -> Markup {
    html! { @if let Some(bytes) = bytes { bdi { (line(bytes)) } } @else { i.muted { "null" } } }
}

pub fn record_url(topic: &str, page: &str, partition: i32, offset: i64) -> String {
    format!("/topics/{topic}/{page}?partition={partition}&offset={offset}")
}

/// Returns `None` unless the headers are those of a dead letter for a range.
fn removed_range(header: impl Fn(&str) -> Option<Vec<u8>>) -> Option<String> {
    let number = |name: &str| String::from_utf8(header(name)?).ok()?.parse::<i64>().ok();
    let records = format::count(number(RANGE_COUNT_HEADER)?, "record");
    let first = number("offset")?;
    let last = number(RANGE_LAST_OFFSET_HEADER)?;
    let offsets =
        if first == last { format!("offset {first}") } else { format!("offsets {first} to {last}") };
    Some(format!("{records} of {}-{}, {offsets}", line(&header("topic")?), number("partition")?))
}

impl Row {
    pub fn of(partition: i32, seen: &Seen<'_>) -> Self {
        let Seen { offset, time_ms, label, record, batch, decoder } = *seen;
        let preview = |side| {
            let decoded =
                if batch.is_control() { Decoded::Text(&[]) } else { record.part(side, decoder)?.decode() };
            Some(Preview::of(&decoded))
        };
        let letter_header = |wanted: &str| {
            let named = record.headers().filter(|(name, _)| {
                name.strip_prefix(DEAD_LETTER_HEADER_PREFIX.as_bytes()) == Some(wanted.as_bytes())
            });
            named.last().and_then(|(_, value)| value).map(|text| text_prefix(text, PREVIEW_BYTES).to_vec())
        };
        let cause = letter_header("message");
        let range = if record.value.is_none() { removed_range(letter_header) } else { None };
        Self {
            partition,
            offset,
            time_ms,
            label,
            key: preview(Side::Key),
            value: preview(Side::Value),
            cause,
            range,
        }
    }

    /// The opened record keeps the formats in `params`.
    pub fn render(&self, topic: &str, params: &Params) -> Markup {
        let fields = [
            ("partition", &*self.partition.to_string()),
            ("offset", &*self.offset.to_string()),
            ("key_as", params.text("key_as")),
            ("value_as", params.text("value_as")),
        ];
        html! {
            details.record data-url=(url(&format!("/topics/{topic}/record"), &fields)) {
                summary {
                    span.time data-ms=(self.time_ms) { (format::timestamp(self.time_ms)) }
                    span.partition { (self.partition) }
                    span.offset { (self.offset) }
                    span.key { (Preview::render(self.key.as_ref())) }
                    span.value {
                        @if let Some(label) = self.label { (badge(Tone::Warning, label)) " " }
                        @if let Some(cause) = &self.cause { (badge(Tone::Bad, &line(cause))) " " }
                        @if let Some(range) = &self.range { bdi.range { (range) } }
                        @else { (Preview::render(self.value.as_ref())) }
                    }
                }
                div.detail { p.muted { "Loading the record…" } }
            }
        }
    }
}

/// The place that a script fills with the results of a search.
pub fn results(topic: &str, search: &Params, if_empty: Markup) -> Markup {
    let export =
        |format| search.url(&format!("/topics/{topic}/export"), &[("format", format), ("cursor", "")]);
    html! {
        div #results data-url=(search.url(&format!("/topics/{topic}/search"), &[])) {
            p #reading .muted hidden {}
            div.status {
                progress aria-label="Progress" {}
                span #status role="status" { "Reading…" }
                button #stop type="button" { "Stop" }
            }
            p #failure .notice.bad role="alert" hidden {}
            p #warnings .notice.warning hidden {}
            noscript { p.notice.warning { "Enable JavaScript to see records." } }
            div.records {
                div.columns aria-hidden="true" {
                    span #zone { "Time (UTC)" }
                    span.partition { "Partition" }
                    span.offset { "Offset" }
                    span { "Key" }
                    span { "Value" }
                }
                div #rows {}
            }
            div #none hidden { (if_empty) }
            nav.pages aria-label="Pages" { a #next .button hidden { "Next page" } }
            div #tools .buttons {
                @if search.text("from") != "live" {
                    a.button.export href=(export("csv")) { "Export all as CSV" }
                    a.button.export href=(export("jsonl")) { "Export all as JSON" }
                }
                label.check { input #local type="checkbox"; "Local time" }
            }
        }
    }
}

/// Returns `None` unless a text field would return the bytes unchanged, and show all of them.
pub fn editable(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains(|it: char| it.is_control() && !matches!(it, '\n' | '\t')))
}

pub fn as_text(bytes: &[u8]) -> Markup {
    let of_line = |bytes: &[u8]| Vec::from_iter(bytes.split(|byte| *byte == b'\t').map(line)).join("\t");
    html! { (Vec::from_iter(bytes.split(|byte| *byte == b'\n').map(of_line)).join("\n")) }
}

pub fn as_json(bytes: &[u8]) -> Markup {
    html! {
        @for (space, token, is_key) in json::indented(bytes) {
            (space)
            @match token {
                b"{" | b"}" | b"[" | b"]" | b"," | b":" => (line(token)),
                _ => span class=(
                    if is_key { "field" } else if token.starts_with(b"\"") { "string" } else { "literal" }
                ) { (line(token)) },
            }
        }
    }
}

pub fn hex(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).join(" ")
}

pub fn as_hex(bytes: &[u8]) -> Markup {
    let letter = |byte: &u8| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '.' };
    html! {
        @for (index, row) in bytes.chunks(16).enumerate() {
            (format!("{:06x}  {:47}  {}\n", index * 16, hex(row), String::from_iter(row.iter().map(letter))))
        }
    }
}
