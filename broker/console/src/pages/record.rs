//! One record, with its headers, as a page or a download.

use crate::error::{Error, Result};
use crate::http::response::{self, Response};
use crate::records::json;
use crate::records::reader::{Reader, Seen};
use crate::records::view::{self, nullable, prefix, record_url};
use crate::view::format::count;
use crate::view::layout::Page;
use crate::view::{Tone, badge, form, format, name, notice, table, tabs};
use crate::visit::Visit;
use bytes::Bytes;
use hyper::StatusCode;
use maud::{Markup, html};
use ottla_admin::text;
use ottla_records::BatchHeader;
use std::ops::ControlFlow;

pub const SHOWN_BYTES: usize = 64 << 10;
const SHOWN_HEADERS: usize = 100;
const SHOWN_HEADER_BYTES: usize = 2 << 10;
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
    let chosen = Some(visit.params.text("view")).filter(|view| ["json", "text", "hex"].contains(view));
    let current = chosen.unwrap_or_else(|| best_view(record.value.as_deref().unwrap_or_default()));
    let views = [("JSON", "json"), ("Text", "text"), ("Hex", "hex")]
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
            chosen.filter(|view| *view != "json"),
            &(link("download") + "&part=key"),
        ))
        (part("Value", record.value.as_deref(), Some(current), &link("download")))
        (headers(&record))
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

fn best_view(bytes: &[u8]) -> &'static str {
    match str::from_utf8(bytes) {
        Ok(_) if bytes.len() <= SHOWN_BYTES && json::validate(bytes).is_ok() => "json",
        Ok(text) if !text.contains('\0') => "text",
        _ => "hex",
    }
}

fn part(title: &str, bytes: Option<&[u8]>, view: Option<&str>, download: &str) -> Markup {
    let Some(bytes) = bytes else { return html! { div.part { h2 { (title) } (nullable(None)) } } };
    let shown = prefix(bytes, SHOWN_BYTES);
    html! {
        div.part {
            h2 { (title) } span.muted { (text::bytes(bytes.len() as u64)) }
            @if str::from_utf8(bytes).is_ok() { button.link data-copy=(download) { "Copy" } }
            a href=(download) download { "Download" }
        }
        @match (view.unwrap_or_else(|| best_view(bytes)), json::validate(bytes)) {
            ("json", Ok(())) => pre { (view::as_json(shown)) },
            ("json", Err(error)) => {
                (notice(Tone::Neutral, &format!("This is not JSON: {error}."))) pre { (view::as_text(shown)) }
            },
            ("hex", _) => pre.hex { (view::as_hex(shown)) },
            _ => pre { (view::as_text(shown)) },
        }
        @if shown.len() < bytes.len() {
            (notice(Tone::Neutral, "Only the first 64 KiB are shown. The download has all."))
        }
    }
}

fn headers(record: &Stored) -> Markup {
    let rows = html! { @for (key, value) in record.headers.iter().take(SHOWN_HEADERS) { tr {
        td { (name(key)) }
        td.wrap {
            (nullable(value.as_deref().map(|it| prefix(it, SHOWN_HEADER_BYTES))))
            @if value.as_ref().is_some_and(|it| it.len() > SHOWN_HEADER_BYTES) { "…" }
        }
    } } };
    html! {
        @if record.header_count > 0 { (table(&["Header", "Value"], rows)) }
        @if record.header_count > SHOWN_HEADERS {
            p.muted { "These are the first of " (count(record.header_count, "header")) "." }
        }
    }
}

pub async fn download(visit: &Visit, topic: &str) -> Result<Response> {
    let Stored { partition, offset, key, value, .. } = read(visit, topic).await?;
    let (part, bytes) = if visit.params.text("part") == "key" { ("key", key) } else { ("value", value) };
    let bytes = bytes.ok_or_else(|| Error::not_found(format!("The {part} of this record is null.")))?;
    let disposition = format!("attachment; filename=\"{topic}-{partition}-{offset}-{part}.bin\"");
    Ok(response::with_headers(
        response::bytes(StatusCode::OK, "application/octet-stream", bytes),
        &[("content-disposition", &disposition)],
    ))
}
