//! Supplies the decoder of one search or command with the schemas that its records name.

use crate::registry::Registry;
use bytes::Bytes;
use ottla_decode::{Decoder, Formats, Part, SchemaId, Side};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A live tail asks again for a schema that could not be loaded. Each attempt may wait for a timeout.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

type Header = (String, Option<Bytes>);

pub struct Reading {
    pub decoder: Decoder,
    registry: Option<Arc<Registry>>,
    failed_at: Option<Instant>,
    /// Why a schema that may well exist could not be loaded.
    pub trouble: Option<String>,
}

impl Reading {
    #[must_use]
    pub fn new(formats: Formats, registry: Option<Arc<Registry>>, max_json_bytes: usize) -> Self {
        Self {
            decoder: Decoder::new(formats, registry.is_some(), max_json_bytes),
            registry,
            failed_at: None,
            trouble: None,
        }
    }

    #[must_use]
    pub const fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    /// Afterwards the schema is no longer missing: the decoder has it, or the reason why not.
    pub async fn load(&mut self, side: Side, id: SchemaId) {
        let Some(registry) = &self.registry else { return };
        let lookup = registry.schema(id).await;
        if let Err(failure) = &lookup {
            if failure.can_pass() {
                self.trouble = Some(failure.to_string());
            }
            self.failed_at = Some(Instant::now());
        }
        self.decoder.insert(side, id, lookup.map_err(|failure| failure.to_string().into()));
    }

    pub fn retry_if_due(&mut self) {
        if self.failed_at.take_if(|failed_at| failed_at.elapsed() > RETRY_INTERVAL).is_some() {
            self.decoder.forget_failed_lookups();
        }
    }

    /// Loads what the decoder needs for one record.
    pub async fn prepare(&mut self, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) {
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
