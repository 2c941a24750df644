//! Formats records as text, as JSON or with a template.

use crate::output::note;
use crate::{escape, time};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_client::{AcquiredRecord, FetchedRecord};
use ottla_decode::record::Readable;
use ottla_decode::{self as decode, Part, Side};
use ottla_schemas::Reading;
use serde_json::{Map, Value, json};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, Write};

const MAX_WARNINGS: usize = 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    Json,
    Template(Vec<Piece>),
}

/// A literal or a placeholder in a template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Piece {
    Literal(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    Value,
    Headers,
    Timestamp,
    Date,
    KeyBytes,
    ValueBytes,
}

/// Parses the value of `--format`.
pub(super) fn format(text: &str) -> Result<Format, String> {
    match text {
        "text" => Ok(Format::Text),
        "json" => Ok(Format::Json),
        template if template.contains('%') => pieces(template).map(Format::Template),
        _ => Err("must be text, json or a template such as '%k %v\\n'".to_owned()),
    }
}

fn pieces(template: &str) -> Result<Vec<Piece>, String> {
    let mut pieces = Vec::new();
    let mut literal: Vec<u8> = Vec::new();
    let mut chars = template.chars();
    while let Some(next) = chars.next() {
        let piece = match (next, chars.clone().next()) {
            ('%', Some('%')) | ('\\', Some('\\')) => {
                literal.push(next as u8);
                None
            }
            ('\\', Some(escaped @ ('n' | 't' | 'r' | '0'))) => {
                literal.push(match escaped {
                    'n' => b'\n',
                    't' => b'\t',
                    'r' => b'\r',
                    _ => 0,
                });
                None
            }
            ('%', Some(name)) => Some(piece(name)?),
            ('%', None) => return Err("a template cannot end with %; %% is a percent sign".to_owned()),
            _ => {
                literal.extend_from_slice(next.encode_utf8(&mut [0; 4]).as_bytes());
                continue;
            }
        };
        chars.next();
        if let Some(piece) = piece {
            if !literal.is_empty() {
                pieces.push(Piece::Literal(std::mem::take(&mut literal)));
            }
            pieces.push(piece);
        }
    }
    if !literal.is_empty() {
        pieces.push(Piece::Literal(literal));
    }
    Ok(pieces)
}

fn piece(name: char) -> Result<Piece, String> {
    Ok(match name {
        't' => Piece::Topic,
        'p' => Piece::Partition,
        'o' => Piece::Offset,
        'k' => Piece::Key,
        'v' | 's' => Piece::Value,
        'h' => Piece::Headers,
        'T' => Piece::Timestamp,
        'd' => Piece::Date,
        'K' => Piece::KeyBytes,
        'V' | 'S' => Piece::ValueBytes,
        other => return Err(format!("unknown placeholder %{other}; see --help")),
    })
}

pub(super) struct Renderer {
    pub(super) format: Format,
    /// `None` prints the stored bytes.
    pub(super) reading: Option<Reading>,
    /// The reasons for hex that were printed.
    pub(super) warned: RefCell<BTreeSet<String>>,
    pub(super) keys: bool,
    pub(super) headers: bool,
    pub(super) offsets: bool,
    pub(super) timestamps: bool,
    pub(super) null: String,
    /// True on a terminal. Elsewhere the bytes of a record are written as they are.
    pub(super) escapes: bool,
}

impl Renderer {
    /// Loads the schemas of the record that is written next.
    pub(super) async fn prepare(&mut self, topic: &str, record: &FetchedRecord) {
        if let Some(reading) = &mut self.reading {
            reading.prepare(topic, record.key.as_deref(), record.value.as_deref(), &record.headers).await;
        }
    }

    pub(super) fn write(
        &self,
        out: &mut impl Write,
        topic: &str,
        partition: i32,
        record: &FetchedRecord,
    ) -> io::Result<()> {
        match &self.format {
            Format::Text => self.text(out, partition, record),
            Format::Json => self.json(out, topic, partition, record, None),
            Format::Template(pieces) => {
                pieces.iter().try_for_each(|piece| self.piece(out, piece, topic, partition, record))
            }
        }
    }

    pub(super) fn write_acquired(&self, out: &mut impl Write, acquired: &AcquiredRecord) -> io::Result<()> {
        let AcquiredRecord { topic, partition, record, delivery_count, .. } = acquired;
        if self.format != Format::Json {
            return self.write(out, topic, *partition, record);
        }
        self.json(out, topic, *partition, record, Some(json!(delivery_count)))
    }

    /// A key or a value as a command gets it. Fails if it cannot be decoded as the options demand.
    pub(super) fn decoded(&self, record: &FetchedRecord, side: Side) -> Result<Option<Bytes>, String> {
        let bytes = if side == Side::Key { &record.key } else { &record.value };
        let (Some(reading), Some(stored)) = (&self.reading, bytes) else { return Ok(bytes.clone()) };
        let decoded = reading.part(side, stored, &record.headers).decode();
        match decoded.failure() {
            Some(reason) => Err(format!("the record cannot be decoded, because {reason}")),
            None => Ok(Some(Bytes::copy_from_slice(&decoded.text()))),
        }
    }

    fn json(
        &self,
        out: &mut impl Write,
        topic: &str,
        partition: i32,
        record: &FetchedRecord,
        delivery_count: Option<Value>,
    ) -> io::Result<()> {
        let mut object = Map::new();
        object.insert("topic".to_owned(), topic.into());
        object.insert("partition".to_owned(), partition.into());
        object.insert("offset".to_owned(), record.offset.into());
        object.insert("timestamp".to_owned(), record.timestamp.into());
        object.extend(delivery_count.map(|count| ("delivery_count".to_owned(), count)));
        let line = match &self.reading {
            Some(reading) => {
                let headers = record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
                let readable =
                    Readable::new(record.key.as_deref(), record.value.as_deref(), headers, &reading.decoder);
                readable.to_json(&object).into_bytes()
            }
            None => serde_json::to_vec(&with_contents(object, record))?,
        };
        self.content(out, &line)?;
        out.write_all(b"\n")
    }

    fn text(&self, out: &mut impl Write, partition: i32, record: &FetchedRecord) -> io::Result<()> {
        if self.timestamps {
            write!(out, "{}\t", time::format(record.timestamp))?;
        }
        if self.offsets {
            write!(out, "{partition}:{}\t", record.offset)?;
        }
        if self.headers {
            self.headers(out, record)?;
            out.write_all(b"\t")?;
        }
        if self.keys {
            self.side(out, record, Side::Key)?;
            out.write_all(b"\t")?;
        }
        self.side(out, record, Side::Value)?;
        out.write_all(b"\n")
    }

    fn piece(
        &self,
        out: &mut impl Write,
        piece: &Piece,
        topic: &str,
        partition: i32,
        record: &FetchedRecord,
    ) -> io::Result<()> {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64);
        match piece {
            Piece::Literal(bytes) => out.write_all(bytes),
            Piece::Topic => self.content(out, topic.as_bytes()),
            Piece::Partition => write!(out, "{partition}"),
            Piece::Offset => write!(out, "{}", record.offset),
            Piece::Key => self.side(out, record, Side::Key),
            Piece::Value => self.side(out, record, Side::Value),
            Piece::Headers => self.headers(out, record),
            Piece::Timestamp => write!(out, "{}", record.timestamp),
            Piece::Date => out.write_all(time::format(record.timestamp).as_bytes()),
            Piece::KeyBytes => write!(out, "{}", length(&record.key)),
            Piece::ValueBytes => write!(out, "{}", length(&record.value)),
        }
    }

    fn side(&self, out: &mut impl Write, record: &FetchedRecord, side: Side) -> io::Result<()> {
        let bytes = if side == Side::Key { &record.key } else { &record.value };
        let part = bytes.as_deref().map(|bytes| match &self.reading {
            Some(reading) => reading.part(side, bytes, &record.headers),
            None => Part::plain(bytes, decode::Format::Auto),
        });
        self.part(out, part)
    }

    fn part(&self, out: &mut impl Write, part: Option<Part<'_>>) -> io::Result<()> {
        let Some(part) = part else { return self.content(out, self.null.as_bytes()) };
        if self.reading.is_none() {
            return self.content(out, part.bytes);
        }
        let decoded = part.decode();
        let mut warned = self.warned.borrow_mut();
        if let Some(reason) = decoded.failure()
            && warned.len() < MAX_WARNINGS
            && warned.insert(reason.to_string())
        {
            note!("warning: a record is printed as hex, because {reason}");
        }
        self.content(out, &decoded.text())
    }

    fn content(&self, out: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
        if self.escapes { escape::write_bytes(out, bytes) } else { out.write_all(bytes) }
    }

    fn headers(&self, out: &mut impl Write, record: &FetchedRecord) -> io::Result<()> {
        for (index, (name, value)) in record.headers.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            self.content(out, format!("{comma}{name}=").as_bytes())?;
            self.part(out, value.as_deref().map(|bytes| Part::plain(bytes, decode::Format::Auto)))?;
        }
        Ok(())
    }
}

pub(crate) fn with_contents(mut object: Map<String, Value>, record: &FetchedRecord) -> Value {
    insert(&mut object, "key", record.key.as_ref());
    insert(&mut object, "value", record.value.as_ref());
    object.insert("headers".to_owned(), headers_json(record));
    Value::Object(object)
}

pub(super) fn headers_json(record: &FetchedRecord) -> Value {
    let header = |(name, value): &(String, Option<Bytes>)| {
        let mut header = Map::new();
        header.insert("name".to_owned(), json!(name));
        insert(&mut header, "value", value.as_ref());
        Value::Object(header)
    };
    record.headers.iter().map(header).collect()
}

/// Inserts valid UTF-8 under `name`, and other bytes as base64 under `{name}_base64`.
fn insert(object: &mut Map<String, Value>, name: &str, bytes: Option<&Bytes>) {
    match bytes.map(|bytes| std::str::from_utf8(bytes)) {
        None => object.insert(name.to_owned(), Value::Null),
        Some(Ok(text)) => object.insert(name.to_owned(), text.into()),
        Some(Err(_)) => {
            let encoded = STANDARD.encode(bytes.map_or(&[][..], |bytes| bytes));
            object.insert(format!("{name}_base64"), encoded.into())
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> FetchedRecord {
        FetchedRecord {
            offset: 7,
            timestamp: 1000,
            key: Some("k".into()),
            value: None,
            headers: vec![("h".to_owned(), Some(Bytes::from_static(&[0xff])))],
        }
    }

    fn rendered(text: &str) -> String {
        let renderer = Renderer {
            format: format(text).unwrap(),
            reading: None,
            warned: RefCell::default(),
            keys: true,
            headers: false,
            offsets: true,
            timestamps: false,
            null: "-".to_owned(),
            escapes: false,
        };
        let mut out = Vec::new();
        renderer.write(&mut out, "t", 3, &record()).unwrap();
        String::from_utf8_lossy(&out).into_owned()
    }

    #[test]
    fn text_includes_the_requested_fields() {
        assert_eq!(rendered("text"), "3:7\tk\t-\n");
    }

    #[test]
    fn templates_are_filled_in() {
        assert_eq!(rendered("%t/%p@%o %k=%v%% %K %V\\n"), "t/3@7 k=-% 1 -1\n");
        assert!(format("%q").is_err());
        assert!(format("plain").is_err());
        assert!(format("100%").is_err());
    }

    #[test]
    fn json_encodes_binary_data_as_base64() {
        let line: Value = serde_json::from_str(&rendered("json")).unwrap();
        assert_eq!(line["key"], "k");
        assert_eq!(line["value"], Value::Null);
        assert_eq!(line["headers"][0]["value_base64"], "/w==");
    }
}
