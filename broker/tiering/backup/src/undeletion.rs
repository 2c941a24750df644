//! Keeps retention from taking the records of a topic as soon as it is undeleted.

/// The `retention.ms` for a topic that nobody could read for `absent_ms`. `None` leaves the setting as it is, which
/// costs at most the oldest tenth of the records.
#[must_use]
pub fn extended_retention_ms(retention_ms: i64, absent_ms: i64) -> Option<i64> {
    (retention_ms >= 0 && absent_ms > retention_ms / 10).then(|| retention_ms.saturating_add(absent_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_that_the_absence_has_used_up_in_part_is_extended() {
        let extended =
            [(1_000, 100), (1_000, 101), (-1, 500)].map(|(ms, absent)| extended_retention_ms(ms, absent));
        assert_eq!(extended, [None, Some(1_101), None]);
    }
}
