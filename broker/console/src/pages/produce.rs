//! Produces a new record, an edited one, or an exact copy.

use super::record::{self, Stored};
use super::record_fields::{Draft, digest, encode, key_source};
use crate::clients::{DELIVERY_TIMEOUT, REQUEST_TIMEOUT};
use crate::error::{Error, Result};
use crate::params::url;
use crate::records::view::{as_text, editable, record_url};
use crate::view::format::capitalized;
use crate::view::layout::Page;
use crate::view::{Tone, form, notice};
use crate::visit::{Done, Visit, describe_topic};
use bytes::Bytes;
use maud::html;
use ottla_admin::partitioner::{Doubt, KeySource, Partitioner};
use ottla_client::{OutgoingRecord, Producer, ProducerOptions};
use ottla_decode::Side;
use ottla_schemas::Reading;
use ottla_types::share::DEAD_LETTER_HEADER_PREFIX;

pub async fn produce_form(visit: &Visit, topic: &str) -> Result<Page> {
    describe_topic(visit.admin(), topic).await?;
    let original = if visit.params.has("offset") { Some(original(visit, topic).await?) } else { None };
    let draft = async |side| match &original {
        Some((stored, reading)) => Draft::of(side, stored, reading),
        None => Ok(Draft::new(visit, topic, side).await),
    };
    let drafts = [(Side::Key, draft(Side::Key).await?), (Side::Value, draft(Side::Value).await?)];
    let original = original.as_ref().map(|(stored, _)| stored);
    let back = format!("/topics/{topic}");
    let is_written_again =
        |name: &str| drafts.iter().any(|(side, draft)| draft.has_schema() && name == side.schema_header());
    let as_line = |(name, value): &(String, Option<Bytes>)| {
        let (name, value) = (editable(name.as_bytes())?, editable(value.as_ref()?)?);
        ([name, value].iter().all(|it| it.trim() == *it && !it.contains('\n')) && !name.contains('='))
            .then(|| format!("{name}={value}\n"))
    };
    let headers: Vec<_> = original
        .iter()
        .flat_map(|it| &it.headers)
        .filter(|(name, _)| !is_written_again(name))
        .map(as_line)
        .collect();
    let (action, partition_hint) = match original {
        Some(Stored { partition, key, .. }) => {
            let origin =
                [("original_partition", &*partition.to_string()), ("original_key", &*digest(key.as_deref()))];
            (url(&visit.path, &origin), format!("{partition}, unless you change the key"))
        }
        None => (visit.path.clone(), "Chosen by the key".to_owned()),
    };
    let fields = html! {
        @for (side, draft) in &drafts { (draft.render(visit, topic, *side)) }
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

pub async fn produce(visit: &Visit, topic: &str) -> Result<Done> {
    let params = &visit.params;
    // A user who may not see the topic must not learn its schema from an error.
    describe_topic(visit.admin(), topic).await.map_err(|error| error.needing("Write"))?;
    let mut headers =
        params.pairs("headers")?.into_iter().map(|(name, value)| (name, Some(value.into()))).collect();
    let key = encode(visit, topic, Side::Key, &mut headers).await?;
    let value = encode(visit, topic, Side::Value, &mut headers).await?;
    let has_same_key = params.text("original_key") == digest(key.as_deref());
    let kept_partition = params.optional("original_partition")?.filter(|_| has_same_key);
    let partition = params.optional("partition")?.or(kept_partition);
    send(visit, OutgoingRecord { topic: topic.to_owned(), partition, key, value, headers, timestamp: None })
        .await
}

async fn original(visit: &Visit, topic: &str) -> Result<(Stored, Reading)> {
    match record::read(visit, topic).await? {
        (stored, _) if stored.batch.is_control() => {
            Err(Error::invalid("A transaction marker cannot be sent again."))
        }
        (stored, _) if stored.headers.len() < stored.header_count => {
            Err(Error::invalid("The record has too many headers for the console."))
        }
        found => Ok(found),
    }
}

/// A copy of a letter would be one more dead job, and no worker would get it.
fn refuse_dead_letter(stored: &Stored) -> Result<()> {
    let is_letter =
        stored.headers.iter().any(|(name, _)| name.strip_prefix(DEAD_LETTER_HEADER_PREFIX) == Some("group"));
    let advice = "This is a dead letter. To run its job again, retry it on the Jobs tab of its queue.";
    if is_letter { Err(Error::conflict(advice)) } else { Ok(()) }
}

pub async fn resend_form(visit: &Visit, topic: &str) -> Result<Page> {
    let (stored, reading) = original(visit, topic).await?;
    refuse_dead_letter(&stored)?;
    let Stored { partition, offset, label, .. } = stored;
    let fields = html! {
        p {
            "This appends the key, value and headers of offset " (offset) " to partition " (partition)
            " again, with the current time. Every group reads the copy as a new record, and in a compacted \
             topic it replaces later values of its key."
        }
        @if label.is_some() {
            (notice(Tone::Warning, "The original is not committed, but the copy will be."))
        }
        @if let Some(value) = stored.part(Side::Value, &reading) {
            pre { (as_text(&value.decode().beginning(2_000))) }
        }
        (form::input("Or send it to another topic, where its key selects the partition", "to", "", topic))
    };
    let body = form::change(
        &visit.url(&[("seen", &stored.mark())]),
        fields,
        form::submit("Resend", &record_url(topic, "record", partition, offset)),
    );
    Ok(Page::new("Resend a record", body).under(topic, &format!("/topics/{topic}")))
}

pub async fn resend(visit: &Visit, topic: &str) -> Result<Done> {
    let (stored, _) = original(visit, topic).await?;
    refuse_dead_letter(&stored)?;
    if stored.mark() != visit.params.text("seen") {
        return Err(Error::conflict("This is not the record that the page showed. Reload the page."));
    }
    let Stored { partition, key, value, headers, .. } = stored;
    let destination = visit.params.optional("to")?.unwrap_or_else(|| topic.to_owned());
    let partition = (destination == topic).then_some(partition);
    send(visit, OutgoingRecord { topic: destination, partition, key, value, headers, timestamp: None }).await
}

async fn send(visit: &Visit, mut record: OutgoingRecord) -> Result<Done> {
    // This refreshes the number of partitions, on which that of a key depends.
    let topic = describe_topic(visit.admin(), &record.topic).await.map_err(|error| error.needing("Write"))?;
    let mut explanation = String::new();
    let needs_partition = record.partition.is_none() && topic.partitions.len() > 1;
    let source = key_source(&visit.params);
    if let Some(key) = record.key.as_ref().filter(|_| needs_partition || source != KeySource::Bytes) {
        // A fetch that a quota delays must not hold up the record on its connection.
        let sampler = visit.app.connect(&visit.who, REQUEST_TIMEOUT).await?;
        let max_bytes = visit.app.gateway.memory().console_decompressed_bytes();
        let partitioner = Partitioner::learn(&sampler, &topic, max_bytes).await;
        if needs_partition {
            let (partition, basis) = partitioner.partition_of(key);
            record.partition = Some(partition);
            explanation = format!(" {}.", capitalized(&basis.to_string()));
        }
        match partitioner.doubt(key, source, record.value.is_none()) {
            Some(Doubt::Refusal(reason)) => return Err(Error::conflict(capitalized(&reason) + ".")),
            Some(Doubt::Warning(reason)) => explanation += &format!(" {}.", capitalized(&reason)),
            None => {}
        }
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
