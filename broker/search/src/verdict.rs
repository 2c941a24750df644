//! Whether a record matches, which is unknown if that depends on a part that cannot be decoded.

use ottla_admin::text::count;
use ottla_decode::Side;
use std::fmt;

pub type Verdict = Result<bool, Undecoded>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Undecoded {
    pub side: Side,
    pub reason: String,
}

/// Combines verdicts by AND if `decisive` is false, and by OR if it is true. One decisive verdict settles the
/// result, whatever the unknown ones may be.
pub(crate) fn combine(decisive: bool, verdicts: impl Iterator<Item = Verdict>) -> Verdict {
    let mut result = Ok(!decisive);
    for verdict in verdicts {
        match verdict {
            Ok(found) if found == decisive => return verdict,
            Err(_) if result.is_ok() => result = verdict,
            _ => {}
        }
    }
    result
}

/// The records that a search had to leave out, although they may match.
#[derive(Debug, Default)]
pub struct Unsearched {
    records: usize,
    first: Option<String>,
}

impl Unsearched {
    pub fn add(&mut self, at: impl fmt::Display, offset: i64, cause: &Undecoded) {
        self.records += 1;
        self.first.get_or_insert_with(|| {
            let Undecoded { side, reason } = cause;
            format!("the {} at offset {offset} of {at} cannot be decoded, because {reason}", side.name())
        });
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// A sentence without its full stop, or `None` if every record was searched.
    #[must_use]
    pub fn report(&self) -> Option<String> {
        let first = self.first.as_ref()?;
        Some(format!("{} may match, but could not be searched: {first}", count(self.records, "record")))
    }
}
