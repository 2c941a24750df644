//! Limits a search by the timestamps of the records, which can be in any order within a log.

use ottla_admin::time;
use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    start_ms: Option<i64>,
    end_ms: Option<i64>,
}

impl Period {
    /// The end is exclusive. Returns `None` without any limit. The error continues a sentence about the end.
    pub fn new(start_ms: Option<i64>, end_ms: Option<i64>) -> Result<Option<Self>, String> {
        match (start_ms, end_ms) {
            (None, None) => Ok(None),
            (Some(start_ms), Some(end_ms)) if end_ms <= start_ms => Err(format!(
                "must be after the start, which is {}, but is {}",
                time::format(start_ms),
                time::format(end_ms)
            )),
            _ => Ok(Some(Self { start_ms, end_ms })),
        }
    }

    /// A record without a timestamp, which is written as -1, lies in no period.
    #[must_use]
    pub fn contains(self, time_ms: i64) -> bool {
        time_ms >= self.start_ms.unwrap_or(0) && self.end_ms.is_none_or(|end_ms| time_ms < end_ms)
    }
}

impl fmt::Display for Period {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = self.start_ms.map(|start_ms| format!("from {}", time::format(start_ms)));
        let end = self.end_ms.map(|end_ms| format!("until {}", time::format(end_ms)));
        out.write_str(&Vec::from_iter(start.into_iter().chain(end)).join(" "))
    }
}
