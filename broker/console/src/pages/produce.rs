//! Produces a new record, an edited one, or an exact copy.

use super::record::{self, SHOWN_BYTES, Stored};
use crate::clients::{DELIVERY_TIMEOUT, REQUEST_TIMEOUT};
use crate::error::{Error, Result};
use crate::params::{Params, url};
use crate::records::view::{as_text, editable, hex, record_url};
use crate::view::format::capitalized;
use crate::view::layout::Page;
use crate::view::{Tone, form, notice};
use crate::visit::{Done, Visit, describe_topic};
use bytes::Bytes;
use maud::{Markup, html};
use ottla_admin::decode::{self, Decoded, Format, json};
use ottla_admin::partitioner::Partitioner;
use ottla_client::{OutgoingRecord, Producer, ProducerOptions};

const FORMATS: [(&str, &str); 7] = [
    ("text", "Text"),
    ("json", "JSON, checked"),
    ("Integer", "Integer, 4 bytes"),
    ("Long", "Long, 8 bytes"),
    ("Double", "Double, 8 bytes"),
    ("hex", "Hex"),
    ("null", "Null"),
];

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
    let (action, partition_hint) = match original {
        Some(Stored { partition, key, .. }) => {
            let origin =
                [("original_partition", &*partition.to_string()), ("original_key", &*digest(key.as_deref()))];
            (url(&visit.path, &origin), format!("{partition}, unless you change the key"))
        }
        None => (visit.path.clone(), "Chosen by the key".to_owned()),
    };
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
        (form::input("Partition", "partition", "", &partition_hint))
        div data-when="value_format=null" {
            (notice(Tone::Warning, "In a compacted topic, a null value deletes its key."))
        }
    };
    Ok(Page::new("Produce a record", form::change(&action, fields, form::submit("Send", &back)))
        .under(topic, &back))
}

/// Tells whether a key was edited. The original itself may be compacted while its form is open.
fn digest(key: Option<&[u8]>) -> String {
    key.map_or_else(|| "null".to_owned(), |key| format!("{}-{:08x}", key.len(), ottla_records::crc32c(key)))
}

/// `original` is `None` for a new record.
fn field(label: &str, name: &str, original: Option<Option<&[u8]>>, hint: &str) -> Result<Markup> {
    let (format, text) = match original {
        None => ("text", String::new()),
        Some(None) => (if name == "key" { "text" } else { "null" }, String::new()),
        Some(Some(bytes)) if bytes.len() > SHOWN_BYTES => {
            return Err(Error::invalid("The record is too large to edit here. Resend or download it."));
        }
        Some(Some(bytes)) => match (editable(bytes), decode::decode(bytes, Format::Auto)) {
            (_, Decoded::Number { digits, type_name }) => (type_name, digits),
            (Some(text), _) if !text.is_empty() => ("text", text.to_owned()),
            _ => ("hex", hex(bytes)),
        },
    };
    Ok(html! {
        div.encoded {
            (form::textarea(label, name, &text, hint))
            (form::select(&format!("{label} format"), &format!("{name}_format"), format, FORMATS))
        }
    })
}

fn encode(params: &Params, name: &str) -> Result<Option<Bytes>> {
    let text = params.text(name);
    let format = format!("{name}_format");
    let bytes: Vec<u8> = match params.text(&format) {
        "null" if !text.is_empty() => {
            return Err(Error::invalid(format!("Clear the {name}, or choose another format than Null.")));
        }
        "null" => return Ok(None),
        "" | "text" if name == "key" && text.is_empty() => return Ok(None),
        "" | "text" => text.into(),
        "json" => {
            json::validate(text.as_bytes())
                .map_err(|error| Error::invalid(format!("The {name} is not JSON: {error}.")))?;
            text.into()
        }
        "Integer" => params.required::<i32>(name)?.to_be_bytes().into(),
        "Long" => params.required::<i64>(name)?.to_be_bytes().into(),
        "Double" => params.required::<f64>(name)?.to_be_bytes().into(),
        "hex" => decode::hex::parse(text).ok_or_else(|| {
            Error::invalid(format!("Write the {name} as pairs of hex digits, such as 00 ff."))
        })?,
        _ => return Err(params.invalid(&format)),
    };
    Ok(Some(bytes.into()))
}

pub async fn produce(visit: &Visit, topic: &str) -> Result<Done> {
    let params = &visit.params;
    let headers =
        params.pairs("headers")?.into_iter().map(|(name, value)| (name, Some(value.into()))).collect();
    let key = encode(params, "key")?;
    let value = encode(params, "value")?;
    let has_same_key = params.text("original_key") == digest(key.as_deref());
    let kept_partition = params.optional("original_partition")?.filter(|_| has_same_key);
    let partition = params.optional("partition")?.or(kept_partition);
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
        @if let Some(value) = &value {
            pre { (as_text(&decode::decode(value, Format::Auto).beginning(2_000))) }
        }
        (form::input("Or send it to another topic, where its key selects the partition", "to", "", topic))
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
    let destination = visit.params.optional("to")?.unwrap_or_else(|| topic.to_owned());
    let partition = (destination == topic).then_some(partition);
    send(visit, OutgoingRecord { topic: destination, partition, key, value, headers, timestamp: None }).await
}

async fn send(visit: &Visit, mut record: OutgoingRecord) -> Result<Done> {
    // This refreshes the number of partitions, on which that of a key depends.
    let topic = describe_topic(visit.admin(), &record.topic).await.map_err(|error| error.needing("Write"))?;
    let mut explanation = String::new();
    if let (Some(key), None, 2..) = (&record.key, record.partition, topic.partitions.len()) {
        // A fetch that a quota delays must not hold up the record on its connection.
        let sampler = visit.app.connect(&visit.who, REQUEST_TIMEOUT).await?;
        let max_bytes = visit.app.gateway.memory().console_decompressed_bytes();
        let (partition, basis) = Partitioner::learn(&sampler, &topic, max_bytes).await.partition_of(key);
        record.partition = Some(partition);
        explanation = format!(" {}.", capitalized(&basis.to_string()));
    }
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
        format!("/topics/{}", topic.name),
        format!(
            "Stored the record in partition {} at offset {}.{explanation}",
            stored.partition, stored.offset
        ),
    ))
}
