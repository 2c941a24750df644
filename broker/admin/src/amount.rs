//! A count that may be only a lower bound, or unknown, together with the reason.
//!
//! An [`Amount`] has no default, and its sums keep their gaps. So a count that was not found out cannot become 0.

use std::fmt;
use std::num::NonZeroU64;

/// The reason why an amount is not exact. A sum keeps the last of its gaps in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    HiddenTopics,
    NoOffset,
    SilentSource,
    MissingCoordinator,
    NotMeasured,
    SilentLeader,
}

impl Gap {
    /// False if the missing part was counted a moment ago, so that the rest would look like progress.
    const fn leaves_lower_bound(self) -> bool {
        !matches!(self, Self::NotMeasured | Self::SilentLeader)
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HiddenTopics => "this user may not describe some of the topics",
            Self::NoOffset => "the group has no valid offset in a partition with records",
            Self::SilentSource => "the source has not reported its end",
            Self::MissingCoordinator => "a coordinator is missing",
            Self::NotMeasured => "a partition could not be measured",
            Self::SilentLeader => "a partition has no leader that answers",
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Amount {
    Exact(u64),
    AtLeast(NonZeroU64, Gap),
    Unknown(Gap),
}

impl Amount {
    /// The amount of which `counted` is the part outside of `gap`.
    #[must_use]
    pub fn of(counted: u64, gap: Option<Gap>) -> Self {
        match (gap, NonZeroU64::new(counted)) {
            (None, _) => Self::Exact(counted),
            (Some(gap), Some(bound)) if gap.leaves_lower_bound() => Self::AtLeast(bound, gap),
            (Some(gap), _) => Self::Unknown(gap),
        }
    }

    #[must_use]
    pub const fn exact(self) -> Option<u64> {
        if let Self::Exact(count) = self { Some(count) } else { None }
    }

    /// Is 0 only for an exact amount.
    #[must_use]
    pub const fn lower_bound(self) -> Option<u64> {
        match self {
            Self::Exact(count) => Some(count),
            Self::AtLeast(bound, _) => Some(bound.get()),
            Self::Unknown(_) => None,
        }
    }

    #[must_use]
    pub const fn gap(self) -> Option<Gap> {
        match self {
            Self::Exact(_) => None,
            Self::AtLeast(_, gap) | Self::Unknown(gap) => Some(gap),
        }
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    #[must_use]
    pub fn max(self, other: Self) -> Self {
        self.combine(other, u64::max)
    }

    fn combine(self, other: Self, counts: fn(u64, u64) -> u64) -> Self {
        let [own, others] = [self, other].map(|amount| amount.lower_bound().unwrap_or(0));
        Self::of(counts(own, others), self.gap().max(other.gap()))
    }

    /// Writes `12`, `at least 12` or `unknown`, with the number in the caller's format.
    pub fn format(self, number: impl FnOnce(u64) -> String) -> String {
        match self {
            Self::Exact(count) => number(count),
            Self::AtLeast(bound, _) => format!("at least {}", number(bound.get())),
            Self::Unknown(_) => "unknown".to_owned(),
        }
    }

    /// A clause such as `the lag is unknown, because ...`; `None` for an exact amount.
    #[must_use]
    pub fn explain(self, subject: &str) -> Option<String> {
        self.gap().map(|gap| format!("{subject} is {self}, because {gap}"))
    }
}

impl fmt::Display for Amount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.format(|count| count.to_string()))
    }
}

impl std::iter::Sum for Amount {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::Exact(0), Self::plus)
    }
}

#[cfg(test)]
mod tests {
    use super::Amount::{Exact, Unknown};
    use super::*;

    #[test]
    fn a_sum_with_a_gap_is_a_positive_bound_or_unknown() {
        let sum = |parts: &[Amount]| parts.iter().copied().sum::<Amount>().to_string();
        assert_eq!(sum(&[Exact(0), Exact(0)]), "0");
        assert_eq!(sum(&[Exact(0), Unknown(Gap::NoOffset)]), "unknown");
        assert_eq!(sum(&[Exact(7), Unknown(Gap::NoOffset), Exact(3)]), "at least 10");
        assert_eq!(sum(&[Unknown(Gap::SilentLeader), Unknown(Gap::NoOffset), Exact(7)]), "unknown");
    }

    #[test]
    fn only_an_amount_with_a_gap_is_explained() {
        assert_eq!(Exact(3).explain("the lag"), None);
        let explained = Exact(3).max(Amount::of(2, Some(Gap::SilentSource))).explain("the lag");
        assert_eq!(explained.unwrap(), "the lag is at least 3, because the source has not reported its end");
    }
}
