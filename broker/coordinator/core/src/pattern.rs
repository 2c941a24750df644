//! Matches topic names (KIP-848) and transactional ids (KIP-1152) against a client's pattern, with bounded work.
//!
//! A search can take time in proportion to the size of the pattern times the length of the name, and a client
//! chooses both. A lazy DFA separates the two: a transition that it has cached takes constant time, and only a
//! new one depends on the pattern. New transitions are therefore charged to a budget. An ordinary pattern needs
//! a few hundred of them, however many names there are.

use super::re2::{self, Alphabet};
use ottla_types::ErrorCode;
use regex_automata::Anchored;
use regex_automata::hybrid::LazyStateID;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::util::{start, syntax};

const MAX_COMPILED_BYTES: usize = 1 << 20;
/// The budget of one pattern. A new transition can visit every NFA state, and costs one step for each.
const BUDGET_STEPS: usize = 1 << 26;
/// The additional cost of storing a new transition.
const TRANSITION_STEPS: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("not a valid regular expression: {0}")]
    Invalid(String),
    #[error("too expensive to match: use fewer counted repetitions, alternatives and wildcards")]
    TooExpensive,
}

impl PatternError {
    fn invalid(reason: impl ToString) -> Self {
        Self::Invalid(reason.to_string())
    }

    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        ErrorCode::InvalidRegularExpression
    }
}

/// An RE2 expression that must match an entire name, and the work that it may still cause.
#[derive(Debug)]
pub struct Pattern {
    dfa: DFA,
    cache: Cache,
    remaining_steps: usize,
}

impl Pattern {
    /// # Errors
    /// `Invalid` if the pattern is malformed or too large.
    pub fn compile(pattern: &str, alphabet: Alphabet) -> Result<Self, PatternError> {
        let expression = re2::anchored(pattern, alphabet).map_err(PatternError::Invalid)?;
        let parsed = syntax::parse_with(&expression, &syntax::Config::new().octal(true))
            .map_err(PatternError::invalid)?;
        let config = thompson::Config::new()
            .nfa_size_limit(Some(MAX_COMPILED_BYTES))
            .which_captures(WhichCaptures::None);
        let nfa = thompson::Compiler::new().configure(config).build_from_hir(&parsed);
        let dfa = DFA::builder()
            .build_from_nfa(nfa.map_err(PatternError::invalid)?)
            .map_err(PatternError::invalid)?;
        Ok(Self { cache: dfa.create_cache(), dfa, remaining_steps: BUDGET_STEPS })
    }

    /// # Errors
    /// `TooExpensive` if this name and the earlier ones have exhausted the budget.
    pub fn matches(&mut self, name: &str) -> Result<bool, PatternError> {
        let start = start::Config::new().anchored(Anchored::Yes);
        let mut state = self.dfa.start_state(&mut self.cache, &start).map_err(PatternError::invalid)?;
        for byte in name.bytes() {
            if state.is_dead() {
                return Ok(false);
            }
            state = self.next_state(state, byte)?;
        }
        // This transition is computed at most once for each state, and the state has already been charged.
        Ok(self.dfa.next_eoi_state(&mut self.cache, state).map_err(PatternError::invalid)?.is_match())
    }

    /// The expression is anchored at the end, so a state before the end is untagged unless it is dead.
    fn next_state(&mut self, state: LazyStateID, byte: u8) -> Result<LazyStateID, PatternError> {
        let cached = self.dfa.next_state_untagged(&self.cache, state, byte);
        if !cached.is_unknown() {
            return Ok(cached);
        }
        let steps = self.dfa.get_nfa().states().len() + TRANSITION_STEPS;
        self.remaining_steps = self.remaining_steps.checked_sub(steps).ok_or(PatternError::TooExpensive)?;
        self.dfa.next_state(&mut self.cache, state, byte).map_err(PatternError::invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::random::mix;
    use proptest::prelude::*;

    fn compile(pattern: &str) -> Result<Pattern, PatternError> {
        Pattern::compile(pattern, Alphabet::Unicode)
    }

    fn count(pattern: &mut Pattern, ids: impl IntoIterator<Item = String>) -> Result<usize, PatternError> {
        ids.into_iter().map(|id| pattern.matches(&id).map(usize::from)).sum()
    }

    #[test]
    fn a_pattern_matches_entire_ids_with_the_word_boundaries_of_re2() {
        for (pattern, expected) in
            [("caf.", true), ("caf", false), ("af.", false), (r"c\Baf\bé", true), (r"café\b", false)]
        {
            assert_eq!(compile(pattern).unwrap().matches("café"), Ok(expected), "{pattern}");
        }
    }

    #[test]
    fn a_malformed_or_oversized_pattern_is_refused() {
        for pattern in ["(", r"\pL{1000}", &"a".repeat(re2::MAX_PATTERN_BYTES + 1)] {
            assert_eq!(compile(pattern).unwrap_err().code(), ErrorCode::InvalidRegularExpression);
        }
    }

    #[test]
    fn the_cost_of_an_ordinary_pattern_does_not_grow_with_the_number_of_ids() {
        let ids = || (0..2_000).map(|number| format!("shop-{:016x}-{number}", mix(number)));
        for text in [".*", r"(?i)SHOP-[0-9a-f]{16}-\d+", r"\pL+-.*", ".{1,255}", ".*(shop|billing).*-.*"] {
            let mut pattern = compile(text).unwrap();
            assert_eq!(count(&mut pattern, ids()), Ok(2_000), "{text}");
            assert!(pattern.remaining_steps > BUDGET_STEPS / 5 * 4, "{text}");
            pattern.remaining_steps = 0;
            assert_eq!(count(&mut pattern, ids()), Ok(2_000), "{text}");
        }
    }

    #[test]
    fn an_expensive_pattern_is_refused_within_one_long_id() {
        let mut pattern = compile(&format!("(?:[ -~]?){{1000}}{}", "a{1000}".repeat(20))).unwrap();
        assert_eq!(pattern.matches(&"a".repeat(32_000)), Err(PatternError::TooExpensive));
    }

    #[test]
    fn short_ids_share_one_budget() {
        let mut pattern = compile("[01]*1[01]{40}|x{1000}").unwrap();
        let ids = (0..10_000).map(|number| format!("{:b}", mix(number)));
        assert_eq!(count(&mut pattern, ids), Err(PatternError::TooExpensive));
    }

    #[test]
    fn the_longest_lists_of_names_are_accepted() {
        let list = |names: &[String], each: &str| {
            names.iter().map(|name| format!("{name}{each}")).collect::<Vec<_>>().join("|")
        };
        let short: Vec<_> = (0..1_000).map(|number| format!("{number:03x}")).collect();
        let long: Vec<_> =
            (0..200).map(|number| format!("{:08x}.{:08x}", mix(number) >> 32, number)).collect();
        for (text, names) in [
            (list(&short, ""), &short[..]),
            (format!("(?i){}", list(&short, "")), &short),
            (format!(".*({})", list(&short, "")), &short),
            (list(&long, ""), &long),
            (list(&long, ".*"), &long),
            (format!(".*({}).*", list(&long[..50], "")), &long[..50]),
        ] {
            let mut pattern = compile(&text).unwrap();
            let others = (0..10_000).map(|number| format!("{:016x}.events", mix(number)));
            assert_eq!(
                count(&mut pattern, others.chain(names.iter().cloned())),
                Ok(names.len()),
                "{text:.20}"
            );
        }
    }

    proptest! {
        #[test]
        fn the_result_is_that_of_an_unbounded_search(
            text in r"(([abé.]|\[\^a\]|\(a\|ab\))[*+?]?|[|^$]|\\b|\\B|\(\?m\)){0,5}",
            ids in prop::collection::vec("[abé\n]{0,4}", 20),
        ) {
            let mut pattern = compile(&text).unwrap();
            let unbounded = regex::Regex::new(&re2::anchored(&text, Alphabet::Unicode).unwrap()).unwrap();
            for id in ids {
                prop_assert_eq!(pattern.matches(&id), Ok(unbounded.is_match(&id)), "{:?}", id);
            }
        }
    }
}
