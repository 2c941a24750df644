use super::*;
use crate::SharedHistory;
use Permission::{Denied, Granted, NeedsConsent};
use StopReason::{Drill, Failover, Kept, PresumedDrill, Promotion};
use ottla_types::mirror::StopPoint;

/// With a negative `source_epoch`, this undoes the stop of `t`. Otherwise `t` was the other cluster's source.
fn shared(source_epoch: i32) -> SharedHistory {
    SharedHistory {
        topic_id: T,
        stopped_ms: 0,
        generation: 0,
        ends: vec![StopPoint { offset: 4, source_epoch }],
        starts: Vec::new(),
        until_ms: 0,
        may_truncate: true,
        consented_ends: Vec::new(),
    }
}

fn discard(permission: Permission, end: Option<Offset>) -> Discard {
    let at = TopicPartition::new("t", 0);
    Discard { at, start: 4, end, markers: 0, is_copied_anew: false, aborted_from: None, permission }
}

fn blocker(discard: Discard, truncates: bool, consent: Option<&str>) -> Option<String> {
    check_discards("west", &[discard], truncates, consent).blockers.pop()
}

#[test]
fn a_standby_discards_without_a_consent_only_the_records_of_its_drill() {
    for (history, expected) in [
        (History::Stopped(Drill), Granted),
        (History::Stopped(PresumedDrill), Granted),
        (History::Stopped(Failover), NeedsConsent),
        (History::Stopped(Kept), NeedsConsent),
        (History::Promoted, NeedsConsent),
    ] {
        assert_eq!(
            permission_to_discard(&World::new(history).image, &shared(-1), None),
            expected,
            "{history:?}"
        );
    }
}

#[test]
fn a_former_source_discards_without_a_consent_only_after_a_failover() {
    let standby = World::new(History::Promoted).image;
    let mut origin = standby.mirror_topic(T).unwrap().origin("t");
    for (reason, expected) in [
        (Failover, Granted),
        (Promotion, NeedsConsent),
        (PresumedDrill, NeedsConsent),
        (Kept, NeedsConsent),
        (Drill, Denied),
    ] {
        origin.stop_reason = Some(reason);
        assert_eq!(
            permission_to_discard(&Image::default(), &shared(0), Some(&origin)),
            expected,
            "{reason:?}"
        );
    }
}

#[test]
fn a_consent_covers_only_the_records_that_were_printed() {
    let refusal = blocker(discard(NeedsConsent, Some(6)), true, None).unwrap();
    assert!(refusal.contains("offsets 4 to 5 of t-0"), "{refusal}");
    let token = refusal.rsplit(' ').next();
    assert_eq!(blocker(discard(NeedsConsent, Some(6)), true, token), None);
    assert!(blocker(discard(NeedsConsent, Some(7)), true, token).unwrap().contains("for other records"));
    assert!(blocker(discard(NeedsConsent, None), true, token).unwrap().contains("try again"));
    assert_eq!(check_discards("east", &[discard(NeedsConsent, Some(6))], true, token).blockers.len(), 1);
    assert!(blocker(discard(Denied, Some(6)), true, token).unwrap().contains("is in a drill"));
}

#[test]
fn any_record_needs_truncate_but_the_markers_of_the_mirror_need_no_consent() {
    assert!(blocker(discard(Granted, Some(6)), false, None).unwrap().contains("add --truncate"));
    assert_eq!(blocker(discard(Granted, Some(6)), true, None), None);
    assert_eq!(blocker(discard(NeedsConsent, Some(4)), false, None), None);
    assert_eq!(blocker(Discard { markers: 2, ..discard(NeedsConsent, Some(6)) }, true, None), None);
}
