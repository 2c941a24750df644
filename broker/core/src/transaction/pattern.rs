//! Matches transactional ids against the pattern of a ListTransactions request (KIP-1152), with bounded work.
//!
//! A search can take time in proportion to the size of the pattern times the length of the id, and a client
//! chooses both. A lazy DFA separates the two: a transition that it has cached takes constant time, and only a
//! new one depends on the pattern. New transitions are therefore charged to a budget. An ordinary pattern needs
//! a few hundred of them, however many ids there are.

use crate::coordinator::re2::{self, Alphabet, MAX_COMPILED_BYTES};
use ottla_types::ErrorCode;
use regex_automata::Anchored;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::{start, syntax};

/// The budget of one request. Each new transition costs the size of the compiled pattern.
const BUDGET_BYTES: usize = 1 << 28;
const REFUSED: ErrorCode = ErrorCode::InvalidRegularExpression;

/// An RE2 expression that must match an entire id, and the work that it may still cause.
#[derive(Debug)]
pub struct IdPattern {
    dfa: DFA,
    cache: Cache,
    remaining_bytes: usize,
}

impl IdPattern {
    /// # Errors
    /// `InvalidRegularExpression` if the pattern is malformed or too large.
    pub fn compile(pattern: &str) -> Result<Self, ErrorCode> {
        let expression = re2::anchored(pattern, Alphabet::Unicode).map_err(|_| REFUSED)?;
        let nfa = thompson::Config::new()
            .nfa_size_limit(Some(MAX_COMPILED_BYTES))
            .which_captures(WhichCaptures::None);
        let built = DFA::builder().syntax(syntax::Config::new().octal(true)).thompson(nfa).build(&expression);
        let dfa = built.map_err(|_| REFUSED)?;
        Ok(Self { cache: dfa.create_cache(), dfa, remaining_bytes: BUDGET_BYTES })
    }

    /// # Errors
    /// `InvalidRegularExpression` if this id and the earlier ones have exhausted the budget.
    pub fn matches(&mut self, id: &str) -> Result<bool, ErrorCode> {
        let start = start::Config::new().anchored(Anchored::Yes);
        let mut state = self.dfa.start_state(&mut self.cache, &start).map_err(|_| REFUSED)?;
        for byte in id.bytes() {
            if state.is_dead() {
                return Ok(false);
            }
            state = self.next_state(state, byte)?;
        }
        // This transition is computed at most once for each state, and the state has already been charged.
        Ok(self.dfa.next_eoi_state(&mut self.cache, state).map_err(|_| REFUSED)?.is_match())
    }

    /// The expression is anchored at the end, so a state before the end is untagged unless it is dead.
    fn next_state(&mut self, state: LazyStateID, byte: u8) -> Result<LazyStateID, ErrorCode> {
        let cached = self.dfa.next_state_untagged(&self.cache, state, byte);
        if !cached.is_unknown() {
            return Ok(cached);
        }
        let cost_bytes = self.dfa.get_nfa().memory_usage();
        self.remaining_bytes = self.remaining_bytes.checked_sub(cost_bytes).ok_or(REFUSED)?;
        self.dfa.next_state(&mut self.cache, state, byte).map_err(|_| REFUSED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::random::mix;
    use proptest::prelude::*;

    fn count(pattern: &mut IdPattern, ids: impl IntoIterator<Item = String>) -> Result<usize, ErrorCode> {
        ids.into_iter().map(|id| pattern.matches(&id).map(usize::from)).sum()
    }

    #[test]
    fn a_pattern_matches_entire_ids_with_the_word_boundaries_of_re2() {
        for (pattern, expected) in
            [("caf.", true), ("caf", false), ("af.", false), (r"c\Baf\bé", true), (r"café\b", false)]
        {
            assert_eq!(IdPattern::compile(pattern).unwrap().matches("café"), Ok(expected), "{pattern}");
        }
    }

    #[test]
    fn a_malformed_or_oversized_pattern_is_refused() {
        for pattern in ["(", r"\pL{1000}", &"a".repeat(re2::MAX_PATTERN_BYTES + 1)] {
            assert_eq!(IdPattern::compile(pattern).err(), Some(REFUSED));
        }
    }

    #[test]
    fn the_cost_of_an_ordinary_pattern_does_not_grow_with_the_number_of_ids() {
        let ids = || (0..2_000).map(|number| format!("shop-{:016x}-{number}", mix(number)));
        for text in [".*", r"(?i)SHOP-[0-9a-f]{16}-\d+", r"\pL+-.*", ".{1,255}", ".*(shop|billing).*-.*"] {
            let mut pattern = IdPattern::compile(text).unwrap();
            assert_eq!(count(&mut pattern, ids()), Ok(2_000), "{text}");
            assert!(pattern.remaining_bytes > BUDGET_BYTES / 5 * 4, "{text}");
            pattern.remaining_bytes = 0;
            assert_eq!(count(&mut pattern, ids()), Ok(2_000), "{text}");
        }
    }

    #[test]
    fn an_expensive_pattern_is_refused_within_one_long_id() {
        let mut pattern = IdPattern::compile(&"(?:[ -~]?){1000}".repeat(4)).unwrap();
        assert_eq!(pattern.matches(&"a".repeat(32_000)), Err(REFUSED));
    }

    #[test]
    fn short_ids_share_one_budget() {
        let mut pattern = IdPattern::compile("[01]*1[01]{40}|x{1000}").unwrap();
        let ids = (0..10_000).map(|number| format!("{:b}", mix(number)));
        assert_eq!(count(&mut pattern, ids), Err(REFUSED));
    }

    proptest! {
        #[test]
        fn the_result_is_that_of_an_unbounded_search(
            text in r"(([abé.]|\[\^a\]|\(a\|ab\))[*+?]?|[|^$]|\\b|\\B|\(\?m\)){0,5}",
            ids in prop::collection::vec("[abé\n]{0,4}", 20),
        ) {
            let mut pattern = IdPattern::compile(&text).unwrap();
            let unbounded = re2::compile(&text, Alphabet::Unicode).unwrap();
            for id in ids {
                prop_assert_eq!(pattern.matches(&id), Ok(unbounded.is_match(&id)), "{:?}", id);
            }
        }
    }
}
