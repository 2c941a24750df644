//! Turns JSON into a Protobuf message.

use super::standard_json::standardize;
use super::{Parsed, find_message};
use crate::encoder::write_zigzag;
use crate::{Result, brief, json_input};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, key_len, skip_field};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};
use serde_json::Value;
use std::collections::BTreeSet;

/// Writes one message of a schema.
pub(crate) struct Writer {
    schema: Parsed,
    message: MessageDescriptor,
    has_maps: bool,
}

impl Writer {
    /// Without a name, the message is the first one.
    pub fn new(schema: Parsed, name: Option<&str>) -> Result<Self> {
        let message = match name {
            None => schema.file.messages().next().ok_or("the schema has no message")?,
            Some(name) => {
                let mut all = Vec::from_iter(schema.file.parent_pool().all_messages());
                let position =
                    find_message(&Vec::from_iter(all.iter().map(MessageDescriptor::full_name)), name)?;
                all.swap_remove(position)
            }
        };
        Ok(Self { schema, has_maps: has_maps(&message), message })
    }

    pub fn write_indexes(&self, out: &mut Vec<u8>) -> Result<()> {
        if self.message.parent_file() != self.schema.file {
            return Err(format!("the schema only imports {}", self.message.full_name()));
        }
        // The path alternates between a kind of declaration and its index.
        let mut indexes = Vec::from_iter(self.message.path().iter().copied().skip(1).step_by(2));
        if indexes == [0] {
            indexes.clear();
        }
        write_zigzag(indexes.len() as i64, out);
        indexes.into_iter().for_each(|index| write_zigzag(index.into(), out));
        Ok(())
    }

    pub fn encode(&self, json: &str, out: &mut Vec<u8>) -> Result<()> {
        json_input::check(json)?;
        let standard = || standardize(&self.schema.rules, &self.message, json.trim());
        let parsed = match DynamicMessage::deserialize(self.message.clone(), standard()?) {
            Ok(parsed) => parsed,
            Err(_) => parse_with_paths(&self.message, standard()?)?,
        };
        let start = out.len();
        out.reserve(json.len());
        // `encode` would first walk the whole message for its length.
        parsed.encode_raw(out);
        if self.has_maps {
            sort_maps(&self.message, out.get_mut(start..).unwrap_or_default())?;
        }
        Ok(())
    }
}

/// True if a map can occur at any depth of the message.
fn has_maps(message: &MessageDescriptor) -> bool {
    let (mut seen, mut unvisited) = (BTreeSet::new(), vec![message.clone()]);
    while let Some(message) = unvisited.pop() {
        if message.is_map_entry() {
            return true;
        }
        if seen.insert(message.full_name().to_owned()) {
            unvisited.extend(message.fields().filter_map(|field| field.kind().as_message().cloned()));
        }
    }
    false
}

/// Is slower, but an error names its field.
fn parse_with_paths(message: &MessageDescriptor, standard: Value) -> Result<DynamicMessage> {
    let mut track = serde_path_to_error::Track::new();
    let input = serde_path_to_error::Deserializer::new(standard, &mut track);
    let parsed = DynamicMessage::deserialize(message.clone(), input);
    parsed.map_err(|error| brief(serde_path_to_error::Error::new(track.path(), error)))
}

/// The library writes the entries of a map in a random order, but equal keys of records need equal bytes.
fn sort_maps(message: &MessageDescriptor, bytes: &mut [u8]) -> Result<()> {
    let mut entries = Vec::new();
    let mut unread = &*bytes;
    while !unread.is_empty() {
        let start = unread;
        let (number, wire_type) = decode_key(&mut unread).map_err(brief)?;
        let mut contents = unread;
        skip_field(wire_type, number, &mut unread, DecodeContext::default()).map_err(brief)?;
        let mut entry = start.get(..start.len() - unread.len()).unwrap_or_default().to_vec();
        let field = message.get_field(number).ok_or("the library has written an unknown field")?;
        if let Kind::Message(inner) = field.kind() {
            let mut end = entry.len();
            if wire_type == WireType::StartGroup {
                end -= key_len(number);
            } else {
                decode_varint(&mut contents).map_err(brief)?;
            }
            sort_maps(&inner, entry.get_mut(start.len() - contents.len()..end).unwrap_or_default())?;
        }
        let rank = if field.is_map() { 0 } else { entries.len() };
        entries.push((number, rank, entry));
    }
    entries.sort();
    bytes.copy_from_slice(&Vec::from_iter(entries.into_iter().flat_map(|(_, _, entry)| entry)));
    Ok(())
}
