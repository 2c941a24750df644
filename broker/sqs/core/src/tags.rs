//! The tags of a queue, which are one group setting in the form of a URL's query.

use crate::request::Texts;
use crate::{Error, Result, value};

pub const SETTING: &str = "ottla.sqs.tags";
const MAX_TAGS: usize = 50;
const MAX_KEY_CHARACTERS: usize = 128;
const MAX_VALUE_CHARACTERS: usize = 256;

#[must_use]
pub fn parse(setting: &str) -> Texts {
    form_urlencoded::parse(setting.as_bytes()).into_owned().collect()
}

/// Returns `None` without tags.
pub fn encode(tags: &Texts) -> Result<Option<String>> {
    if tags.len() > MAX_TAGS {
        return Err(Error::invalid("Tags", tags.len(), "A queue has at most 50 tags."));
    }
    let is_valid = |(key, text): &(&String, &String)| {
        (1..=MAX_KEY_CHARACTERS).contains(&key.chars().count())
            && text.chars().count() <= MAX_VALUE_CHARACTERS
            && value::is_text(key)
            && value::is_text(text)
    };
    if let Some((key, _)) = tags.iter().find(|tag| !is_valid(tag)) {
        return Err(Error::invalid(
            "Tags",
            key,
            "A key has 1 to 128 characters of text, and a value at most 256.",
        ));
    }
    Ok((!tags.is_empty())
        .then(|| form_urlencoded::Serializer::new(String::new()).extend_pairs(tags).finish()))
}
