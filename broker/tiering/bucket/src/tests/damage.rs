use super::*;
use crate::damage::MAX_DAMAGED;

fn with_damage_at(offsets: impl IntoIterator<Item = Offset>) -> Manifest {
    let mut manifest = Manifest::default();
    offsets.into_iter().for_each(|offset| manifest.note_damaged(offset));
    manifest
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
fn each_damaged_object_is_checked_once_and_the_last_one_first() {
    assert_eq!(checked_offsets(with_damage_at([10, 40, 10, 20])), [40, 20, 10]);
}

#[test]
fn a_damaged_object_is_checked_for_as_long_as_the_log_has_a_part_of_it() {
    let mut manifest = with_damage_at([0, 10, 20, 30]);
    manifest.start_offset = 25;
    assert_eq!(checked_offsets(manifest), [30, 25]);
}

#[test]
fn a_manifest_remembers_the_first_damaged_objects_and_the_last_one() {
    let manifest = with_damage_at((50..100).chain((0..50).rev()).map(|index| 10 * index));
    let first_ones = (0..).step_by(10).take(MAX_DAMAGED - 1);
    assert_eq!(manifest.damaged_offsets, first_ones.chain([990]).collect::<Vec<Offset>>());
}

#[test]
fn a_stored_manifest_with_the_fields_of_an_audit_keeps_its_damaged_objects() {
    // The tags 9 and 10 with the offset 60, the tag 11 with the offset 20, and the tag 12.
    let stored: &[u8] = &[0x48, 60, 0x50, 60, 0x5a, 1, 20, 0x60, 1];
    assert_eq!(<Manifest as prost::Message>::decode(stored), Ok(with_damage_at([20])));
}
