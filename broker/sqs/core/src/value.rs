//! The typed attributes of a message, and the digests with which SDKs check them.

use crate::{Code, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use ottla_types::share::DEAD_LETTER_HEADER_PREFIX;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const MAX_NAME_BYTES: usize = 256;
const MAX_DIGITS: usize = 38;
/// The headers with this prefix direct the brokers.
const OWN_PREFIX: &str = "ottla-";
/// This header has a JSON object with the type of each attribute that is no plain `String`.
pub const TYPES_HEADER: &str = "ottla-types";
/// This header has the system attribute [`TRACE`].
pub const TRACE_HEADER: &str = "ottla-trace";
pub const TRACE: &str = "AWSTraceHeader";
pub const STRING: &str = "String";
pub const BINARY: &str = "Binary";

pub type Values = BTreeMap<String, Value>;

/// An attribute as JSON has it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct Value {
    pub data_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub string_value: Option<String>,
    /// In Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub binary_value: Option<String>,
    /// SQS has not implemented these, but some SDKs send them empty.
    #[serde(skip_serializing)]
    pub string_list_values: Option<Vec<String>>,
    #[serde(skip_serializing)]
    pub binary_list_values: Option<Vec<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Attribute {
    pub name: String,
    pub data_type: String,
    pub bytes: Vec<u8>,
}

/// SQS carries only the characters of XML.
#[must_use]
pub fn is_text(text: &str) -> bool {
    let has_controls = text.bytes().any(|byte| byte < b' ' && !b"\t\n\r".contains(&byte));
    !has_controls && (text.is_ascii() || !text.contains(['\u{fffe}', '\u{ffff}']))
}

/// Whether a header of this name is an attribute.
#[must_use]
pub fn is_name(name: &str) -> bool {
    let begins_with =
        |prefix: &str| name.get(..prefix.len()).is_some_and(|own| own.eq_ignore_ascii_case(prefix));
    name.len() <= MAX_NAME_BYTES
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && !name.split('.').any(str::is_empty)
        && !["aws.", "amazon.", OWN_PREFIX, DEAD_LETTER_HEADER_PREFIX].into_iter().any(begins_with)
}

/// The type without its custom label, if it is valid.
fn base_of(data_type: &str) -> Option<&str> {
    let base = data_type.split('.').next()?;
    let is_valid = data_type.len() <= MAX_NAME_BYTES && is_text(data_type) && !data_type.ends_with('.');
    (is_valid && [STRING, "Number", BINARY].contains(&base)).then_some(base)
}

fn is_number(text: &str) -> bool {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    text.parse::<f64>().is_ok_and(f64::is_finite) && digits.trim_matches('0').len() <= MAX_DIGITS
}

impl Attribute {
    /// Checks the value, and not the name.
    pub fn of_value(name: String, value: Value) -> Result<Self> {
        let invalid =
            |reason| Code::InvalidParameterValue.because(format!("The attribute {name:.256} {reason}."));
        if [&value.string_list_values, &value.binary_list_values]
            .into_iter()
            .flatten()
            .any(|list| !list.is_empty())
        {
            return Err(invalid("has a list of values, which is not supported"));
        }
        let base = base_of(&value.data_type)
            .ok_or_else(|| invalid("needs the DataType String, Number or Binary"))?;
        let filled = |text: Option<String>| text.filter(|text| !text.is_empty());
        let bytes = match (base, filled(value.string_value), filled(value.binary_value)) {
            (BINARY, None, Some(text)) => {
                BASE64_STANDARD.decode(text).map_err(|_| invalid("is not in Base64"))?
            }
            (BINARY, ..) => return Err(invalid("needs a BinaryValue that is not empty, and no StringValue")),
            (STRING, Some(text), None) if is_text(&text) => text.into_bytes(),
            (STRING, Some(_), None) => return Err(invalid("has characters that SQS does not allow")),
            (_, Some(text), None) if is_number(&text) => text.into_bytes(),
            (_, Some(_), None) => return Err(invalid("is no number of at most 38 digits")),
            _ => return Err(invalid("needs a StringValue that is not empty, and no BinaryValue")),
        };
        Ok(Self { name, data_type: value.data_type, bytes })
    }

    /// A Kafka producer names no type, and may name a wrong one.
    #[must_use]
    pub fn of_header(name: &str, bytes: &[u8], data_type: Option<&str>) -> Self {
        let data_type = data_type.filter(|named| base_of(named).is_some()).unwrap_or(STRING);
        let fits = data_type.starts_with(BINARY) || str::from_utf8(bytes).is_ok_and(is_text);
        Self {
            name: name.to_owned(),
            data_type: if fits { data_type } else { BINARY }.to_owned(),
            bytes: bytes.to_vec(),
        }
    }

    fn is_binary(&self) -> bool {
        self.data_type.starts_with(BINARY)
    }

    /// Its part of the size of a message.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.name.len() + self.data_type.len() + self.bytes.len()
    }

    #[must_use]
    pub fn into_value(self) -> (String, Value) {
        let (string_value, binary_value) = match self.is_binary() {
            true => (None, Some(BASE64_STANDARD.encode(&self.bytes))),
            false => (Some(String::from_utf8_lossy(&self.bytes).into_owned()), None),
        };
        (self.name, Value { data_type: self.data_type, string_value, binary_value, ..Value::default() })
    }
}

#[must_use]
pub fn md5(bytes: &[u8]) -> String {
    hex::encode(Md5::digest(bytes))
}

/// The attributes must be sorted by name. Without any, there is no digest.
#[must_use]
pub fn md5_of_attributes(attributes: &[Attribute]) -> Option<String> {
    let mut digest = Md5::new();
    for attribute in attributes {
        let kind: &[u8] = if attribute.is_binary() { &[2] } else { &[1] };
        for (before, part) in [
            (&[][..], attribute.name.as_bytes()),
            (&[], attribute.data_type.as_bytes()),
            (kind, &attribute.bytes),
        ] {
            digest.update(before);
            digest.update((part.len() as u32).to_be_bytes());
            digest.update(part);
        }
    }
    (!attributes.is_empty()).then(|| hex::encode(digest.finalize()))
}
