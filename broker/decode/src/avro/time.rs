//! Converts between the numbers of Avro's dates and times and their text in ISO 8601.

use jiff::civil::{DateTime, Time};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Clock {
    Date,
    TimeOfDay,
    Utc,
    Local,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Unit {
    Days,
    Millis,
    Micros,
    Nanos,
}

impl Unit {
    #[must_use]
    pub const fn nanoseconds(self) -> i128 {
        match self {
            Self::Days => 86_400_000_000_000,
            Self::Millis => 1_000_000,
            Self::Micros => 1_000,
            Self::Nanos => 1,
        }
    }
}

impl Clock {
    /// Returns `None` outside the calendar or the day.
    pub(crate) fn format(self, nanoseconds: i128) -> Option<String> {
        let time = EPOCH.checked_add(SignedDuration::try_from_nanos_i128(nanoseconds)?).ok()?;
        match self {
            Self::Date => Some(time.date().to_string()),
            Self::TimeOfDay => (time.date() == EPOCH.date()).then(|| time.time().to_string()),
            Self::Utc => Some(format!("{time}Z")),
            Self::Local => Some(time.to_string()),
        }
    }

    /// Returns the nanoseconds since 1970, or since midnight. A time in UTC may lack its zone.
    #[must_use]
    pub fn parse(self, text: &str) -> Option<i128> {
        let time = match (self, text.parse::<Timestamp>()) {
            (Self::Utc, Ok(time)) => return Some(time.as_nanosecond()),
            // The other types would drop the zone.
            (_, Ok(_)) => return None,
            // They would also drop the name of a zone, as in `20:15[Europe/Berlin]`.
            (_, Err(_)) if text.contains('[') => return None,
            // The last day of the year 9999, which often stands for "never", is beyond the range of a `Timestamp`.
            (Self::Utc, Err(_)) => text.strip_suffix('Z').unwrap_or(text).parse().ok()?,
            (Self::TimeOfDay, Err(_)) => EPOCH.date().to_datetime(text.parse::<Time>().ok()?),
            (Self::Date | Self::Local, Err(_)) => text.parse().ok()?,
        };
        Some(time.duration_since(EPOCH).as_nanos())
    }
}
