use super::*;
use crate::collect::inventory;
use crate::writer::Writer;

fn claim(place: &Place, owner: u32, leader_epoch: i32) -> Result<Writer, TierError> {
    run(Writer::claim(&place.folder, &place.latest(), Author { owner, leader_epoch }, || 0))
}

/// Returns the name of the new object, and the manifest that would list it.
fn upload(place: &Place, writer: &Writer, id: u64) -> (String, Manifest) {
    let mut manifest = Manifest::clone(writer.manifest());
    let entry = extend(&mut manifest, id);
    run(place.folder.create_object(&entry, Vec::new())).unwrap();
    (place.folder.object(&entry), manifest)
}

fn append(place: &Place, writer: Writer, id: u64) -> Result<Writer, TierError> {
    let (_, manifest) = upload(place, &writer, id);
    run(writer.commit(manifest, || 0))
}

#[test]
fn a_deposed_leader_stays_fenced_when_old_manifests_are_deleted() {
    let place = Place::new();
    let deposed = claim(&place, 1, 1).unwrap();
    (0..100).try_fold(claim(&place, 1, 2).unwrap(), |writer, id| append(&place, writer, id)).unwrap();
    assert!(!place.bucket.objects.lock().contains_key(&place.folder.manifest(3)));
    assert_eq!(append(&place, deposed, 999).unwrap_err(), TierError::Fenced);
    assert_eq!(claim(&place, 1, 1).unwrap_err(), TierError::Fenced);
    assert_eq!(place.latest().end_offset, 1_000);
}

#[test]
fn a_leader_that_has_slept_through_many_claims_notices() {
    let place = Place::new();
    let sleeper = claim(&place, 1, 0).unwrap();
    let outdated = place.latest();
    for epoch in 1..100 {
        let garbage = run(inventory(&claim(&place, 1, epoch).unwrap(), 0, place.pages())).unwrap().garbage;
        run(place.folder.bucket.delete(garbage)).unwrap();
    }
    assert!(!place.bucket.objects.lock().contains_key(&place.folder.manifest(2)));
    assert_eq!(run(sleeper.commit(outdated, || 3_600_000)).unwrap_err(), TierError::Fenced);
}

#[test]
fn a_later_owner_fences_every_epoch_of_an_earlier_one() {
    let place = Place::new();
    claim(&place, 1, 50).unwrap();
    claim(&place, 2, 0).unwrap();
    assert_eq!(claim(&place, 1, 51).unwrap_err(), TierError::Fenced);
}

#[test]
fn losing_the_race_for_the_first_claim_is_no_damage() {
    let place = Place::new();
    let empty = place.latest();
    append(&place, claim(&place, 1, 1).unwrap(), 1).unwrap();
    let late = Writer::claim(&place.folder, &empty, Author { owner: 1, leader_epoch: 2 }, || 0);
    assert_eq!(run(late).unwrap_err(), TierError::Fenced);
}

#[test]
fn only_the_current_leader_collects_and_it_names_what_is_missing() {
    let place = Place::new();
    let deposed = append(&place, claim(&place, 1, 1).unwrap(), 1).unwrap();
    let (orphan, _) = upload(&place, &deposed, 2);
    let current = append(&place, claim(&place, 1, 2).unwrap(), 3).unwrap();
    assert_eq!(run(inventory(&deposed, 0, place.pages())), Err(TierError::Fenced));
    let found = run(inventory(&current, 0, place.pages())).unwrap();
    assert_eq!((found.garbage, found.loss.damage), (vec![orphan], None));

    place.bucket.objects.lock().remove(&place.folder.object(&current.manifest().entries[1]));
    let damage = run(inventory(&current, 0, place.pages())).unwrap().loss.damage.unwrap();
    assert!(damage.to_string().starts_with("offsets 10 to 19 cannot be read"), "{damage}");
}
