//! Decides about the log of a replica that was reassigned. The remaining replicas may have its records only in the
//! bucket, and the broker of that log may have been away while the bucket lost them.

use ottla_types::Offset;
use ottla_types::tier::LossReport;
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

/// The fate of a log that begins at `first_offset`. A log that `lacks_room` is on a nearly full volume.
#[must_use]
pub fn fate(first_offset: Offset, lacks_room: bool, leader: &LossReport) -> Fate {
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
    let is_uploaded = leader.lost_end_offset.is_some() && leader.assurance.allows_deletion(lacks_room);
    if is_uploaded { Fate::Confirm(only_in_bucket) } else { Fate::Wait }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_types::tier::Assurance;

    const CONFIRMED: LossReport = LossReport {
        partition: 0,
        log_start_offset: 0,
        local_start_offset: 90,
        lost_end_offset: Some(0),
        assurance: Assurance::Confirmed,
    };
    const PENDING: LossReport = LossReport { assurance: Assurance::Pending, ..CONFIRMED };
    const OVERDUE: LossReport = LossReport { assurance: Assurance::Overdue, ..CONFIRMED };
    const UNINFORMED: LossReport = LossReport { lost_end_offset: None, ..OVERDUE };

    #[test]
    fn a_log_that_begins_before_the_end_of_a_loss_is_kept() {
        for leader in [CONFIRMED, PENDING, OVERDUE] {
            let leader = LossReport { lost_end_offset: Some(30), ..leader };
            assert_eq!(
                [false, true].map(|lacks_room| fate(29, lacks_room, &leader)),
                [Fate::Keep, Fate::Keep]
            );
        }
        assert_eq!(
            fate(30, false, &LossReport { lost_end_offset: Some(30), ..CONFIRMED }),
            Fate::Confirm(30..90)
        );
    }

    #[test]
    fn a_log_waits_while_the_whole_bucket_is_in_doubt() {
        let leader = LossReport { lost_end_offset: Some(Offset::MAX), ..CONFIRMED };
        assert_eq!([false, true].map(|lacks_room| fate(90, lacks_room, &leader)), [Fate::Wait, Fate::Wait]);
    }

    #[test]
    fn a_loss_of_deleted_records_keeps_nothing() {
        let leader = LossReport { log_start_offset: 30, lost_end_offset: Some(30), ..CONFIRMED };
        assert_eq!(fate(0, false, &leader), Fate::Confirm(30..90));
    }

    #[test]
    fn only_a_nearly_full_volume_acts_on_the_word_of_an_earlier_leader() {
        let fates = |leader| [false, true].map(|lacks_room| fate(0, lacks_room, &leader));
        assert_eq!(fates(CONFIRMED), [Fate::Confirm(0..90), Fate::Confirm(0..90)]);
        assert_eq!(fates(PENDING), [Fate::Wait, Fate::Wait]);
        assert_eq!(fates(OVERDUE), [Fate::Wait, Fate::Confirm(0..90)]);
        assert_eq!(fates(UNINFORMED), [Fate::Wait, Fate::Wait]);
    }

    #[test]
    fn records_on_the_disk_of_the_leader_need_no_bucket() {
        assert_eq!(
            [89, 90].map(|first_offset| fate(first_offset, false, &UNINFORMED)),
            [Fate::Wait, Fate::Delete]
        );
    }
}
