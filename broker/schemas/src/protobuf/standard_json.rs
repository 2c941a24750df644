//! Rewrites JSON so that the library loses nothing of it, and checks what the library does not.

use super::lower::Rules;
use crate::Result;
use crate::json_input::{self, decimal, elements, expected, float, members};
use base64::prelude::{BASE64_STANDARD, Engine};
use bigdecimal::BigDecimal;
use ottla_decode::protobuf::WellKnown;
use prost_reflect::{Cardinality, DescriptorPool, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

fn decimal_places(text: &str) -> usize {
    text.split_once('.').map_or(0, |(_, rest)| rest.bytes().take_while(u8::is_ascii_digit).count())
}

pub(super) fn standardize(rules: &Rules, message: &MessageDescriptor, json: &str) -> Result<Value> {
    match WellKnown::of(message.full_name()) {
        Some(WellKnown::Decimal) if !json.starts_with('{') => {
            let (number, scale) = decimal(json)?.into_bigint_and_exponent();
            let fields =
                json!({"value": BASE64_STANDARD.encode(number.to_signed_bytes_be()), "scale": scale});
            standardize(rules, message, &fields.to_string())
        }
        Some(WellKnown::Wrapper) => match message.get_field_by_name("value") {
            Some(field) => standardize_field(rules, &field, json),
            None => json_input::parse(json),
        },
        Some(WellKnown::Timestamp | WellKnown::Duration) if decimal_places(json) > 9 => {
            Err(expected("whole nanoseconds", json))
        }
        Some(WellKnown::Any) => standardize_any(rules, message.parent_pool(), json),
        Some(WellKnown::Decimal) | None => {
            standardize_fields(rules, message, members(json)?).map(Value::Object)
        }
        Some(_) => json_input::parse(json),
    }
}

fn standardize_any(rules: &Rules, pool: &DescriptorPool, json: &str) -> Result<Value> {
    const TYPE: &str = "@type";
    let mut fields = members(json)?;
    let (_, url) =
        fields.extract_if(.., |(name, _)| name == TYPE).next().ok_or("an Any needs the field @type")?;
    let url = json_input::string(url)?;
    let inner = url.rsplit('/').next().and_then(|name| pool.get_message_by_name(name));
    let inner = inner.ok_or_else(|| format!("the schema lacks the type {url}"))?;
    let mut object = match (WellKnown::of(inner.full_name()), fields.as_slice()) {
        (Some(_), [(name, value)]) if name == "value" => {
            Map::from_iter([(name.clone(), standardize(rules, &inner, value)?)])
        }
        _ => standardize_fields(rules, &inner, fields)?,
    };
    object.insert(TYPE.to_owned(), url.into());
    Ok(object.into())
}

fn standardize_fields(
    rules: &Rules,
    message: &MessageDescriptor,
    fields: Vec<(String, &str)>,
) -> Result<Map<String, Value>> {
    let mut object = Map::new();
    let mut omitted = BTreeSet::new();
    for (name, value) in fields {
        let field = message.get_field_by_name(&name).or_else(|| message.get_field_by_json_name(&name));
        let field = field.ok_or_else(|| format!("{} has no field {name:?}", message.full_name()))?;
        let value = standardize_field(rules, &field, value).map_err(|error| format!("{name}: {error}"))?;
        if object.contains_key(field.name()) || omitted.contains(&field.number()) {
            return Err(format!("the field {name:?} appears twice"));
        }
        if is_omitted(rules, &field, &value) {
            omitted.insert(field.number());
        } else {
            object.insert(field.name().to_owned(), value);
        }
    }
    let mut required = message.fields().filter(|field| field.cardinality() == Cardinality::Required);
    match required.find(|field| object.get(field.name()).is_none_or(Value::is_null)) {
        Some(field) => Err(format!("the required field {:?} is missing", field.name())),
        None => Ok(object),
    }
}

fn standardize_field(rules: &Rules, field: &FieldDescriptor, json: &str) -> Result<Value> {
    match field.kind() {
        _ if json == "null" => Ok(Value::Null),
        Kind::Message(pair) if field.is_map() => {
            let kind = pair.get_field(2).ok_or("the schema has a malformed map")?.kind();
            members(json)?
                .into_iter()
                .map(|(key, value)| Ok((key, standardize_value(rules, &kind, value)?)))
                .collect()
        }
        kind if field.is_list() => {
            elements(json)?.into_iter().map(|element| standardize_value(rules, &kind, element)).collect()
        }
        kind => standardize_value(rules, &kind, json),
    }
}

/// Every number becomes a string, because the library reads only those exactly.
fn standardize_value(rules: &Rules, kind: &Kind, json: &str) -> Result<Value> {
    match kind {
        Kind::Message(message) => standardize(rules, message, json),
        Kind::Enum(symbols) => standardize_symbol(rules, symbols, json),
        Kind::Bool | Kind::String | Kind::Bytes => json_input::parse(json),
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

fn standardize_symbol(rules: &Rules, symbols: &EnumDescriptor, json: &str) -> Result<Value> {
    let is_unknown = json.parse().is_ok_and(|number| symbols.get_value(number).is_none());
    if is_unknown && rules.is_closed(symbols) {
        return Err(format!("the closed enum {} has no value {json}", symbols.full_name()));
    }
    json_input::parse(json)
}

/// True if the field is left out of a record that gives it this standardized value.
fn is_omitted(rules: &Rules, field: &FieldDescriptor, value: &Value) -> bool {
    let is_zero = match (field.kind(), value) {
        (Kind::Message(_), _) => false,
        (_, Value::Null) | (Kind::Bool, Value::Bool(false)) => true,
        (Kind::String | Kind::Bytes, Value::String(text)) => text.is_empty(),
        (Kind::Enum(symbols), Value::String(name)) => {
            symbols.get_value_by_name(name).is_some_and(|symbol| symbol.number() == 0)
        }
        (Kind::Enum(_), number) => *number == 0,
        // A negative zero is written.
        (Kind::Float, Value::String(digits)) => digits.parse().map(f32::to_bits) == Ok(0),
        (Kind::Double, Value::String(digits)) => digits.parse().map(f64::to_bits) == Ok(0),
        (Kind::Bool, _) => false,
        (_, digits) => digits == "0",
    };
    is_zero && !rules.has_presence(field)
}
