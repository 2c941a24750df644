//! The keys that the static configuration accepts, and suggestions for misspelt ones.

use ottla_types::settings::{Setting, broker, ottla, topic};

/// The definition of `key`, which may have a listener prefix.
pub(super) fn lookup(key: &str) -> Option<&'static Setting> {
    ottla::lookup(key).or_else(|| broker::lookup(key)).or_else(|| Some(broker::lookup_prefixed(key)?.1))
}

/// The key that was probably intended: the broker-level synonym of a topic setting, or the closest match.
pub(super) fn suggest(unknown: &str) -> Option<&'static str> {
    if let Some(synonym) = topic::synonyms(unknown).first() {
        return Some(synonym.key);
    }
    let candidates = ottla::all().chain(broker::all());
    let (distance, key) =
        candidates.map(|setting| (strsim::levenshtein(unknown, setting.key), setting.key)).min()?;
    (distance <= (unknown.len() / 4).clamp(2, 6)).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_close_match_is_suggested() {
        assert_eq!(suggest("log.segment.byte"), Some("log.segment.bytes"));
        assert_eq!(suggest("num.partition"), Some("num.partitions"));
        assert_eq!(suggest("something.else"), None);
    }

    #[test]
    fn every_ottla_setting_has_a_valid_default_and_a_description() {
        for setting @ Setting { key, .. } in ottla::all() {
            assert_eq!(setting.validate(setting.default.unwrap()), Ok(()));
            assert!(key.starts_with("ottla.") && setting.doc.ends_with('.'), "{key}");
        }
        assert!(ottla::all().is_sorted_by_key(|setting| setting.key));
    }
}
