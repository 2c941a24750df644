//! The parameters of a URL and the fields of a form.

use crate::error::{Error, Result};
use ottla_admin::time;
use ottla_decode::Formats;
use std::collections::BTreeMap;
use std::str::FromStr;

#[derive(Debug, Clone, Default)]
pub struct Params(BTreeMap<String, String>);

/// Builds a URL without the parameters that are empty.
pub fn url(path: &str, params: &[(&str, &str)]) -> String {
    let given = params.iter().filter(|(_, value)| !value.is_empty());
    match form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish() {
        query if query.is_empty() => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

impl Params {
    pub fn of_query(query: &str) -> Self {
        Self(form_urlencoded::parse(query.as_bytes()).into_owned().collect())
    }

    pub fn add_json(&mut self, body: &[u8]) -> Result<()> {
        let fields: BTreeMap<String, String> = serde_json::from_slice(body)
            .map_err(|_| Error::invalid("The body must be a JSON object of strings."))?;
        self.0.extend(fields);
        Ok(())
    }

    /// Brokers close a connection at a longer string. Only the contents of records, a plan and a cursor
    /// may exceed it.
    pub fn check_lengths(&self, path: &str) -> Result<()> {
        let exempt: &[&str] =
            if path.ends_with("/produce") { &["key", "value", "headers"] } else { &["plan", "cursor"] };
        let values = self
            .0
            .iter()
            .filter(|(name, _)| !exempt.contains(&name.as_str()))
            .map(|(_, value)| value.as_str());
        let fits = values.chain([path]).all(|text| i16::try_from(text.len()).is_ok());
        if fits { Ok(()) } else { Err(Error::invalid("A name or a value may have at most 32,767 bytes.")) }
    }

    /// The exact value, which is empty if the parameter is missing.
    pub fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub fn has(&self, name: &str) -> bool {
        !self.text(name).trim().is_empty()
    }

    /// The state of a checkbox.
    pub fn is_on(&self, name: &str) -> bool {
        self.has(name) && !["false", "off", "0"].contains(&self.text(name))
    }

    pub fn optional<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let text = self.text(name).trim();
        self.has(name).then(|| text.parse().map_err(|_| self.invalid(name))).transpose()
    }

    pub fn required<T: FromStr>(&self, name: &str) -> Result<T> {
        self.optional(name)?.ok_or_else(|| Error::invalid(format!("Enter the {}.", name.replace('_', " "))))
    }

    /// Reads a field that is not empty with one of the parsers of [`ottla_admin::input`].
    pub fn parsed<T>(
        &self,
        name: &str,
        parse: impl Fn(&str) -> std::result::Result<T, String>,
    ) -> Result<Option<T>> {
        let refusal = |reason| Error::invalid(format!("The {} {reason}.", name.replace('_', " ")));
        self.has(name).then(|| parse(self.text(name)).map_err(refusal)).transpose()
    }

    pub fn invalid(&self, name: &str) -> Error {
        Error::invalid(format!(
            "\"{:.80}\" is not valid for the field \"{}\".",
            self.text(name),
            name.replace('_', " ")
        ))
    }

    /// Lines of the form `name=value`, without the blanks around either.
    pub fn pairs(&self, name: &str) -> Result<Vec<(String, String)>> {
        let pair = |line: &str| {
            let malformed =
                || Error::invalid(format!("Write the {name} as name=value, unlike \"{line:.80}\"."));
            line.split_once('=')
                .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
                .ok_or_else(malformed)
        };
        self.text(name).lines().filter(|line| !line.trim().is_empty()).map(pair).collect()
    }

    /// The formats in which the user wants to read keys and values.
    pub fn formats(&self) -> Result<Formats> {
        Ok(Formats {
            key: self.optional("key_as")?.unwrap_or_default(),
            value: self.optional("value_as")?.unwrap_or_default(),
        })
    }

    /// A position in a log: a time, or an age.
    pub fn time_ms(&self, name: &str) -> Result<i64> {
        time::parse_position(self.text(name)).map_err(|reason| Error::invalid(format!("The time {reason}.")))
    }

    /// The URL of `path` with these parameters, of which `changes` replaces some.
    pub fn url(&self, path: &str, changes: &[(&str, &str)]) -> String {
        let own = self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        url(path, &Vec::from_iter(own.chain(changes.iter().copied()).collect::<BTreeMap<_, _>>()))
    }
}
