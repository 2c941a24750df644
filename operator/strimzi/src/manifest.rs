//! A Kubernetes object whose fields are taken out as they are converted, so that all others can be reported.
//!
//! Fields are addressed by JSON pointers. Reports name fields without their values, which may be secret.

use serde_json::{Map, Value};
use std::fmt;
use std::ops::RangeInclusive;
use std::path::Path;

/// The error describes a field that makes the whole object unusable.
pub type Converted<T> = Result<T, String>;

pub struct Manifest {
    pub original: Value,
    /// A field that was taken is null here.
    rest: Value,
    file: String,
    notes: Vec<String>,
    has_failed: bool,
}

impl Manifest {
    pub fn new(original: Value, file: &Path) -> Self {
        let file = if file == "-" { "stdin".to_owned() } else { file.display().to_string() };
        Self { rest: original.clone(), original, file, notes: Vec::new(), has_failed: false }
    }

    /// Reads a field of the original without taking it.
    pub fn peek(&self, at: &str) -> &Value {
        self.original.pointer(at).unwrap_or(&Value::Null)
    }

    pub fn kind(&self) -> &str {
        self.peek("/kind").as_str().unwrap_or_default()
    }

    pub fn name(&self) -> &str {
        self.peek("/metadata/name").as_str().unwrap_or_default()
    }

    pub fn namespace(&self) -> Option<&str> {
        self.peek("/metadata/namespace").as_str()
    }

    pub fn take(&mut self, at: &str) -> Value {
        self.rest.pointer_mut(at).map(Value::take).unwrap_or_default()
    }

    fn take_as<T>(
        &mut self,
        at: &str,
        what: &str,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Converted<Option<T>> {
        let value = Some(self.take(at)).filter(|value| !value.is_null());
        value.map(|value| read(&value).ok_or_else(|| format!("{} must be {what}", field(at)))).transpose()
    }

    pub fn text(&mut self, at: &str) -> Converted<Option<String>> {
        self.take_as(at, "a string", |value| value.as_str().map(str::to_owned))
    }

    pub fn required(&mut self, at: &str) -> Converted<String> {
        self.text(at)?.filter(|text| !text.is_empty()).ok_or_else(|| missing(at))
    }

    pub fn flag(&mut self, at: &str) -> Converted<Option<bool>> {
        self.take_as(at, "true or false", Value::as_bool)
    }

    pub fn integer(&mut self, at: &str, range: RangeInclusive<i64>) -> Converted<Option<i64>> {
        let what = format!("a whole number from {} to {}", range.start(), range.end());
        self.take_as(at, &what, |value| scalar(value)?.parse().ok().filter(|number| range.contains(number)))
    }

    /// Translates a value of an enumeration.
    pub fn choice<T: Copy>(&mut self, at: &str, choices: &[(&str, T)]) -> Converted<Option<T>> {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        let find = |value: &Value| choices.iter().find(|(name, _)| value == name).map(|(_, choice)| *choice);
        self.take_as(at, &format!("one of {}", names.join(", ")), find)
    }

    /// The pointers to the items of a list, which remain to be taken.
    pub fn items(&self, at: &str) -> Converted<Vec<String>> {
        match self.peek(at) {
            Value::Null => Ok(Vec::new()),
            Value::Array(items) => Ok((0..items.len()).map(|index| format!("{at}/{index}")).collect()),
            _ => Err(format!("{} must be a list", field(at))),
        }
    }

    /// Takes a map with its values as strings, except the entries against which `objection` gives a reason.
    pub fn strings(
        &mut self,
        at: &str,
        objection: impl Fn(&str, &str) -> Option<String>,
    ) -> Converted<Value> {
        let mut kept = Map::new();
        for (key, value) in self.take_as(at, "a map", |value| value.as_object().cloned())?.unwrap_or_default()
        {
            if value.is_null() {
                continue;
            }
            let text = scalar(&value).ok_or_else(|| "it is not a string, number or boolean".to_owned());
            match text.and_then(|text| objection(&key, &text).map_or(Ok(text), Err)) {
                Ok(text) => _ = kept.insert(key, text.into()),
                Err(why) => self.note(format!("{}[{key}] is not converted: {why}", field(at))),
            }
        }
        Ok(if kept.is_empty() { Value::Null } else { kept.into() })
    }

    /// Reports a field as not converted, if the original has it.
    pub fn omit(&mut self, at: &str, why: &str) {
        self.take(at);
        if !self.peek(at).is_null() {
            self.note(format!("{} is not converted: {why}", field(at)));
        }
    }

    pub fn note(&mut self, note: impl Into<String>) {
        self.notes.push(note.into());
    }

    /// Leaves out the whole object on purpose.
    pub fn skip(&mut self, why: &str) {
        (self.rest, self.notes) = (Value::Null, vec![format!("skipped: {why}")]);
    }

    pub fn fail(&mut self, error: &str) {
        (self.rest, self.notes) = (Value::Null, vec![format!("error in {}: {error}", self.file)]);
        self.has_failed = true;
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// The notes, followed by the fields that were never taken.
    pub fn report(&self) -> Vec<String> {
        let mut lines = self.notes.clone();
        self.list_rest(&self.rest, "", &mut lines);
        lines
    }

    fn list_rest(&self, rest: &Value, at: &str, lines: &mut Vec<String>) {
        let is_whole = at != "/spec" && rest == self.peek(at);
        match rest {
            Value::Null => {}
            Value::Object(fields) if !is_whole => {
                for (key, value) in fields {
                    self.list_rest(
                        value,
                        &format!("{at}/{}", key.replace('~', "~0").replace('/', "~1")),
                        lines,
                    );
                }
            }
            Value::Array(items) if !is_whole || items.is_empty() => {
                for (index, item) in items.iter().enumerate() {
                    self.list_rest(item, &format!("{at}/{index}"), lines);
                }
            }
            _ => lines.push(format!("{} is not converted", field(at))),
        }
    }
}

impl fmt::Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.name(), self.namespace()) {
            ("", _) => f.write_str(&self.file),
            (name, None) => write!(f, "{} {name}", self.kind()),
            (name, Some(namespace)) => write!(f, "{} {namespace}/{name}", self.kind()),
        }
    }
}

pub fn missing(at: &str) -> String {
    format!("{} is missing", field(at))
}

/// Writes a pointer as Kubernetes does, such as `spec.listeners[0].name`.
fn field(pointer: &str) -> String {
    let part = |part: &str| match part.replace("~1", "/").replace("~0", "~") {
        part if part.parse::<usize>().is_ok() || part.contains(['.', '/']) => format!("[{part}]"),
        part => format!(".{part}"),
    };
    pointer.split('/').skip(1).map(part).collect::<String>().trim_start_matches('.').to_owned()
}

/// A value in the notation of Kafka's settings. Helm writes a large number as `6.048e+08`.
pub fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if number.is_f64() => number.as_f64().map(|number| number.to_string()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Array(items) => Some(items.iter().map(scalar).collect::<Option<Vec<_>>>()?.join(",")),
        Value::Null | Value::Object(_) => None,
    }
}

/// Drops the null fields of an object, and returns null if none remains.
pub fn compact(mut value: Value) -> Value {
    let Some(fields) = value.as_object_mut() else { return value };
    fields.retain(|_, field| !field.is_null());
    if fields.is_empty() { Value::Null } else { value }
}
