//! One record, with its headers, as a page or a download.

use crate::error::{Error, Result};
use crate::http::response::{self, Response};
use crate::params::url;
use crate::records::reader::Reader;
use crate::records::scan::Seen;
use crate::records::view::{self, nullable, prefix, record_url};
use crate::view::format::count;
use crate::view::layout::Page;
use crate::view::{Tone, badge, form, format, name, notice, table, tabs};
use crate::visit::Visit;
use bytes::Bytes;
use hyper::StatusCode;
use maud::{Markup, html};
use ottla_admin::text;
use ottla_decode::{Decoded, Format, Part, Side, decode, json, text_prefix};
use ottla_records::BatchHeader;
use ottla_schemas::Reading;
use std::ops::ControlFlow;

pub const SHOWN_BYTES: usize = 64 << 10;
const SHOWN_HEADERS: usize = 100;
/// The longer headers share this much.
const SHOWN_BYTES_OF_HEADERS: usize = 200 << 10;
/// A header can take two bytes in a record, and many more in memory.
const MAX_HEADERS: usize = 10_000;

pub struct Stored {
    pub partition: i32,
    pub offset: i64,
    time_ms: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
    pub header_count: usize,
    pub batch: BatchHeader,
    pub label: Option<&'static str>,
}

impl Stored {
    /// Tells this record from another that has taken its offset, as in a topic that was created again.
    pub fn mark(&self) -> String {
        let headers = self.headers.iter().flat_map(|(name, value)| [Some(name.as_bytes()), value.as_deref()]);
        let parts = [self.key.as_deref(), self.value.as_deref()].into_iter().chain(headers);
        let digests: String = parts.map(super::record_fields::digest).collect();
        format!("{}-{}", self.time_ms, super::record_fields::digest(Some(digests.as_bytes())))
    }

    /// Returns `None` for null.
    pub fn part<'a>(&'a self, side: Side, reading: &'a Reading) -> Option<Part<'a>> {
        let bytes = match side {
            Side::Key => self.key.as_deref()?,
            Side::Value => self.value.as_deref()?,
        };
        let is_marker = self.batch.is_control();
        Some(if is_marker {
            Part::plain(bytes, Format::Hex)
        } else {
            reading.part(side, bytes, &self.headers)
        })
    }
}

/// Reads the record that the parameters `partition` and `offset` name, and loads its schemas.
pub async fn read(visit: &Visit, topic: &str) -> Result<(Stored, Reading)> {
    let (partition, offset) = (visit.params.required("partition")?, visit.params.required::<i64>("offset")?);
    let mut reader =
        Reader::open(&visit.app, &visit.who, topic, Some(partition), visit.params.formats()?).await?;
    let mut found = None;
    let mut keep = |Seen { time_ms, record, batch, label, .. }: Seen<'_>| {
        let own = |bytes: Option<&[u8]>| bytes.map(Bytes::copy_from_slice);
        let headers = record
            .headers()
            .take(MAX_HEADERS)
            .map(|(name, value)| (String::from_utf8_lossy(name).into_owned(), own(value)))
            .collect();
        let (key, value, header_count) = (own(record.key), own(record.value), record.header_count as usize);
        found = Some(Stored {
            partition,
            offset,
            time_ms,
            key,
            value,
            headers,
            header_count,
            batch: *batch,
            label,
        });
        ControlFlow::Break(())
    };
    if reader.bounds.get(&partition).is_some_and(|it| (it.start..it.end).contains(&offset)) {
        reader.read(partition, &(offset..offset + 1), &mut keep).await?;
    }
    let gone = || {
        Error::not_found(format!(
            "Partition {partition} has no record at offset {offset}. It was deleted or compacted, or is not \
             written yet."
        ))
    };
    let stored = found.ok_or_else(|| reader.warnings().next().map_or_else(gone, Error::unavailable))?;
    Ok((stored, reader.reading))
}

pub async fn page(visit: &Visit, topic: &str) -> Result<Page> {
    let (record, reading) = read(visit, topic).await?;
    let formats =
        url("", &["key_as", "value_as"].map(|name| (name, visit.params.text(name)))).replace('?', "&");
    let link = |page| record_url(topic, page, record.partition, record.offset) + &formats;
    let chosen = Some(visit.params.text("view")).filter(|view| ["json", "text", "hex"].contains(view));
    let [key, value] = [Side::Key, Side::Value]
        .map(|side| record.part(side, &reading).map(|part| (part.bytes, part.decode())));
    let current = chosen.unwrap_or_else(|| value.as_ref().map_or("text", |(_, decoded)| best_view(decoded)));
    let first_title = if matches!(value, Some((_, Decoded::Number { .. }))) { "Number" } else { "JSON" };
    let views = [(first_title, "json"), ("Text", "text"), ("Hex", "hex")]
        .map(|(title, view)| (title, visit.url(&[("view", view)]), view == current));
    let body = html! { div #record {
        div.heading {
            (tabs("View", &views))
            div.buttons {
                a.button href=(visit.url(&[])) { "Link" }
                @if !record.batch.is_control() { (form::link(visit, "Resend", &link("resend")))
                    @if [&record.key, &record.value].into_iter().flatten().all(|it| it.len() <= SHOWN_BYTES) {
                        (form::link(visit, "Edit and send", &link("produce")))
                    } }
            }
        }
        (part("Key", key, chosen.filter(|view| *view != "json"), &(link("download") + "&part=key")))
        (part("Value", value, Some(current), &link("download")))
        (headers(&record, &link("download")))
        p.summary {
            @if let Some(label) = record.label { (badge(Tone::Warning, label)) }
            span {
                (format::timestamp(record.time_ms)) " UTC (" (format!("{:?}", record.batch.timestamp_type()))
                ")"
            }
            span { "Compression: " (format!("{:?}", record.batch.compression()).to_lowercase()) }
            @if record.batch.has_producer() {
                span {
                    "Producer " (record.batch.producer_id)
                    @if record.batch.is_transactional() { ", in a transaction" }
                }
            }
        }
    } };
    Ok(Page::new(&format!("Partition {}, offset {}", record.partition, record.offset), body)
        .under(topic, &format!("/topics/{topic}")))
}

fn best_view(decoded: &Decoded<'_>) -> &'static str {
    match decoded {
        Decoded::Number { .. } => "json",
        Decoded::Json { text, .. } if json::validate(text).is_ok() => "json",
        Decoded::Json { .. } | Decoded::Text(_) => "text",
        Decoded::Bytes { .. } => "hex",
    }
}

/// The view `json` shows what the bytes mean, and the other views show the bytes themselves.
fn part(title: &str, contents: Option<(&[u8], Decoded<'_>)>, view: Option<&str>, download: &str) -> Markup {
    let Some((bytes, decoded)) = contents else {
        return html! { div.part { h2 { (title) } (nullable(None)) } };
    };
    let view = view.unwrap_or_else(|| best_view(&decoded));
    let (full_bytes, has_schema) = match &decoded {
        Decoded::Json { text, origin } if view == "json" => (text.len(), origin.is_some()),
        _ => (bytes.len(), false),
    };
    let as_json = format!("{download}&decoded=true");
    html! {
        div.part {
            h2 { (title) } span.muted { (text::bytes(bytes.len() as u64)) }
            @match &decoded {
                Decoded::Json { origin: Some(origin), .. } => span.muted { (origin) },
                Decoded::Number { type_name, .. } => span.muted { "Read as " (type_name) },
                _ => {},
            }
            @if has_schema {
                button.link data-copy=(as_json) { "Copy" }
                a href=(as_json) download { "Save as JSON" }
            } @else if str::from_utf8(bytes).is_ok() { button.link data-copy=(download) { "Copy" } }
            a href=(download) download { "Download" }
        }
        @if let Some(reason) = decoded.failure() {
            (notice(Tone::Neutral, &format!("This is shown as bytes, because {reason}.")))
        }
        @match (view, &decoded) {
            ("json", Decoded::Number { digits, .. }) => pre { span.literal { (digits) } },
            ("json", Decoded::Json { text, .. }) => (formatted(text)),
            ("json", Decoded::Text(text)) => (formatted(text)),
            ("text", _) => pre { (view::as_text(text_prefix(bytes, SHOWN_BYTES))) },
            _ => pre.hex { (view::as_hex(prefix(bytes, SHOWN_BYTES))) },
        }
        @if full_bytes > SHOWN_BYTES {
            (notice(Tone::Neutral, "Only the first 64 KiB are shown. The download has all."))
        }
    }
}

fn formatted(text: &[u8]) -> Markup {
    let shown = text_prefix(text, SHOWN_BYTES);
    html! {
        @match json::validate(text) {
            // Indenting would drop a string that is cut off.
            Ok(()) if shown.len() < text.len() => pre { (view::as_text(&json::readable(shown))) },
            Ok(()) => pre { (view::as_json(&json::readable(shown))) },
            Err(error) => {
                (notice(Tone::Neutral, &format!("This is not JSON: {error}."))) pre { (view::as_text(shown)) }
            },
        }
    }
}

fn header_value(bytes: &[u8], max_bytes: usize, download: &str) -> Markup {
    let decoded = decode(bytes, Format::Auto);
    let shown = decoded.beginning(max_bytes);
    let has_lines = shown.contains(&b'\n');
    let is_cut = bytes.len() > max_bytes;
    html! {
        @if has_lines { pre { (view::as_text(&shown)) } } @else { (nullable(Some(&shown))) }
        @if is_cut { "…" }
        @if let Decoded::Number { type_name, .. } = &decoded { span.muted { " (" (type_name) ")" } }
        @if has_lines || is_cut { " " a href=(download) download { "Download" } }
    }
}

fn headers(record: &Stored, download: &str) -> Markup {
    let shown = record.headers.iter().take(SHOWN_HEADERS);
    let sizes = shown.clone().filter_map(|(_, value)| value.as_ref().map(Bytes::len));
    let long_count = sizes.filter(|size| *size > SHOWN_BYTES_OF_HEADERS / SHOWN_HEADERS).count();
    let max_bytes = (SHOWN_BYTES_OF_HEADERS / long_count.max(1)).min(SHOWN_BYTES);
    let rows = html! { @for (index, (key, value)) in shown.enumerate() { tr {
        td { (name(key)) }
        td.wrap { @match value {
            Some(bytes) => (header_value(bytes, max_bytes, &format!("{download}&part=header&index={index}"))),
            None => (nullable(None)),
        } }
    } } };
    html! {
        @if record.header_count > 0 { (table(&["Header", "Value"], rows)) }
        @if record.header_count > SHOWN_HEADERS {
            p.muted { "These are the first of " (count(record.header_count, "header")) "." }
        }
    }
}

pub async fn download(visit: &Visit, topic: &str) -> Result<Response> {
    let (record, reading) = read(visit, topic).await?;
    let (name, part) = match visit.params.text("part") {
        "" | "value" => ("value", record.part(Side::Value, &reading)),
        "key" => ("key", record.part(Side::Key, &reading)),
        "header" => {
            let header = record.headers.get(visit.params.required::<usize>("index")?);
            let (_, value) = header.ok_or_else(|| visit.params.invalid("index"))?;
            ("header", value.as_deref().map(|bytes| Part::plain(bytes, Format::Auto)))
        }
        _ => return Err(visit.params.invalid("part")),
    };
    let part = part.ok_or_else(|| Error::not_found(format!("The {name} of this record is null.")))?;
    let (bytes, extension) = if visit.params.is_on("decoded") {
        let json = part.decode().valid_json();
        (json.ok_or_else(|| Error::conflict(format!("The {name} cannot be read as JSON.")))?.into(), "json")
    } else {
        (Bytes::copy_from_slice(part.bytes), "bin")
    };
    let file = response::bytes(StatusCode::OK, "application/octet-stream", bytes);
    Ok(response::attachment(
        file,
        &format!("{topic}-{}-{}-{name}.{extension}", record.partition, record.offset),
    ))
}
