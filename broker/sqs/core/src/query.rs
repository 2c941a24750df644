//! The query protocol, which SDKs used until November 2023 and which distributions still ship. Its form becomes the
//! JSON of the same request, and the JSON of the response becomes its XML.

use crate::{Code, Error, Result};
use serde_json::{Map, Value};
use std::fmt::Write;

const NAMESPACE: &str = "http://queue.amazonaws.com/doc/2012-11-05/";
/// An attribute of a batch's entry has the longest name, with six parts.
const MAX_DEPTH: usize = 6;
const MAX_PARAMETERS: usize = 1_000;
const NUMBERS: [&str; 6] = [
    "DelaySeconds",
    "MaxNumberOfMessages",
    "MaxNumberOfMessagesPerSecond",
    "MaxResults",
    "VisibilityTimeout",
    "WaitTimeSeconds",
];
/// The maps by their name in JSON, each with the name of an entry and that of its key.
const MAPS: [(&str, &str, &str); 4] = [
    ("Attributes", "Attribute", "Name"),
    ("MessageAttributes", "MessageAttribute", "Name"),
    ("MessageSystemAttributes", "MessageSystemAttribute", "Name"),
    ("Tags", "Tag", "Key"),
];
/// The lists by their name in JSON, each with the name of an entry.
const LISTS: [(&str, &str); 9] = [
    ("AttributeNames", "AttributeName"),
    ("MessageAttributeNames", "MessageAttributeName"),
    ("MessageSystemAttributeNames", "MessageSystemAttributeName"),
    ("TagKeys", "TagKey"),
    ("Messages", "Message"),
    ("QueueUrls", "QueueUrl"),
    ("queueUrls", "QueueUrl"),
    ("Failed", "BatchResultErrorEntry"),
    ("Results", "ListMessageMoveTasksResultEntry"),
];

fn malformed(name: &str) -> Error {
    Code::InvalidParameterValue.because(format!("The parameter {name:.200} is malformed."))
}

/// Returns the action and its parameters. Old SDKs name the queue only in the `path`.
pub fn to_json(form: &[u8], path: &str) -> Result<(String, Vec<u8>)> {
    if percent_encoding::percent_decode(form).decode_utf8().is_err() {
        return Err(Code::InvalidParameterValue.because("The request is not in UTF-8."));
    }
    let mut tree = Value::Null;
    for (index, (name, value)) in form_urlencoded::parse(form).enumerate() {
        if index == MAX_PARAMETERS || name.split('.').count() > MAX_DEPTH {
            return Err(malformed(&name));
        }
        let mut node = &mut tree;
        for part in name.split('.') {
            node = if node.is_string() { return Err(malformed(&name)) } else { &mut node[part] };
        }
        if !std::mem::replace(node, value.into()).is_null() {
            return Err(malformed(&name));
        }
    }
    let mut members = if let Value::Object(members) = tree { members } else { Map::new() };
    let Some(Value::String(action)) = members.remove("Action") else {
        let message = "Name the action in a header, such as X-Amz-Target: AmazonSQS.SendMessage.";
        return Err(Code::MissingAction.because(message));
    };
    members.remove("Version");
    if path != "/"
        && !["CreateQueue", "GetQueueUrl"].contains(&action.as_str())
        && !action.contains("MoveTask")
    {
        members.entry("QueueUrl").or_insert_with(|| path.into());
    }
    Ok((action, structure(members)?.to_string().into_bytes()))
}

fn structure(members: Map<String, Value>) -> Result<Value> {
    let mut converted = Map::new();
    for (name, value) in members {
        let (own, value) = match value {
            Value::String(text) if NUMBERS.contains(&name.as_str()) => {
                (name.as_str(), text.parse::<i64>().map_err(|_| malformed(&name))?.into())
            }
            Value::Object(numbered) => collection(&name, numbered)?,
            text => (name.as_str(), text),
        };
        converted.insert(own.to_owned(), value);
    }
    Ok(converted.into())
}

/// Converts the entries `NAME.1`, `NAME.2` and so on, and returns their name in JSON.
fn collection(name: &str, numbered: Map<String, Value>) -> Result<(&'static str, Value)> {
    let entries = numbered.into_iter().map(|(number, entry)| Some((number.parse::<u32>().ok()?, entry)));
    let mut entries = entries.collect::<Option<Vec<_>>>().ok_or_else(|| malformed(name))?;
    entries.sort_by_key(|(number, _)| *number);
    let entries = entries.into_iter().map(|(_, entry)| entry);
    if let Some((plural, _, key)) = MAPS.iter().find(|(_, singular, _)| *singular == name) {
        let pair = |entry: Value| {
            Some((
                entry.get(key)?.as_str()?.to_owned(),
                entry.get("Value").cloned().unwrap_or_else(|| "".into()),
            ))
        };
        return Ok((
            plural,
            entries.map(pair).collect::<Option<Map<_, _>>>().ok_or_else(|| malformed(name))?.into(),
        ));
    }
    if let Some((plural, _)) = LISTS.iter().find(|(_, singular)| *singular == name) {
        return Ok((plural, entries.collect()));
    }
    let entry = |entry| match entry {
        Value::Object(members) if name.ends_with("BatchRequestEntry") => structure(members),
        _ => Err(malformed(name)),
    };
    Ok(("Entries", entries.map(entry).collect::<Result<_>>()?))
}

fn write_element(out: &mut String, name: &str, value: &Value, action: &str) {
    _ = write!(out, "<{name}>");
    match value {
        Value::Object(members) => {
            members.iter().for_each(|(name, value)| write_member(out, name, value, action))
        }
        Value::String(text) => text.chars().for_each(|character| match character {
            '&' | '<' | '>' | '\r' => _ = write!(out, "&#{};", u32::from(character)),
            // An error can quote a character that XML cannot carry.
            '\0'..' ' | '\u{fffe}' | '\u{ffff}' if !"\t\n".contains(character) => {
                out.push(char::REPLACEMENT_CHARACTER)
            }
            _ => out.push(character),
        }),
        other => _ = write!(out, "{other}"),
    }
    _ = write!(out, "</{name}>");
}

fn write_member(out: &mut String, name: &str, value: &Value, action: &str) {
    match (value, MAPS.iter().find(|(plural, ..)| *plural == name)) {
        (Value::Object(entries), Some((_, singular, key))) => {
            for (name, value) in entries {
                write_element(out, singular, &serde_json::json!({*key: name, "Value": value}), action);
            }
        }
        (Value::Array(entries), _) => {
            let listed = LISTS.iter().find(|(plural, _)| *plural == name);
            let singular =
                listed.map_or_else(|| format!("{action}ResultEntry"), |(_, singular)| (*singular).to_owned());
            entries.iter().for_each(|entry| write_element(out, &singular, entry, action));
        }
        _ => write_element(out, name, value, action),
    }
}

/// `action` must be a known one.
#[must_use]
pub fn response(action: &str, result: &Value, request_id: &str) -> String {
    let mut out = format!("<?xml version=\"1.0\"?><{action}Response xmlns=\"{NAMESPACE}\">");
    write_element(&mut out, &format!("{action}Result"), result, action);
    out + &format!(
        "<ResponseMetadata><RequestId>{request_id}</RequestId></ResponseMetadata></{action}Response>"
    )
}

#[must_use]
pub fn error(Error { code, message }: &Error, request_id: &str) -> String {
    let mut out = format!("<?xml version=\"1.0\"?><ErrorResponse xmlns=\"{NAMESPACE}\">");
    let members = serde_json::json!({"Type": code.fault(), "Code": code.query_code(), "Message": message});
    write_element(&mut out, "Error", &members, "");
    out + &format!("<RequestId>{request_id}</RequestId></ErrorResponse>")
}
