//! The formats and the loaded schemas with which one search or command reads its records.

use crate::frame::Frame;
use crate::{Format, Formats, Part, Reason, Schema, SchemaFile, SchemaId};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// Beyond this, the loaded schemas are dropped, and loaded again when a record needs them.
const MAX_SCHEMA_BYTES: usize = 2 << 20;
const ENTRY_BYTES: usize = 256;
/// Other binary data can look like ever new ids, which must not flood the registry.
const MAX_FAILED_LOOKUPS: usize = 100;

pub type Lookup = Result<Arc<Schema>, LookupFailure>;

/// Why a schema cannot be loaded.
#[derive(Debug)]
pub struct LookupFailure {
    pub cause: String,
    /// True if the registry has failed, so that the schema may well exist.
    pub can_pass: bool,
}

/// The outcome of the lookups for the keys or the values of one topic. In another topic, an id can mean another schema.
#[derive(Debug, Default)]
pub struct Lookups {
    schemas: BTreeMap<SchemaId, Arc<Schema>>,
    schema_bytes: usize,
    failures: BTreeMap<SchemaId, LookupFailure>,
}

type Header<'a> = (&'a [u8], Option<&'a [u8]>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Key,
    Value,
}

impl Side {
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// The subject that serializers use by default.
    #[must_use]
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    /// The header in which newer serializers can name the schema.
    #[must_use]
    pub const fn schema_header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }
}

/// The state for keys, or for values.
#[derive(Debug, Default)]
pub(crate) struct Column {
    pub format: Format,
    pub file: Option<Result<SchemaFile, String>>,
    pub max_json_bytes: usize,
    has_registry: bool,
    lookups: Lookups,
    first_failure: OnceLock<String>,
}

impl Column {
    pub fn schema(&self, id: SchemaId) -> Result<&Schema, &str> {
        if let Some(schema) = self.lookups.schemas.get(&id) {
            return Ok(schema);
        }
        Err(match self.lookups.failures.get(&id) {
            Some(failure) => &failure.cause,
            None if self.has_registry => "too many other schemas could not be loaded",
            None => "no schema registry is set",
        })
    }

    /// True if a failure of the registry leaves open whether the schema exists.
    pub fn is_undecided(&self, id: SchemaId) -> bool {
        let Lookups { schemas, failures, .. } = &self.lookups;
        match failures.get(&id) {
            Some(failure) => failure.can_pass,
            None => !schemas.contains_key(&id) && failures.values().any(|failure| failure.can_pass),
        }
    }

    pub fn should_load(&self, id: SchemaId) -> bool {
        let Lookups { schemas, failures, .. } = &self.lookups;
        let may_ask = self.has_registry && failures.len() < MAX_FAILED_LOOKUPS;
        may_ask && !schemas.contains_key(&id) && !failures.contains_key(&id)
    }

    pub fn note_failure(&self, reason: Reason<'_>) {
        self.first_failure.get_or_init(|| reason.to_string());
    }
}

/// Before a part is decoded, the schema that [`Part::missing_schema`] names must be given to [`Self::insert`].
#[derive(Debug, Default)]
pub struct Decoder {
    key: Column,
    value: Column,
}

impl Decoder {
    /// A part whose JSON would exceed `max_json_bytes` stays bytes.
    #[must_use]
    pub fn new(formats: Formats, has_registry: bool, max_json_bytes: usize) -> Self {
        let column = |format| Column { format, has_registry, max_json_bytes, ..Column::default() };
        Self { key: column(formats.key), value: column(formats.value) }
    }

    const fn column(&self, side: Side) -> &Column {
        match side {
            Side::Key => &self.key,
            Side::Value => &self.value,
        }
    }

    const fn column_mut(&mut self, side: Side) -> &mut Column {
        match side {
            Side::Key => &mut self.key,
            Side::Value => &mut self.value,
        }
    }

    /// The file replaces the registry for this side. An error becomes the reason why the records stay bytes.
    pub fn use_file(&mut self, side: Side, file: Result<SchemaFile, String>) {
        self.column_mut(side).file = Some(file);
    }

    pub fn part<'a>(
        &'a self,
        side: Side,
        bytes: &'a [u8],
        headers: impl Iterator<Item = Header<'a>>,
    ) -> Part<'a> {
        let column = self.column(side);
        // Reading the headers of every record would slow down a search that has no use for them.
        let reads_headers = column.has_registry || column.file.is_some();
        if column.format != Format::Auto || !reads_headers && !Frame::may_have_prefix(bytes) {
            return Part::plain(bytes, column.format);
        }
        let mut frame = Frame::of_prefix(bytes);
        if reads_headers {
            let header = headers.filter(|(name, _)| *name == side.schema_header().as_bytes()).last();
            frame = header.and_then(|(_, value)| Frame::of_header(value?, bytes)).or(frame);
        }
        Part::new(bytes, column, frame)
    }

    pub fn insert(&mut self, side: Side, id: SchemaId, lookup: Lookup) {
        let lookups = &mut self.column_mut(side).lookups;
        match lookup {
            Ok(schema) => {
                let bytes = ENTRY_BYTES + schema.bytes();
                if lookups.schema_bytes + bytes > MAX_SCHEMA_BYTES {
                    lookups.schemas.clear();
                    lookups.schema_bytes = 0;
                }
                lookups.schema_bytes += bytes;
                lookups.schemas.insert(id, schema);
            }
            Err(failure) => _ = lookups.failures.insert(id, failure),
        }
    }

    /// Exchanges the lookups for keys and values with those of another topic.
    pub const fn swap_lookups(&mut self, [key, value]: &mut [Lookups; 2]) {
        std::mem::swap(&mut self.key.lookups, key);
        std::mem::swap(&mut self.value.lookups, value);
    }

    #[must_use]
    pub fn has_schemas(&self) -> bool {
        let has_schema = |column: &Column| column.file.is_some() || !column.lookups.schemas.is_empty();
        has_schema(&self.key) || has_schema(&self.value)
    }

    /// Makes the schemas that could not be loaded missing again.
    pub fn forget_failed_lookups(&mut self) {
        self.key.lookups.failures.clear();
        self.value.lookups.failures.clear();
    }

    /// For keys and for values, why the first one with a schema stayed bytes.
    pub fn failures(&self) -> impl Iterator<Item = (Side, &str)> {
        let first_of = |side| Some((side, self.column(side).first_failure.get()?.as_str()));
        [Side::Key, Side::Value].into_iter().filter_map(first_of)
    }
}
