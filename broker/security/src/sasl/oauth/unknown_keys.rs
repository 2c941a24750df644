//! Decides when a token with an unknown key id causes the key set to be fetched again.

use std::collections::VecDeque;

/// After this time without a fetch, any unknown key id causes one. A provider may publish a key late, and forged
/// tokens may have used up the other fetches.
const PAUSE_MS: u64 = 5_000;
/// Within this time, each key id causes at most one fetch without that pause.
const WINDOW_MS: u64 = 60_000;
/// Limits those fetches, so that forged tokens cannot flood the identity provider.
const FETCHES_PER_WINDOW: usize = 16;
const KEY_ID_BYTES: usize = 1000;

/// The key ids that caused a fetch in the current window, oldest first.
#[derive(Debug, Default)]
pub struct UnknownKeys(VecDeque<(u64, String)>);

impl UnknownKeys {
    /// Returns whether to fetch the key set now, and if so counts the fetch.
    pub fn should_fetch(&mut self, key_id: &str, now_ms: u64) -> bool {
        self.0.retain(|(since_ms, _)| now_ms < since_ms + WINDOW_MS);
        let has_paused = self.0.back().is_none_or(|(since_ms, _)| now_ms >= since_ms + PAUSE_MS);
        let is_new = self.0.len() < FETCHES_PER_WINDOW && self.0.iter().all(|(_, known)| known != key_id);
        let is_due = key_id.len() <= KEY_ID_BYTES && (has_paused || is_new);
        if is_due {
            self.0.push_back((now_ms, key_id.to_owned()));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fetches_are_limited_per_key_id_and_in_total() {
        let mut unknown = UnknownKeys::default();
        assert!(!unknown.should_fetch(&"k".repeat(KEY_ID_BYTES + 1), 0));
        assert!(unknown.should_fetch("a", 0));
        assert!(!unknown.should_fetch("a", PAUSE_MS - 1));
        assert!(unknown.should_fetch("a", WINDOW_MS));
        let fetches = (0..100).filter(|id| unknown.should_fetch(&id.to_string(), WINDOW_MS)).count();
        assert_eq!(fetches, FETCHES_PER_WINDOW - 1);
        assert!(unknown.should_fetch("a", WINDOW_MS + PAUSE_MS));
        assert!(!unknown.should_fetch("b", WINDOW_MS + PAUSE_MS));
    }
}
