//! One record, with its headers, as a page or a download.

use crate::error::{Error, Result};
use crate::http::response::{self, Response};
use crate::records::reader::{Reader, Seen};
use crate::records::view::{self, nullable, prefix, record_url};
use crate::view::format::count;
use crate::view::layout::Page;
use crate::view::{Tone, badge, form, format, name, notice, table, tabs};
use crate::visit::Visit;
use bytes::Bytes;
use hyper::StatusCode;
use maud::{Markup, html};
use ottla_admin::decode::{Decoded, Format, decode, json, text_prefix};
use ottla_admin::text;
use ottla_records::BatchHeader;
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

/// Reads the record that the parameters `partition` and `offset` name.
pub async fn read(visit: &Visit, topic: &str) -> Result<Stored> {
    let (partition, offset) = (visit.params.required("partition")?, visit.params.required::<i64>("offset")?);
    let (mut reader, mut found) = (Reader::open(&visit.app, &visit.who, topic, Some(partition)).await?, None);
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
    found.ok_or_else(|| reader.warnings().next().map_or_else(gone, Error::unavailable))
}

pub async fn page(visit: &Visit, topic: &str) -> Result<Page> {
    let record = read(visit, topic).await?;
    let link = |page| record_url(topic, page, record.partition, record.offset);
    let formats = visit.params.formats()?;
    let chosen = Some(visit.params.text("view")).filter(|view| ["json", "text", "hex"].contains(view));
    let value = decode(record.value.as_deref().unwrap_or_default(), formats.value);
    let current = chosen.unwrap_or_else(|| best_view(&value));
    let first_title = if matches!(value, Decoded::Number { .. }) { "Number" } else { "JSON" };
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
        (part(
            "Key",
            record.key.as_deref(),
            formats.key,
            chosen.filter(|view| *view != "json"),
            &(link("download") + "&part=key"),
        ))
        (part("Value", record.value.as_deref(), formats.value, Some(current), &link("download")))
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
fn part(title: &str, bytes: Option<&[u8]>, format: Format, view: Option<&str>, download: &str) -> Markup {
    let Some(bytes) = bytes else { return html! { div.part { h2 { (title) } (nullable(None)) } } };
    let decoded = decode(bytes, format);
    html! {
        div.part {
            h2 { (title) } span.muted { (text::bytes(bytes.len() as u64)) }
            @match &decoded {
                Decoded::Json { schema_id: Some(id), .. } => span.muted { "Schema " (id) },
                Decoded::Number { type_name, .. } => span.muted { "Read as " (type_name) },
                _ => {},
            }
            @if str::from_utf8(bytes).is_ok() { button.link data-copy=(download) { "Copy" } }
            a href=(download) download { "Download" }
        }
        @if let Some(reason) = decoded.failure() {
            (notice(Tone::Neutral, &format!("This is shown as bytes, because {reason}.")))
        }
        @match (view.unwrap_or_else(|| best_view(&decoded)), &decoded) {
            ("json", Decoded::Number { digits, .. }) => pre { span.literal { (digits) } },
            ("json", Decoded::Json { text, .. } | Decoded::Text(text)) => (formatted(text)),
            ("text", _) => pre { (view::as_text(text_prefix(bytes, SHOWN_BYTES))) },
            _ => pre.hex { (view::as_hex(prefix(bytes, SHOWN_BYTES))) },
        }
        @if bytes.len() > SHOWN_BYTES {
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
    let Stored { partition, offset, key, value, headers, .. } = read(visit, topic).await?;
    let (part, bytes) = match visit.params.text("part") {
        "" | "value" => ("value", value),
        "key" => ("key", key),
        "header" => {
            let header = headers.into_iter().nth(visit.params.required("index")?);
            ("header", header.ok_or_else(|| visit.params.invalid("index"))?.1)
        }
        _ => return Err(visit.params.invalid("part")),
    };
    let bytes = bytes.ok_or_else(|| Error::not_found(format!("The {part} of this record is null.")))?;
    let file = response::bytes(StatusCode::OK, "application/octet-stream", bytes);
    Ok(response::attachment(file, &format!("{topic}-{partition}-{offset}-{part}.bin")))
}
