use super::*;
use crate::audit::{MAX_DAMAGED, Scope};

const fn local_from(first_local_offset: Offset) -> Scope {
    Scope { first_local_offset, known_end_offset: 0 }
}

/// Six objects with the offsets 0 to 59, of which the one that ends at `lost_end_offset` has been repaired.
fn repaired(lost_end_offset: Offset) -> Manifest {
    let mut manifest = Manifest::default();
    (0..6).for_each(|id| _ = extend(&mut manifest, id));
    manifest.lost_end_offset = lost_end_offset;
    manifest
}

/// Audits until the object with the id `damaged`. Returns the end of the loss after each object.
fn audit(manifest: &mut Manifest, scope: Scope, damaged: Option<u64>) -> Vec<Offset> {
    let mut lost_ends = Vec::new();
    while let Some(offset) = manifest.next_to_audit(scope) {
        let object = manifest.entries[offset as usize / 10];
        if Some(object.id) == damaged {
            manifest.fail_audit(&object);
            lost_ends.push(manifest.lost_end_offset);
            break;
        }
        manifest.pass_audit(&object);
        lost_ends.push(manifest.lost_end_offset);
    }
    lost_ends
}

#[test]
fn only_the_first_loss_casts_doubt_on_the_later_objects() {
    let mut manifest = repaired(0);
    manifest.note_loss(0);
    assert_eq!(manifest.lost_end_offset, 0);

    manifest.note_loss(10);
    let scope = Scope { first_local_offset: 30, known_end_offset: 10 };
    assert_eq!(audit(&mut manifest, scope, None), [50, 40, 30]);
    manifest.end_audit(scope);
    manifest.note_loss(20);
    assert_eq!(manifest.lost_end_offset, 20);
}

#[test]
fn a_report_that_no_known_loss_explains_has_all_objects_checked() {
    let mut manifest = repaired(0);
    manifest.note_report(Offset::MAX, 0);
    assert_eq!(audit(&mut manifest, local_from(40), Some(1)), [50, 40, 30, 20, 20]);
    manifest.end_audit(Scope { first_local_offset: 40, known_end_offset: 20 });
    assert_eq!(audit(&mut manifest, local_from(40), None), [20, 20, 20, 20, 10, 0]);
    manifest.end_audit(local_from(40));
    assert!(!manifest.audits_all);

    for (recorded_end, known_end) in [(30, 0), (0, 30)] {
        let mut explained = repaired(recorded_end);
        explained.note_report(30, known_end);
        assert!(!explained.audits_all);
    }
}

#[test]
fn a_loss_shrinks_only_behind_the_audit() {
    let mut manifest = repaired(40);
    assert_eq!(audit(&mut manifest, local_from(15), None), [40, 40, 30, 20, 10]);
    manifest.end_audit(local_from(15));
    assert_eq!((manifest.lost_end_offset, manifest.audited_offset), (0, None));
}

#[test]
fn the_audit_stops_at_an_earlier_or_a_later_lost_object_and_continues_there() {
    let mut earlier = repaired(40);
    assert_eq!(audit(&mut earlier, local_from(0), Some(1)), [40, 40, 30, 20, 20]);
    earlier.note_loss(20);
    assert_eq!(audit(&mut earlier, local_from(0), None), [10, 0]);

    let mut later = repaired(20);
    assert_eq!(audit(&mut later, local_from(0), Some(4)), [20, 50]);
    assert_eq!(audit(&mut later, local_from(0), None), [40, 30, 20, 10, 0]);
}

#[test]
fn a_loss_behind_the_audit_makes_it_begin_again_but_a_doubt_does_not() {
    let mut manifest = repaired(40);
    audit(&mut manifest, local_from(0), Some(1));
    manifest.note_doubt(40);
    assert_eq!(manifest.next_to_audit(local_from(0)), Some(19));
    manifest.note_loss(40);
    assert_eq!(manifest.next_to_audit(local_from(0)), Some(59));
}

#[test]
fn a_doubt_after_the_last_object_of_an_audit_begins_another_one() {
    let mut manifest = repaired(40);
    audit(&mut manifest, local_from(0), None);
    manifest.note_doubt(10);
    assert_eq!(manifest.next_to_audit(local_from(0)), Some(59));
}

#[test]
fn nothing_is_downloaded_if_no_replica_keeps_its_log() {
    let mut manifest = repaired(40);
    assert_eq!(manifest.next_to_audit(local_from(40)), None);
    assert_eq!(manifest.next_to_audit(local_from(39)), Some(59));
    manifest.start_offset = 40;
    assert_eq!(manifest.next_to_audit(local_from(0)), None);
}

#[test]
fn a_loss_that_no_replica_can_repair_outlasts_the_audit() {
    let mut manifest = repaired(50);
    let scope = Scope { first_local_offset: 30, known_end_offset: 10 };
    assert_eq!(audit(&mut manifest, scope, None), [50, 40, 30]);
    manifest.end_audit(scope);
    assert_eq!(manifest.lost_end_offset, 10);
}

/// The objects of a lost page can be intact, and a leader finds them for as long as it has the page in its cache.
#[test]
fn the_audit_does_not_pass_a_known_loss() {
    let mut manifest = repaired(50);
    let scope = Scope { first_local_offset: 0, known_end_offset: 30 };
    assert_eq!(audit(&mut manifest, scope, None), [50, 40, 30]);
    manifest.end_audit(scope);
    assert_eq!(manifest.lost_end_offset, 30);
}

/// The offsets that a leader checks, if it finds each object repaired.
fn checked_offsets(mut manifest: Manifest) -> Vec<Offset> {
    let mut offsets = Vec::new();
    while let Some(offset) = manifest.last_damaged_offset() {
        offsets.push(offset);
        manifest.forget_last_damaged();
    }
    offsets
}

#[test]
fn a_damaged_object_outlasts_an_audit_that_finds_a_later_one() {
    let mut manifest = repaired(0);
    let met = manifest.entries[1];
    manifest.note_damaged(&met);
    manifest.note_loss(met.end_offset);
    manifest.note_damaged(&met);
    audit(&mut manifest, local_from(30), Some(4));
    audit(&mut manifest, local_from(30), None);
    manifest.end_audit(local_from(30));
    assert_eq!(checked_offsets(manifest), [40, 10]);
}

#[test]
fn a_damaged_object_is_checked_for_as_long_as_the_log_has_a_part_of_it() {
    let mut manifest = repaired(0);
    for object in manifest.entries.clone().iter().take(4) {
        manifest.note_damaged(object);
    }
    manifest.start_offset = 25;
    assert_eq!(checked_offsets(manifest), [30, 25]);
}

#[test]
fn a_manifest_remembers_the_first_damaged_objects_and_the_last_one() {
    let mut manifest = Manifest::default();
    (0..100).for_each(|id| _ = extend(&mut manifest, id));
    let objects = manifest.entries.clone();
    for object in objects[50..].iter().chain(objects[..50].iter().rev()) {
        manifest.note_damaged(object);
    }
    let first_ones = (0..).step_by(10).take(MAX_DAMAGED - 1);
    assert_eq!(manifest.damaged_offsets, first_ones.chain([990]).collect::<Vec<Offset>>());
}
