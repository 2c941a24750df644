//! A whole decoded record, and its form as a line of JSON.

use super::{Decoded, Decoder, Format, Side, decode};
use serde_json::{Map, Value};

#[derive(Debug)]
pub struct Readable<'a> {
    pub key: Option<Decoded<'a>>,
    pub value: Option<Decoded<'a>>,
    headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

fn json_or_null(part: Option<&Decoded<'_>>) -> String {
    part.map_or_else(|| "null".to_owned(), Decoded::to_json)
}

impl<'a> Readable<'a> {
    pub fn new(
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
        decoder: &'a Decoder,
    ) -> Self {
        let headers = Vec::from_iter(headers);
        let decoded =
            |side, bytes: Option<_>| Some(decoder.part(side, bytes?, headers.iter().copied()).decode());
        Self { key: decoded(Side::Key, key), value: decoded(Side::Value, value), headers }
    }

    /// The parts that are shown as bytes, each with its name.
    pub fn failures(&self) -> impl Iterator<Item = (&'static str, String)> {
        let parts = [("key", &self.key), ("value", &self.value)];
        parts.into_iter().filter_map(|(name, part)| Some((name, part.as_ref()?.failure()?.to_string())))
    }

    /// An array of objects with `name` and `value`.
    #[must_use]
    pub fn headers_to_json(&self) -> String {
        let objects = self.headers.iter().map(|(name, value)| {
            let name = Decoded::Text(name).to_json();
            let value = json_or_null(value.map(|bytes| decode(bytes, Format::Auto)).as_ref());
            format!(r#"{{"name":{name},"value":{value}}}"#)
        });
        format!("[{}]", Vec::from_iter(objects).join(","))
    }

    /// An object with the fields of `position` and the contents. It is written as text, because a [`Value`] would
    /// round numbers. The field `decoded` keeps `ottla produce` from taking it for the stored bytes.
    #[must_use]
    pub fn to_json(&self, position: &Map<String, Value>) -> String {
        let mut fields = vec![r#""decoded":true"#.to_owned()];
        fields.extend(position.iter().map(|(name, value)| format!(r#""{name}":{value}"#)));
        fields.push(format!(r#""key":{}"#, json_or_null(self.key.as_ref())));
        fields.push(format!(r#""value":{}"#, json_or_null(self.value.as_ref())));
        fields.push(format!(r#""headers":{}"#, self.headers_to_json()));
        fields.extend(
            self.failures().map(|(part, reason)| format!(r#""{part}_error":{}"#, Value::from(reason))),
        );
        format!("{{{}}}", fields.join(","))
    }
}
