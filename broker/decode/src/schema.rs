//! A compiled schema, and the decoding of one key or value with it.

use crate::frame::Frame;
use crate::input::{Input, Result};
use crate::output::{Output, Wanted};
use crate::{Decoded, SchemaId, avro, json, protobuf};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt;

#[derive(Debug, Serialize, Deserialize)]
pub enum Schema {
    Avro(avro::Layout),
    Protobuf(protobuf::Layout),
    /// JSON is read without its schema.
    Json,
}

/// The schema of all keys or all values of a topic.
#[derive(Debug)]
pub struct SchemaFile {
    pub schema: Schema,
    /// The position in [`protobuf::Layout::messages`] of the message that the user has chosen.
    pub message: Option<usize>,
}

/// The schema with which a key or a value was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin<'a> {
    /// `None` if the record does not name its schema.
    pub id: Option<SchemaId>,
    pub is_in_header: bool,
    pub language: &'static str,
    /// The full name of a Protobuf message.
    pub message: Option<&'a str>,
}

impl fmt::Display for Origin<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.id {
            Some(id) => write!(out, "Schema {id} ({})", self.language)?,
            None => write!(out, "Schema file ({})", self.language)?,
        }
        self.message.map_or(Ok(()), |message| write!(out, ", {message}"))
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Request<'a, 'w> {
    pub bytes: &'a [u8],
    pub frame: Option<Frame<'a>>,
    /// Takes precedence over the message that the frame names.
    pub message: Option<usize>,
    pub wanted: Wanted<'w>,
    pub max_bytes: usize,
}

impl Schema {
    /// An estimate of the memory that the schema takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Avro(layout) => layout.bytes(),
            Self::Protobuf(layout) => layout.bytes(),
            Self::Json => 0,
        }
    }

    pub(crate) fn read<'a>(&'a self, request: Request<'a, '_>) -> Result<Decoded<'a>> {
        let Request { bytes, frame, wanted, max_bytes, .. } = request;
        let mut input = Input(frame.map_or(bytes, |frame| frame.payload));
        let output = || Output::new(bytes.len(), max_bytes);
        let (text, language, message): (Cow<'a, [u8]>, _, _) = match self {
            Self::Avro(layout) => (layout.read(input, wanted, output()?)?.into(), "Avro", None),
            Self::Protobuf(layout) => {
                let named = match frame {
                    None => layout.first_message(),
                    Some(Frame { header_rest: Some(rest), .. }) => layout.named_message(&mut Input(rest)),
                    Some(_) => layout.named_message(&mut input),
                };
                let message = request.message.or(named);
                let message = layout.message(message.ok_or("it names a message that the schema lacks")?)?;
                let json = layout.read(message, input.0, wanted, output()?)?;
                (json.into(), "Protobuf", Some(message.name.as_str()))
            }
            Self::Json => {
                json::validate(input.0).map_err(|_| "it is not JSON")?;
                (input.0.into(), "JSON", None)
            }
        };
        let is_in_header = frame.is_some_and(|frame| frame.header_rest.is_some());
        let origin = Origin { id: frame.map(|frame| frame.id), is_in_header, language, message };
        Ok(Decoded::Json { text, origin: Some(origin) })
    }
}

/// The memory of a name, and of the entry that holds it.
pub(crate) fn entry_bytes(name: &str) -> usize {
    96 + name.len()
}
