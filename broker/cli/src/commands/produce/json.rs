//! Parses a line of `--format json`. Every field is used or refused, and only an explicit null is a tombstone.

use crate::time;
use anyhow::{Context, anyhow, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_client::OutgoingRecord;
use ottla_decode::json::members;
use ottla_metadata::diagnostics::quote;
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The last three describe the record's source in the output of `ottla consume`, and are not stored.
const RECORD_FIELDS: &[&str] = &[
    "value",
    "value_base64",
    "key",
    "key_base64",
    "headers",
    "partition",
    "timestamp",
    "topic",
    "offset",
    "delivery_count",
];
const HEADER_FIELDS: &[&str] = &["name", "value", "value_base64"];
const PLAIN_EVENTS: &str = "to store each line as it is, omit --format json";

/// Fills in `record`, whose partition and timestamp take precedence over those of the line.
pub(super) fn record(line: &str, mut record: OutgoingRecord) -> anyhow::Result<OutgoingRecord> {
    let fields = Fields::of(line, RECORD_FIELDS).map_err(|error| match Json::parse(line) {
        Ok(_) => anyhow!("{error}; {PLAIN_EVENTS}"),
        Err(error) => syntax_error(&error),
    })?;
    record.value = fields.bytes("value", "value_base64")?.with_context(|| {
        format!("the field \"value\" is missing; write \"value\":null for a tombstone; {PLAIN_EVENTS}")
    })?;
    record.key = fields.bytes("key", "key_base64")?.unwrap_or(record.key);
    if let Some(headers) = fields.get("headers") {
        ensure!(headers.value.is_array(), "headers must be an array of objects with name and value");
        let items: Vec<&RawValue> = serde_json::from_str(headers.text)?;
        for (index, item) in items.into_iter().enumerate() {
            record.headers.push(header(item).with_context(|| format!("header {}", index + 1))?);
        }
    }
    if let Some(partition) = fields.get("partition") {
        let partition = partition.value.as_i64().and_then(|index| i32::try_from(index).ok());
        record.partition.get_or_insert(partition.context("partition must be a whole number")?);
    }
    if let Some(timestamp) = fields.get("timestamp") {
        let is_copy = fields.get("offset").is_some();
        if record.timestamp.is_none() {
            record.timestamp = Some(timestamp_ms(timestamp, is_copy)?);
        }
    }
    Ok(record)
}

/// A line with an offset is from `ottla consume`, and keeps the timestamp that was stored, whatever it is.
fn timestamp_ms(field: &Json<'_>, is_copy: bool) -> anyhow::Result<i64> {
    match field.value.as_i64() {
        Some(stored_ms) if is_copy => Ok(stored_ms),
        _ => time::parse(field.value.as_str().unwrap_or(field.text))
            .map_err(|reason| anyhow!("timestamp {reason}")),
    }
}

fn header(item: &RawValue) -> anyhow::Result<(String, Option<Bytes>)> {
    let fields = Fields::of(item.get(), HEADER_FIELDS)?;
    let name = fields.get("name").and_then(|name| name.value.as_str()).context("name must be a string")?;
    Ok((name.to_owned(), fields.bytes("value", "value_base64")?.flatten()))
}

fn syntax_error(error: &serde_json::Error) -> anyhow::Error {
    let reason = error.to_string().replace(" at line 1 column ", " at column ");
    anyhow!("not JSON: {reason}; each line must be one whole object, as `jq -c` prints it")
}

/// A JSON value with its source text. Printing the value instead would round numbers and sort fields.
struct Json<'a> {
    text: &'a str,
    value: Value,
}

impl<'a> Json<'a> {
    fn parse(text: &'a str) -> serde_json::Result<Self> {
        Ok(Self { text, value: serde_json::from_str(text)? })
    }
}

struct Fields<'a>(BTreeMap<&'static str, Json<'a>>);

impl<'a> Fields<'a> {
    fn of(object: &'a str, known: &[&'static str]) -> anyhow::Result<Self> {
        let mut fields = BTreeMap::new();
        for (name, raw) in members(object).ok().context("not a JSON object")? {
            let Some(name) = known.iter().find(|known| **known == name) else {
                ensure!(
                    name != "decoded",
                    "a decoded record lacks the stored bytes, so consume it without --decode"
                );
                bail!("unknown field {} (the fields are {})", quote(&name), known.join(", "));
            };
            let value = Json::parse(raw.get())?;
            ensure!(fields.insert(*name, value).is_none(), "the field {name:?} appears twice");
        }
        Ok(Self(fields))
    }

    /// Returns a field unless it is absent or null.
    fn get(&self, name: &str) -> Option<&Json<'a>> {
        self.0.get(name).filter(|field| !field.value.is_null())
    }

    /// Reads bytes from one of two fields. Returns `Some(None)` if they are null and `None` if they are absent.
    fn bytes(&self, plain: &str, base64: &str) -> anyhow::Result<Option<Option<Bytes>>> {
        let bytes = match (self.get(plain), self.get(base64)) {
            (None, None) => return Ok(self.0.contains_key(plain).then_some(None)),
            (Some(_), Some(_)) => bail!("only one of {plain} and {base64} may be set"),
            (Some(field), None) => field.value.as_str().unwrap_or(field.text).into(),
            (None, Some(field)) => {
                let encoded = field.value.as_str().with_context(|| format!("{base64} must be a string"))?;
                STANDARD.decode(encoded).with_context(|| format!("{base64} is not base64"))?
            }
        };
        Ok(Some(Some(bytes.into())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> anyhow::Result<OutgoingRecord> {
        record(line, OutgoingRecord::default())
    }

    #[test]
    fn a_json_line_has_the_fields_of_a_record() {
        let line = r#"{"key":"k","value_base64":"AP8=","headers":[{"name":"h","value":null}],"partition":2}"#;
        let record = parse(line).unwrap();
        assert_eq!(record.key, Some("k".into()));
        assert_eq!(record.value, Some(Bytes::from_static(&[0, 255])));
        assert_eq!(record.headers, [("h".to_owned(), None)]);
        assert_eq!(record.partition, Some(2));
        assert_eq!(parse(r#"{"value":null}"#).unwrap().value, None);
    }

    #[test]
    fn a_timestamp_is_read_like_the_option_unless_the_line_is_a_copy() {
        let timestamp = |rest: &str| parse(&format!(r#"{{"value":1,"timestamp":{rest}}}"#)).ok()?.timestamp;
        for text in ["1795378500", "1795378500.0", "1795378500000", r#""2026-11-22T20:15:00Z""#] {
            assert_eq!(timestamp(text), Some(1_795_378_500_000), "{text}");
        }
        assert_eq!(["20270105", "20270105120000", "true"].map(timestamp), [None; 3]);
        assert_eq!(timestamp(r#"1795378500,"offset":0"#), Some(1_795_378_500));
    }

    #[test]
    fn json_other_than_a_string_keeps_its_text() {
        for text in
            ["19.90", "1E3", "-0", "true", "[ ]", r#"{"z": 123456789012345678901234, "a":"\u00e9\"},:"}"#]
        {
            let line = format!(
                r#" {{"key" : {text} ,"headers":[ {{"value":{text},"name":"h"}} ],"value":{text}}} "#
            );
            let record = parse(&line).unwrap();
            assert_eq!([&record.key, &record.value, &record.headers[0].1], [&Some(Bytes::from(text)); 3]);
        }
    }

    #[test]
    fn a_line_that_would_lose_data_is_refused() {
        for (line, reason) in [
            ("{}", "is missing"),
            (r#"{"key":"7"}"#, "is missing"),
            (r#"{"value_base64":null}"#, "is missing"),
            (r#"{"value_base64":7}"#, "must be a string"),
            (r#"{"value":1,"unit":"kg"}"#, "unknown field \"unit\""),
            (r#"{"value":1,"value":null}"#, "appears twice"),
            (r#"{"value":"a","value_base64":"Yg=="}"#, "only one of"),
            (r#"{"value":1,"headers":[{"name":"h","val":1}]}"#, "header 1: unknown field"),
            (r#"{"value":1,"headers":{"h":1}}"#, "must be an array"),
            (r#"{"value":1}{"value":2}"#, "trailing characters at column 12"),
            ("[1]", "not a JSON object"),
            ("{", "jq -c"),
        ] {
            let error = format!("{:#}", parse(line).unwrap_err());
            assert!(error.contains(reason), "{line}: {error}");
        }
    }
}
