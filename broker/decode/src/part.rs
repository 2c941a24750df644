//! A key, a value or a header, and the choice of how to read it.

use crate::decoder::Column;
use crate::frame::Frame;
use crate::output::Wanted;
use crate::schema::Request;
use crate::{Decoded, Format, Reason, Schema, SchemaFile, SchemaId, decode, json};

const LONG_BYTES: usize = 8;

#[derive(Debug, Clone, Copy)]
pub struct Part<'a> {
    pub bytes: &'a [u8],
    method: Method<'a>,
}

#[derive(Debug, Clone, Copy)]
enum Method<'a> {
    Plain(Format),
    Registry(&'a Column, Frame<'a>),
    File(&'a Column, &'a Result<SchemaFile, String>, Option<Frame<'a>>),
}

impl<'a> Part<'a> {
    #[must_use]
    pub const fn plain(bytes: &'a [u8], format: Format) -> Self {
        Self { bytes, method: Method::Plain(format) }
    }

    pub(crate) const fn new(bytes: &'a [u8], column: &'a Column, frame: Option<Frame<'a>>) -> Self {
        let method = match (&column.file, frame) {
            (Some(file), _) => Method::File(column, file, frame),
            (None, Some(frame)) => Method::Registry(column, frame),
            (None, None) => Method::Plain(Format::Auto),
        };
        Self { bytes, method }
    }

    /// The schema that the decoder needs for this part, and has not asked for.
    #[must_use]
    pub fn missing_schema(&self) -> Option<SchemaId> {
        let Method::Registry(column, frame) = self.method else { return None };
        column.should_load(frame.id).then_some(frame.id)
    }

    /// True if any JSON of this part stands in its bytes, so that a search can rule the part out by them.
    #[must_use]
    pub fn is_literal(&self) -> bool {
        match self.method {
            Method::Plain(_) => true,
            Method::Registry(column, frame) => {
                json::is_enclosed(frame.payload)
                    && matches!(column.schema(frame.id), Ok(Schema::Json) | Err(_))
            }
            Method::File(..) => false,
        }
    }

    /// A quick test for the usual keys and headers, which are shown as they are and have no escapes.
    #[must_use]
    #[inline(never)] // A caller that is optimized for size would test one byte at a time.
    pub fn is_simple_text(&self) -> bool {
        let is_simple = |byte: u8| matches!(byte, b' '..=b'~') & (byte != b'\\');
        matches!(self.method, Method::Plain(Format::Auto))
            && self.bytes.first().is_some_and(u8::is_ascii_alphanumeric)
            // Without an early exit, the compiler tests many bytes at a time.
            && self.bytes.iter().fold(true, |are_simple, byte| are_simple & is_simple(*byte))
    }

    #[must_use]
    pub fn decode(&self) -> Decoded<'a> {
        self.decode_field(&[])
    }

    /// Like [`Self::decode`], but may leave out of the JSON what does not lead to `path`, which is much faster.
    #[must_use]
    pub fn decode_field(&self, path: &[String]) -> Decoded<'a> {
        let request = |column: &Column, frame| Request {
            bytes: self.bytes,
            frame,
            message: None,
            wanted: Wanted(path),
            max_bytes: column.max_json_bytes,
        };
        let unreadable =
            |cause| Decoded::Bytes { bytes: self.bytes, reason: Reason::Unreadable { id: None, cause } };
        let (column, decoded) = match self.method {
            Method::Plain(format) => return decode(self.bytes, format),
            Method::Registry(column, frame) => {
                (column, with_registry(column, frame, request(column, Some(frame))))
            }
            Method::File(column, Ok(file), frame) => {
                (column, with_file(file, request(column, frame)).unwrap_or_else(unreadable))
            }
            Method::File(column, Err(cause), _) => (column, unreadable(cause)),
        };
        if let Some(reason) = decoded.failure() {
            column.note_failure(reason);
        }
        decoded
    }
}

fn with_registry<'a>(column: &'a Column, frame: Frame<'a>, request: Request<'a, '_>) -> Decoded<'a> {
    let bytes = request.bytes;
    let may_be_long = bytes.len() == LONG_BYTES && frame.header_rest.is_none();
    match column.schema(frame.id).map(|schema| schema.read(request)) {
        Ok(Ok(decoded)) => decoded,
        _ if may_be_long && !column.is_undecided(frame.id) => decode(bytes, Format::Integer),
        Ok(Err(cause)) => Decoded::Bytes { bytes, reason: Reason::Unreadable { id: Some(frame.id), cause } },
        Err(cause) => without_schema(bytes, frame, cause),
    }
}

/// Avro without a prefix can begin like one, so both readings are tried.
fn with_file<'a>(file: &'a SchemaFile, request: Request<'a, '_>) -> Result<Decoded<'a>, &'a str> {
    let read = |frame| file.schema.read(Request { frame, message: file.message, ..request });
    match read(request.frame) {
        Err(cause) if request.frame.is_some() => read(None).map_err(|_| cause),
        result => result,
    }
}

/// JSON can be read although its schema is unknown.
pub(crate) fn without_schema<'a>(bytes: &'a [u8], frame: Frame<'a>, cause: &'a str) -> Decoded<'a> {
    static JSON: Schema = Schema::Json;
    let request = Request { bytes, frame: Some(frame), message: None, wanted: Wanted::ALL, max_bytes: 0 };
    let as_json = json::is_enclosed(frame.payload).then(|| JSON.read(request).ok()).flatten();
    as_json.unwrap_or(Decoded::Bytes { bytes, reason: Reason::UnknownSchema { id: frame.id, cause } })
}
