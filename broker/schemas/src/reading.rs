//! Supplies the decoder of one search or command with the schemas that its records name.

use crate::registry::Registry;
use bytes::Bytes;
use ottla_decode::{Decoder, Formats, LookupFailure, Lookups, Part, SchemaId, Side};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A live tail asks again for a schema that could not be loaded. Each attempt may wait for a timeout.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

type Header = (String, Option<Bytes>);

pub struct Reading {
    pub decoder: Decoder,
    registry: Option<Arc<Registry>>,
    /// The topic whose lookups the decoder has.
    topic: String,
    failed_at: Option<Instant>,
    /// The lookups and `failed_at` of the topics that were read before.
    other_topics: BTreeMap<String, ([Lookups; 2], Option<Instant>)>,
    /// Why a schema that may well exist could not be loaded.
    pub trouble: Option<String>,
}

impl Reading {
    #[must_use]
    pub fn new(
        topic: &str,
        formats: Formats,
        registry: Option<Arc<Registry>>,
        max_json_bytes: usize,
    ) -> Self {
        Self {
            decoder: Decoder::new(formats, registry.is_some(), max_json_bytes),
            registry,
            topic: topic.to_owned(),
            failed_at: None,
            other_topics: BTreeMap::new(),
            trouble: None,
        }
    }

    #[must_use]
    pub const fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    /// The records that follow are from this topic, whose subjects decide what an id means.
    fn set_topic(&mut self, topic: &str) {
        if self.topic == topic {
            return;
        }
        let (mut lookups, failed_at) = self.other_topics.remove(topic).unwrap_or_default();
        self.decoder.swap_lookups(&mut lookups);
        let previous = std::mem::replace(&mut self.topic, topic.to_owned());
        self.other_topics.insert(previous, (lookups, self.failed_at));
        self.failed_at = failed_at;
    }

    /// Why the registry is to blame for keys or values that stayed bytes.
    #[must_use]
    pub fn outage(&self) -> Option<&str> {
        self.decoder.failures().next().and(self.trouble.as_deref())
    }

    /// Afterwards the schema is no longer missing: the decoder has it, or the reason why not.
    pub async fn load(&mut self, side: Side, id: SchemaId) {
        let Some(registry) = &self.registry else { return };
        let lookup = registry.schema(&side.subject(&self.topic), id).await;
        if let Err(failure) = &lookup {
            if failure.can_pass() {
                self.trouble = Some(failure.to_string());
            }
            self.failed_at = Some(Instant::now());
        }
        let lookup = lookup
            .map_err(|failure| LookupFailure { cause: failure.to_string(), can_pass: failure.can_pass() });
        self.decoder.insert(side, id, lookup);
    }

    pub fn retry_if_due(&mut self) {
        if self.failed_at.take_if(|failed_at| failed_at.elapsed() > RETRY_INTERVAL).is_some() {
            self.decoder.forget_failed_lookups();
        }
    }

    /// Loads what the decoder needs for one record.
    pub async fn prepare(
        &mut self,
        topic: &str,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header],
    ) {
        self.set_topic(topic);
        self.retry_if_due();
        for (side, bytes) in [(Side::Key, key), (Side::Value, value)] {
            if let Some(id) = bytes.and_then(|bytes| self.part(side, bytes, headers).missing_schema()) {
                self.load(side, id).await;
            }
        }
    }

    #[must_use]
    pub fn part<'a>(&'a self, side: Side, bytes: &'a [u8], headers: &'a [Header]) -> Part<'a> {
        self.decoder.part(
            side,
            bytes,
            headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref())),
        )
    }
}
