//! Decides about the log of a replica that was reassigned. The remaining replicas may have its records only in the
//! bucket, and the broker of that log may have been away while the bucket lost them.

use ottla_types::Offset;
use ottla_types::tier::{Assurance, LossReport};
use std::ops::Range;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    Delete,
    /// The log is deleted once the bucket has [confirmed](crate::presence) these offsets, which the leader lacks.
    Confirm(Range<Offset>),
    /// The log becomes a stray log.
    Keep,
    /// The leader does not know enough yet.
    Wait,
}

/// The fate of a log that begins at `first_offset`.
#[must_use]
pub fn fate(first_offset: Offset, leader: &LossReport) -> Fate {
    // The leader reports this while it cannot tell what the bucket has. It may yet find everything.
    if leader.lost_end_offset == Some(Offset::MAX) {
        return Fate::Wait;
    }
    let first_offset = first_offset.max(leader.log_start_offset);
    if leader.lost_end_offset.is_some_and(|lost_end| first_offset < lost_end) {
        return Fate::Keep;
    }
    let only_in_bucket = first_offset..leader.local_start_offset;
    if only_in_bucket.is_empty() {
        return Fate::Delete;
    }
    let is_uploaded = leader.lost_end_offset.is_some() && leader.assurance == Assurance::Confirmed;
    if is_uploaded { Fate::Confirm(only_in_bucket) } else { Fate::Wait }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIRMED: LossReport = LossReport {
        partition: 0,
        log_start_offset: 0,
        local_start_offset: 90,
        lost_end_offset: Some(0),
        assurance: Assurance::Confirmed,
    };
    const PENDING: LossReport = LossReport { assurance: Assurance::Pending, ..CONFIRMED };
    const UNINFORMED: LossReport = LossReport { lost_end_offset: None, ..PENDING };

    #[test]
    fn a_log_that_begins_before_the_end_of_a_loss_is_kept() {
        for leader in [CONFIRMED, PENDING] {
            assert_eq!(fate(29, &LossReport { lost_end_offset: Some(30), ..leader }), Fate::Keep);
        }
        assert_eq!(fate(30, &LossReport { lost_end_offset: Some(30), ..CONFIRMED }), Fate::Confirm(30..90));
    }

    #[test]
    fn a_log_waits_while_the_whole_bucket_is_in_doubt() {
        assert_eq!(fate(90, &LossReport { lost_end_offset: Some(Offset::MAX), ..CONFIRMED }), Fate::Wait);
    }

    #[test]
    fn a_loss_of_deleted_records_keeps_nothing() {
        let leader = LossReport { log_start_offset: 30, lost_end_offset: Some(30), ..CONFIRMED };
        assert_eq!(fate(0, &leader), Fate::Confirm(30..90));
    }

    #[test]
    fn a_log_waits_for_a_leader_that_has_read_the_manifest() {
        assert_eq!(fate(0, &CONFIRMED), Fate::Confirm(0..90));
        assert_eq!(fate(0, &PENDING), Fate::Wait);
    }

    #[test]
    fn records_on_the_disk_of_the_leader_need_no_bucket() {
        assert_eq!([89, 90].map(|first_offset| fate(first_offset, &UNINFORMED)), [Fate::Wait, Fate::Delete]);
    }
}
