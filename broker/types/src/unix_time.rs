//! Tells the unit of a Unix time from its size.
//!
//! The ranges leave out the numbers that are usually something else: years, durations, and dates without
//! separators such as 20270105 or 20270105120000.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

impl Unit {
    /// The unit that puts `number` between the years 2001 and 2096. Milliseconds, which Kafka uses, reach back to
    /// 1980, and include 0.
    #[must_use]
    pub const fn of(number: i64) -> Option<Self> {
        match number {
            1_000_000_000..4_000_000_000 => Some(Self::Seconds),
            0 | 315_532_800_000..4_000_000_000_000 => Some(Self::Milliseconds),
            1_000_000_000_000_000..4_000_000_000_000_000 => Some(Self::Microseconds),
            1_000_000_000_000_000_000..4_000_000_000_000_000_000 => Some(Self::Nanoseconds),
            _ => None,
        }
    }

    #[must_use]
    pub const fn nanoseconds(self) -> i128 {
        match self {
            Self::Seconds => 1_000_000_000,
            Self::Milliseconds => 1_000_000,
            Self::Microseconds => 1_000,
            Self::Nanoseconds => 1,
        }
    }
}

/// Refuses a number for a stored value, which every release reads as milliseconds. The error continues a sentence
/// that begins with the value's name.
pub fn require_milliseconds(number: i64) -> Result<(), String> {
    let mistake = match Unit::of(number) {
        Some(Unit::Milliseconds) => return Ok(()),
        Some(Unit::Seconds) => "looks like seconds; multiply it by 1000",
        Some(Unit::Microseconds) => "looks like microseconds; divide it by 1000",
        Some(Unit::Nanoseconds) => "looks like nanoseconds; divide it by 1000000",
        None => "is no time between 1980 and 2096",
    };
    Err(format!("must be in milliseconds since 1970, but {number} {mistake}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_the_same_in_every_unit() {
        for number in [1, 1_000, 1_000_000, 1_000_000_000].map(|factor| 1_795_378_500_i64 * factor) {
            let unit = Unit::of(number).unwrap();
            assert_eq!(i128::from(number) * unit.nanoseconds(), 1_795_378_500_000_000_000);
            assert_eq!(require_milliseconds(number).is_ok(), unit == Unit::Milliseconds);
        }
    }

    #[test]
    fn years_durations_and_dates_without_separators_have_no_unit() {
        let dates = [2027, 270_105, 20_270_105, 202_701_051_200, 20_270_105_120_000, 20_270_105_120_000_000];
        for number in dates.into_iter().chain([-1, 60, 604_800_000, i64::MAX]) {
            assert_eq!(Unit::of(number), None, "{number}");
        }
    }
}
