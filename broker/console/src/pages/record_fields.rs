//! The fields of a form for the key and the value of a record, and the bytes that they stand for.

use super::record::{SHOWN_BYTES, Stored};
use crate::error::{Error, Result};
use crate::params::Params;
use crate::records::view::{self, editable};
use crate::schemas::Selection;
use crate::view::format::capitalized;
use crate::view::{Tone, form, notice};
use crate::visit::Visit;
use bytes::Bytes;
use maud::{Markup, html};
use ottla_admin::partitioner::KeySource;
use ottla_decode::{Decoded, Origin, SchemaId, Side, hex, json};
use ottla_schemas::{Encoded, ID_MARK, Reading};

/// In hex, a longer key would exceed the limit for a field.
const MAX_KEPT_KEY_BYTES: usize = 16_000;
const WITH_SCHEMA: &str = "schema";
/// Stands until the user chooses a format, where the console cannot tell whether the topic has a schema.
const UNCHOSEN: &str = "unchosen";
const FORMATS: [(&str, &str); 9] = [
    ("text", "Text"),
    ("json", "JSON, checked"),
    ("Short", "Short, 2 bytes"),
    ("Integer", "Integer, 4 bytes"),
    ("Long", "Long, 8 bytes"),
    ("Float", "Float, 4 bytes"),
    ("Double", "Double, 8 bytes"),
    ("hex", "Hex"),
    ("null", "Null"),
];

/// Tells whether a key was edited. The original itself may be compacted while its form is open.
pub fn digest(key: Option<&[u8]>) -> String {
    key.map_or_else(|| "null".to_owned(), |key| format!("{}-{:08x}", key.len(), ottla_records::crc32c(key)))
}

/// What the fields of a key or a value hold at first.
#[derive(Default)]
pub struct Draft {
    format: &'static str,
    text: String,
    schema: String,
    message: String,
    /// The stored bytes of a key with a schema. Encoding it again could give other bytes, and so another key.
    kept: Option<String>,
    /// The header that names the schema of that key.
    kept_header: Option<String>,
    warning: Option<String>,
}

/// Whether the encoder would name the schema in the place where the record has it.
const fn can_write_again(origin: &Origin<'_>) -> bool {
    origin.is_in_header == matches!(origin.id, Some(SchemaId::Guid(_)))
}

fn digest_of_fields(text: &str, schema: &str, message: &str) -> String {
    digest(Some([text, schema, message].join("\n").as_bytes()))
}

impl Draft {
    fn plain(format: &'static str, text: String) -> Self {
        Self { format, text, ..Self::default() }
    }

    /// For a new record. Text would be unreadable to the consumers of a topic that has a schema.
    pub async fn new(visit: &Visit, topic: &str, side: Side) -> Self {
        match visit.app.schemas.has_default(topic, side).await {
            Ok(has_schema) => Self::plain(if has_schema { WITH_SCHEMA } else { "text" }, String::new()),
            Err(reason) => {
                let warning = format!("It is unknown whether the {} needs a schema: {reason}.", side.name());
                Self { format: UNCHOSEN, warning: Some(warning), ..Self::default() }
            }
        }
    }

    pub fn of(side: Side, stored: &Stored, reading: &Reading) -> Result<Self> {
        let Some(part) = stored.part(side, reading) else {
            return Ok(Self::plain(if side == Side::Key { "text" } else { "null" }, String::new()));
        };
        let bytes = part.bytes;
        if bytes.len() > SHOWN_BYTES {
            return match side {
                Side::Key => {
                    Err(Error::invalid("The record is too large to edit here. Resend or download it."))
                }
                // An empty text is not JSON, so the form cannot be sent as it is.
                Side::Value => {
                    let warning = "The value is too large to edit here. Enter another, or choose Null.";
                    Ok(Self { format: "json", warning: Some(warning.to_owned()), ..Self::default() })
                }
            };
        }
        let header = stored.headers.iter().rfind(|(name, _)| name == side.schema_header());
        let can_edit = |origin: &Origin<'_>| {
            let can_load = reading.has_registry() || origin.id.is_none();
            can_load && can_write_again(origin) && (side == Side::Value || bytes.len() <= MAX_KEPT_KEY_BYTES)
        };
        Ok(match (editable(bytes), part.decode()) {
            (_, ref decoded @ Decoded::Json { origin: Some(origin), .. }) if can_edit(&origin) => Self {
                format: WITH_SCHEMA,
                text: decoded.to_json(),
                schema: origin.id.map(|id| format!("{ID_MARK}{id}")).unwrap_or_default(),
                message: origin.message.unwrap_or_default().to_owned(),
                kept: (side == Side::Key).then(|| hex::format(bytes)),
                kept_header: header.and_then(|(_, value)| value.as_deref()).map(hex::format),
                warning: None,
            },
            (_, Decoded::Number { digits, type_name }) => Self::plain(type_name, digits),
            (Some(text), Decoded::Json { origin: None, .. }) if json::validate(bytes).is_ok() => {
                Self::plain("json", text.to_owned())
            }
            (Some(text), Decoded::Text(_) | Decoded::Json { .. }) if !text.is_empty() => {
                Self::plain("text", text.to_owned())
            }
            _ => Self::plain("hex", view::hex(bytes)),
        })
    }

    pub fn has_schema(&self) -> bool {
        self.format == WITH_SCHEMA
    }

    pub fn render(&self, visit: &Visit, topic: &str, side: Side) -> Markup {
        let name = side.name();
        let label = capitalized(name);
        let hint = if side == Side::Key { "Empty for no key" } else { "" };
        let with_schema = visit.app.schemas.are_configured().then_some((WITH_SCHEMA, "JSON, with a schema"));
        let unchosen = (self.format == UNCHOSEN).then_some((UNCHOSEN, "Choose a format"));
        let formats = unchosen.into_iter().chain(FORMATS).chain(with_schema);
        let input = |title: &str, field: &str, value: &str, hint: &str| {
            let input =
                form::input(&format!("{title} of the {name}"), &format!("{name}_{field}"), value, hint);
            html! { div data-when=(format!("{name}_format={WITH_SCHEMA}")) { (input) } }
        };
        let shown = digest_of_fields(&self.text, &self.schema, &self.message);
        html! {
            @if let Some(warning) = &self.warning { (notice(Tone::Warning, warning)) }
            div.encoded {
                (form::textarea(&label, name, &self.text, hint))
                (form::select(&format!("{label} format"), &format!("{name}_format"), self.format, formats))
            }
            @if with_schema.is_some() {
                (input("Subject", "schema", &self.schema, &visit.app.schemas.default_name(topic, side)))
                (input("Protobuf message", "message", &self.message, "The first in the schema"))
            }
            @if let Some(kept) = &self.kept {
                input type="hidden" name=(format!("{name}_kept")) value=(kept);
                input type="hidden" name=(format!("{name}_kept_header")) value=[&self.kept_header];
                input type="hidden" name=(format!("{name}_shown")) value=(shown);
            }
        }
    }
}

fn field<'a>(params: &'a Params, side: Side, suffix: &str) -> &'a str {
    params.text(&format!("{}_{suffix}", side.name()))
}

/// Whether the bytes come from a schema, and are not those of a stored record.
fn is_newly_encoded(params: &Params, side: Side) -> bool {
    let [format, schema, message, shown] =
        ["format", "schema", "message", "shown"].map(|name| field(params, side, name));
    format == WITH_SCHEMA && shown != digest_of_fields(params.text(side.name()), schema, message)
}

pub fn key_source(params: &Params) -> KeySource {
    if !is_newly_encoded(params, Side::Key) {
        return KeySource::Bytes;
    }
    let names_id = field(params, Side::Key, "schema").trim().starts_with(ID_MARK);
    if names_id { KeySource::Schema } else { KeySource::Subject }
}

/// Returns `None` for null. Adds the header that names the schema, if one does.
pub async fn encode(
    visit: &Visit,
    topic: &str,
    side: Side,
    headers: &mut Vec<(String, Option<Bytes>)>,
) -> Result<Option<Bytes>> {
    let name = side.name();
    if field(&visit.params, side, "format") != WITH_SCHEMA {
        return encode_plain(&visit.params, name);
    }
    let text = visit.params.text(name);
    if side == Side::Key && text.is_empty() {
        return Ok(None);
    }
    let encoded = match kept(&visit.params, side) {
        Some(kept) => kept,
        None => {
            let optional = |suffix: &str| visit.params.optional(&format!("{name}_{suffix}"));
            let selection =
                Selection { topic, side, name: optional("schema")?, message: optional("message")? };
            let encoded = visit.app.schemas.encode(selection, text).await;
            encoded.map_err(|error| {
                Error::invalid(format!("The {name} cannot be written with its schema: {error}."))
            })?
        }
    };
    headers.extend(encoded.header.map(|header| (side.schema_header().to_owned(), Some(header.into()))));
    Ok(Some(encoded.bytes.into()))
}

/// The stored bytes of a key that was not edited.
fn kept(params: &Params, side: Side) -> Option<Encoded> {
    let bytes = hex::parse(field(params, side, "kept")).filter(|_| !is_newly_encoded(params, side))?;
    let header = hex::parse(field(params, side, "kept_header")).filter(|header| !header.is_empty());
    Some(Encoded { bytes, header })
}

fn encode_plain(params: &Params, name: &str) -> Result<Option<Bytes>> {
    let text = params.text(name);
    let format = format!("{name}_format");
    let bytes: Vec<u8> = match params.text(&format) {
        "null" if !text.is_empty() => {
            return Err(Error::invalid(format!("Clear the {name}, or choose another format than Null.")));
        }
        "null" => return Ok(None),
        "hex" => hex::parse(text).ok_or_else(|| {
            Error::invalid(format!("Write the {name} as pairs of hex digits, such as 00 ff."))
        })?,
        _ if name == "key" && text.is_empty() => return Ok(None),
        UNCHOSEN => return Err(Error::invalid(format!("Choose the format of the {name}."))),
        "" | "text" => text.into(),
        "json" => {
            json::validate(text.as_bytes())
                .map_err(|error| Error::invalid(format!("The {name} is not JSON: {error}.")))?;
            text.into()
        }
        "Short" => params.required::<i16>(name)?.to_be_bytes().into(),
        "Integer" => params.required::<i32>(name)?.to_be_bytes().into(),
        "Long" => params.required::<i64>(name)?.to_be_bytes().into(),
        "Float" => in_range(params, name, f32::is_infinite)?.to_be_bytes().into(),
        "Double" => in_range(params, name, f64::is_infinite)?.to_be_bytes().into(),
        _ => return Err(params.invalid(&format)),
    };
    Ok(Some(bytes.into()))
}

/// Parsing turns too large a number into infinity.
fn in_range<T: Copy + std::str::FromStr>(
    params: &Params,
    name: &str,
    is_infinite: fn(T) -> bool,
) -> Result<T> {
    let number = params.required(name)?;
    let has_digits = params.text(name).contains(|character: char| character.is_ascii_digit());
    if is_infinite(number) && has_digits { Err(params.invalid(name)) } else { Ok(number) }
}
