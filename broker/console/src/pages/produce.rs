//! Produces a new record, an edited one, or an exact copy.

use super::record::{self, SHOWN_BYTES, Stored};
use crate::clients::DELIVERY_TIMEOUT;
use crate::error::{Error, Result};
use crate::params::Params;
use crate::records::json;
use crate::records::view::{as_text, editable, hex, prefix, record_url};
use crate::view::layout::Page;
use crate::view::{Tone, form, notice};
use crate::visit::{Done, Visit, describe_topic};
use bytes::Bytes;
use maud::{Markup, html};
use ottla_client::{OutgoingRecord, Producer, ProducerOptions};

const FORMATS: [(&str, &str); 4] =
    [("text", "Text"), ("json", "JSON, checked"), ("hex", "Hex"), ("null", "Null")];

pub async fn produce_form(visit: &Visit, topic: &str) -> Result<Page> {
    describe_topic(visit.admin(), topic).await?;
    let original = if visit.params.has("offset") { Some(original(visit, topic).await?) } else { None };
    let (original, back) = (original.as_ref(), format!("/topics/{topic}"));
    let as_line = |(name, value): &(String, Option<Bytes>)| {
        let (name, value) = (editable(name.as_bytes())?, editable(value.as_ref()?)?);
        ([name, value].iter().all(|it| it.trim() == *it && !it.contains('\n')) && !name.contains('='))
            .then(|| format!("{name}={value}\n"))
    };
    let headers: Vec<_> = original.iter().flat_map(|it| &it.headers).map(as_line).collect();
    let fields = html! {
        (field("Key", "key", original.map(|it| it.key.as_deref()), "Empty for no key")?)
        (field("Value", "value", original.map(|it| it.value.as_deref()), "")?)
        (form::textarea(
            "Headers, one on each line",
            "headers",
            &String::from_iter(headers.iter().flatten().cloned()),
            "source=console",
        ))
        @if headers.contains(&None) {
            (notice(Tone::Warning, "Headers that are not plain text are left out. Resend keeps them."))
        }
        (form::input("Partition", "partition", "", "Chosen by the key"))
        div data-when="value_format=null" {
            (notice(Tone::Warning, "In a compacted topic, a null value deletes its key."))
        }
    };
    Ok(Page::new("Produce a record", form::change(&visit.path, fields, form::submit("Send", &back)))
        .under(topic, &back))
}

/// `original` is `None` for a new record.
fn field(label: &str, name: &str, original: Option<Option<&[u8]>>, hint: &str) -> Result<Markup> {
    let (format, text) = match original {
        None => ("text", String::new()),
        Some(None) => (if name == "key" { "text" } else { "null" }, String::new()),
        Some(Some(bytes)) if bytes.len() > SHOWN_BYTES => {
            return Err(Error::invalid("The record is too large to edit here. Resend or download it."));
        }
        Some(Some(bytes)) => editable(bytes)
            .filter(|it| !it.is_empty())
            .map_or_else(|| ("hex", hex(bytes)), |text| ("text", text.to_owned())),
    };
    Ok(html! {
        div.encoded {
            (form::textarea(label, name, &text, hint))
            (form::select(&format!("{label} format"), &format!("{name}_format"), format, FORMATS))
        }
    })
}

fn decode(params: &Params, name: &str) -> Result<Option<Bytes>> {
    let (text, format) = (params.text(name), format!("{name}_format"));
    match params.text(&format) {
        "null" if !text.is_empty() => {
            return Err(Error::invalid(format!("Clear the {name}, or choose another format than Null.")));
        }
        "null" => return Ok(None),
        "hex" => {
            return from_hex(text).map(Some).ok_or_else(|| {
                Error::invalid(format!("Write the {name} as pairs of hex digits, such as 00 ff."))
            });
        }
        "" | "text" if name == "key" && text.is_empty() => return Ok(None),
        "" | "text" => {}
        "json" => json::validate(text.as_bytes())
            .map_err(|error| Error::invalid(format!("The {name} is not JSON: {error}.")))?,
        _ => return Err(params.invalid(&format)),
    }
    Ok(Some(text.to_owned().into()))
}

fn from_hex(text: &str) -> Option<Bytes> {
    let digits: Vec<u8> = text
        .chars()
        .filter(|it| !it.is_whitespace())
        .map(|it| Some(it.to_digit(16)? as u8))
        .collect::<Option<_>>()?;
    let (pairs, rest) = digits.as_chunks();
    rest.is_empty().then(|| pairs.iter().map(|[high, low]| high << 4 | low).collect())
}

pub async fn produce(visit: &Visit, topic: &str) -> Result<Done> {
    let params = &visit.params;
    let headers =
        params.pairs("headers")?.into_iter().map(|(name, value)| (name, Some(value.into()))).collect();
    let (partition, key, value) =
        (params.optional("partition")?, decode(params, "key")?, decode(params, "value")?);
    send(visit, OutgoingRecord { topic: topic.to_owned(), partition, key, value, headers, timestamp: None })
        .await
}

async fn original(visit: &Visit, topic: &str) -> Result<Stored> {
    match record::read(visit, topic).await? {
        stored if stored.batch.is_control() => {
            Err(Error::invalid("A transaction marker cannot be sent again."))
        }
        stored if stored.headers.len() < stored.header_count => {
            Err(Error::invalid("The record has too many headers for the console."))
        }
        stored => Ok(stored),
    }
}

pub async fn resend_form(visit: &Visit, topic: &str) -> Result<Page> {
    let Stored { partition, offset, value, label, .. } = original(visit, topic).await?;
    let fields = html! {
        p {
            "This appends the key, value and headers of offset " (offset) " to partition " (partition)
            " again, with the current time. Every group reads the copy as a new record, and in a compacted \
             topic it replaces later values of its key."
        }
        @if label.is_some() {
            (notice(Tone::Warning, "The original is not committed, but the copy will be."))
        }
        @if let Some(value) = &value { pre { (as_text(prefix(value, 2_000))) } }
    };
    let body = form::change(
        &visit.url(&[]),
        fields,
        form::submit("Resend", &record_url(topic, "record", partition, offset)),
    );
    Ok(Page::new("Resend a record", body).under(topic, &format!("/topics/{topic}")))
}

pub async fn resend(visit: &Visit, topic: &str) -> Result<Done> {
    let Stored { partition, key, value, headers, .. } = original(visit, topic).await?;
    send(
        visit,
        OutgoingRecord {
            topic: topic.to_owned(),
            partition: Some(partition),
            key,
            value,
            headers,
            timestamp: None,
        },
    )
    .await
}

async fn send(visit: &Visit, record: OutgoingRecord) -> Result<Done> {
    // This refreshes the number of partitions, on which that of a key depends.
    let topic = describe_topic(visit.admin(), &record.topic).await?.name;
    let options = ProducerOptions {
        create_topics: false,
        delivery_timeout: DELIVERY_TIMEOUT,
        request_timeout: DELIVERY_TIMEOUT,
        ..ProducerOptions::default()
    };
    let sent = async {
        Producer::new(visit.admin().client().clone(), options).await?.send(record).await?.wait().await
    };
    let stored = sent.await.map_err(|error| Error::from(error).needing("Write"))?;
    Ok(Done::new(
        format!("/topics/{topic}"),
        format!("Stored the record in partition {} at offset {}.", stored.partition, stored.offset),
    ))
}
