//! Turns JSON into a Protobuf message.

use super::{MAIN_FILE, find_message};
use crate::encoder::write_zigzag;
use crate::json_input::{self, decimal, elements, expected, float, members};
use crate::{Result, brief};
use base64::prelude::{BASE64_STANDARD, Engine};
use bigdecimal::BigDecimal;
use ottla_decode::protobuf::WellKnown;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

pub(crate) fn choose(file: &FileDescriptor, name: Option<&str>) -> Result<MessageDescriptor> {
    let Some(name) = name else { return Ok(file.messages().next().ok_or("the schema has no message")?) };
    let mut messages = Vec::from_iter(file.parent_pool().all_messages());
    let position = find_message(&Vec::from_iter(messages.iter().map(MessageDescriptor::full_name)), name)?;
    Ok(messages.swap_remove(position))
}

pub(crate) fn write_indexes(message: &MessageDescriptor, out: &mut Vec<u8>) -> Result<()> {
    if message.parent_file().name() != MAIN_FILE {
        return Err(format!("the schema only imports {}", message.full_name()));
    }
    // The path alternates between a kind of declaration and its index.
    let mut indexes = Vec::from_iter(message.path().iter().copied().skip(1).step_by(2));
    if indexes == [0] {
        indexes.clear();
    }
    write_zigzag(indexes.len() as i64, out);
    indexes.into_iter().for_each(|index| write_zigzag(index.into(), out));
    Ok(())
}

/// True if a map can occur at any depth of the message.
pub(crate) fn has_maps(message: &MessageDescriptor) -> bool {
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

pub(crate) fn encode(
    message: &MessageDescriptor,
    has_maps: bool,
    json: &str,
    out: &mut Vec<u8>,
) -> Result<()> {
    json_input::check(json)?;
    let parsed = match DynamicMessage::deserialize(message.clone(), standardize(message, json.trim())?) {
        Ok(parsed) => parsed,
        Err(_) => parse_with_paths(message, standardize(message, json.trim())?)?,
    };
    let start = out.len();
    out.reserve(json.len());
    // `encode` would first walk the whole message for its length.
    parsed.encode_raw(out);
    if has_maps {
        sort_maps(message, out.get_mut(start..).unwrap_or_default())?;
    }
    Ok(())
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
        if let (Kind::Message(inner), WireType::LengthDelimited) = (field.kind(), wire_type) {
            decode_varint(&mut contents).map_err(brief)?;
            sort_maps(&inner, entry.get_mut(start.len() - contents.len()..).unwrap_or_default())?;
        }
        let rank = if field.is_map() { 0 } else { entries.len() };
        entries.push((number, rank, entry));
    }
    entries.sort();
    bytes.copy_from_slice(&Vec::from_iter(entries.into_iter().flat_map(|(_, _, entry)| entry)));
    Ok(())
}

fn decimal_places(text: &str) -> usize {
    text.split_once('.').map_or(0, |(_, rest)| rest.bytes().take_while(u8::is_ascii_digit).count())
}

/// Rewrites JSON so that the library loses nothing of it, and checks what the library does not.
fn standardize(message: &MessageDescriptor, json: &str) -> Result<Value> {
    match WellKnown::of(message.full_name()) {
        Some(WellKnown::Decimal) if !json.starts_with('{') => {
            let (number, scale) = decimal(json)?.into_bigint_and_exponent();
            Ok(json!({"value": BASE64_STANDARD.encode(number.to_signed_bytes_be()), "scale": scale}))
        }
        Some(WellKnown::Wrapper) => match message.get_field_by_name("value") {
            Some(field) => standardize_field(&field, json),
            None => json_input::parse(json),
        },
        Some(WellKnown::Timestamp | WellKnown::Duration) if decimal_places(json) > 9 => {
            Err(expected("whole nanoseconds", json))
        }
        Some(WellKnown::Any) => standardize_any(message.parent_pool(), json),
        Some(_) => json_input::parse(json),
        None => standardize_fields(message, members(json)?).map(Value::Object),
    }
}

fn standardize_any(pool: &DescriptorPool, json: &str) -> Result<Value> {
    const TYPE: &str = "@type";
    let mut fields = members(json)?;
    let (_, url) =
        fields.extract_if(.., |(name, _)| name == TYPE).next().ok_or("an Any needs the field @type")?;
    let url = json_input::string(url)?;
    let inner = url.rsplit('/').next().and_then(|name| pool.get_message_by_name(name));
    let inner = inner.ok_or_else(|| format!("the schema lacks the type {url}"))?;
    let mut object = match (WellKnown::of(inner.full_name()), fields.as_slice()) {
        (Some(_), [(name, value)]) if name == "value" => {
            Map::from_iter([(name.clone(), standardize(&inner, value)?)])
        }
        _ => standardize_fields(&inner, fields)?,
    };
    object.insert(TYPE.to_owned(), url.into());
    Ok(object.into())
}

fn standardize_fields(
    message: &MessageDescriptor,
    fields: Vec<(String, &str)>,
) -> Result<Map<String, Value>> {
    let mut object = Map::new();
    for (name, value) in fields {
        let field = message.get_field_by_name(&name).or_else(|| message.get_field_by_json_name(&name));
        let field = field.ok_or_else(|| format!("{} has no field {name:?}", message.full_name()))?;
        let value = standardize_field(&field, value).map_err(|error| format!("{name}: {error}"))?;
        if object.insert(field.name().to_owned(), value).is_some() {
            return Err(format!("the field {name:?} appears twice"));
        }
    }
    let mut required = message.fields().filter(|field| field.cardinality() == Cardinality::Required);
    match required.find(|field| object.get(field.name()).is_none_or(Value::is_null)) {
        Some(field) => Err(format!("the required field {:?} is missing", field.name())),
        None => Ok(object),
    }
}

fn standardize_field(field: &FieldDescriptor, json: &str) -> Result<Value> {
    match field.kind() {
        _ if json == "null" => Ok(Value::Null),
        Kind::Message(pair) if field.is_map() => {
            let kind = pair.get_field(2).ok_or("the schema has a malformed map")?.kind();
            members(json)?
                .into_iter()
                .map(|(key, value)| Ok((key, standardize_value(&kind, value)?)))
                .collect()
        }
        kind if field.is_list() => {
            elements(json)?.into_iter().map(|element| standardize_value(&kind, element)).collect()
        }
        kind => standardize_value(&kind, json),
    }
}

/// Every number becomes a string, because the library reads only those exactly.
fn standardize_value(kind: &Kind, json: &str) -> Result<Value> {
    match kind {
        Kind::Message(message) => standardize(message, json),
        Kind::Bool | Kind::String | Kind::Bytes | Kind::Enum(_) => json_input::parse(json),
        Kind::Float => float::<f32>("a float", json).map(|_| json.trim_matches('"').into()),
        Kind::Double => float::<f64>("a double", json).map(|_| json.trim_matches('"').into()),
        _ if json.parse::<i64>().is_ok_and(|number| number != 0) => Ok(json.into()),
        _ => {
            let whole = decimal(json)
                .ok()
                .filter(BigDecimal::is_integer)
                .ok_or_else(|| expected("an integer", json))?;
            Ok(whole.with_scale(0).to_plain_string().into())
        }
    }
}
