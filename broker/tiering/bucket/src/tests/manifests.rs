use super::*;
use crate::collect::inventory;
use crate::frame;
use crate::manifest::Retention;
use crate::writer::Writer;
use proptest::prelude::*;
use std::ops::RangeFrom;

fn grow(place: &Place, manifest: &mut Manifest, ids: &mut RangeFrom<u64>, count: i64) -> Vec<Entry> {
    let add = |_| {
        let entry = extend(manifest, ids.next().unwrap());
        run(place.pages().fold(manifest, || ids.next().unwrap())).unwrap();
        entry
    };
    (0..count).map(add).collect()
}

fn objects(place: &Place, manifest: &Manifest) -> Vec<Entry> {
    let mut found = Vec::new();
    let note = |entry: &Entry| {
        found.extend((entry.level == 0).then_some(*entry));
        entry.level > 0
    };
    // A new cache reads each page from the bucket.
    run(Pages { folder: &place.folder, cache: &PageCache::default() }.find(manifest, note)).unwrap();
    found
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn pages_behave_like_a_flat_list(steps in prop::collection::vec((0..400_i64, 0..2_000_i64, any::<bool>()), 1..8)) {
        let place = Place::new();
        let mut manifest = Manifest::default();
        let mut model = Vec::new();
        let mut ids = 0..;
        for (count, distance, trims) in steps {
            model.extend(grow(&place, &mut manifest, &mut ids, count));
            if trims {
                let offset = manifest.start_offset + distance;
                let removed = run(manifest.trim_to(offset, place.pages())).unwrap();
                run(place.folder.bucket.delete(removed.iter().map(|entry| place.folder.object(entry)).collect())).unwrap();
                model.retain(|entry| entry.end_offset > offset);
                prop_assert!(model.iter().all(|entry| !removed.contains(entry)));
                prop_assert_eq!(manifest.start_offset, offset);
            } else {
                let offset = manifest.start_offset.max(manifest.end_offset - distance);
                run(manifest.truncate_to(offset, place.pages())).unwrap();
                model.retain(|entry| entry.base_offset.max(manifest.start_offset) < offset);
                if let Some(last) = model.last_mut() {
                    last.end_offset = offset;
                }
            }
            prop_assert!(manifest.is_consistent());
            prop_assert_eq!(&objects(&place, &manifest), &model);
        }
    }
}

#[test]
fn a_manifest_stays_small_and_retention_finds_single_objects_in_it() {
    let place = Place::new();
    let mut manifest = Manifest::default();
    grow(&place, &mut manifest, &mut (0..), 100_000);
    assert!(frame::encode(&manifest).len() < 16 << 10);

    let start = |retention: Retention| run(retention.start_offset(&manifest, place.pages())).unwrap();
    let all = Retention {
        before: None,
        max_bytes: None,
        local_bytes: 0,
        limit_offset: Offset::MAX,
        first_unfinished: Offset::MAX,
        unfinished_bytes: 0,
    };
    let old = Retention { before: Some(500_005), ..all };
    assert_eq!(start(all), 0);
    assert_eq!(start(old), 500_010);
    assert_eq!(start(Retention { max_bytes: Some(1_000_000), local_bytes: 300, ..all }), 900_030);
    assert_eq!(start(Retention { limit_offset: 77_777, ..old }), 77_770);
    assert_eq!(start(Retention { first_unfinished: 12_345, unfinished_bytes: u64::MAX, ..old }), 12_340);
}

#[test]
fn an_object_is_replaced_at_any_depth() {
    let place = Place::new();
    let mut manifest = Manifest::default();
    let mut ids = 0..;
    let mut model = grow(&place, &mut manifest, &mut ids, 10_000);
    assert!(manifest.entries.iter().any(|entry| entry.level == 2));
    for index in [9_999, 5_000, 64, 0] {
        let lost = model[index];
        let middle = lost.base_offset + 5;
        let first = Entry { id: ids.next().unwrap(), end_offset: middle, ..lost };
        let second = Entry { id: ids.next().unwrap(), base_offset: middle, ..lost };
        run(manifest.replace(&lost, vec![first, second], place.pages())).unwrap();
        model.splice(index..=index, [first, second]);
        model.extend(grow(&place, &mut manifest, &mut ids, 70));
        assert!(manifest.is_consistent());
        assert_eq!(objects(&place, &manifest), model);
    }
}

#[test]
fn a_lost_page_is_replaced_in_part_and_can_still_come_back() {
    let place = Place::new();
    let mut manifest = Manifest::default();
    let mut ids = 0..;
    let model = grow(&place, &mut manifest, &mut ids, 128);
    let page = manifest.entries[64];
    assert_eq!((page.level, page.base_offset, page.end_offset), (1, 640, 1_280));
    let copy = Entry { id: 999, base_offset: 655, data_bytes: 6_250, level: 0, ..page };
    run(manifest.replace(&page, vec![page.before(&[copy]), copy], place.pages())).unwrap();
    assert_eq!(manifest.data_bytes(), 12_800);
    assert_eq!(objects(&place, &manifest)[64..], [model[64], Entry { end_offset: 655, ..model[65] }, copy]);

    let again = run(manifest.replace(&model[100], vec![model[100]], place.pages()));
    assert!(matches!(again, Err(TierError::Unavailable(_))), "{again:?}");
}

#[test]
fn an_inventory_looks_beyond_a_lost_page_and_takes_nothing_for_garbage() {
    let place = Place::new();
    let writer = run(Writer::claim(&place.folder, &Manifest::default(), Author::default(), || 0)).unwrap();
    let mut manifest = Manifest::clone(writer.manifest());
    let model = grow(&place, &mut manifest, &mut (0..), 140);
    let page = manifest.entries[64];
    let writer = run(writer.commit(manifest, || 0)).unwrap();
    for entry in model.iter().filter(|entry| ![model[3], model[130]].contains(entry)) {
        run(place.folder.create_object(entry, Vec::new())).unwrap();
    }
    place.bucket.objects.lock().remove(&place.folder.object(&page));

    let pages = Pages { folder: &place.folder, cache: &PageCache::default() };
    let found = run(inventory(&writer, 1_000, pages)).unwrap();
    assert_eq!(found.garbage, [""; 0]);
    assert_eq!((found.loss.end_offset, found.loss.repairable), (1_310, vec![page, model[130]]));
    let damage = found.loss.damage.unwrap().to_string();
    assert!(damage.starts_with("offsets 30 to 39 cannot be read"), "{damage}");
}

#[test]
fn every_change_of_a_stored_manifest_is_damage() {
    let mut manifest = Manifest::default();
    manifest.number = 3;
    extend(&mut manifest, 1);
    let framed = frame::encode(&manifest);
    assert_eq!(Manifest::parse("3", &framed), Ok(manifest));
    assert!(Manifest::parse("4", &framed).is_err());
    for position in 0..framed.len() {
        let mut flipped = framed.to_vec();
        flipped[position] ^= 1;
        for changed in [flipped.into(), framed.slice(..position)] {
            assert!(matches!(Manifest::parse("3", &changed), Err(TierError::Damaged(_))));
        }
    }
}

#[test]
fn histories_agree_up_to_their_last_common_epoch() {
    let bucket = history(&[(0, 0), (2, 10)], 30);
    let logs = [
        (history(&[(0, 0), (2, 10), (3, 30)], 40), 30, false),
        (history(&[(0, 0)], 5), 5, true),
        (history(&[(0, 0), (1, 15)], 50), 10, true),
        (history(&[(0, 0), (3, 8)], 12), 8, false),
        // The offsets 10 and 11 are a gap.
        (history(&[(0, 0), (2, 12)], 30), 30, false),
        (History::default(), 0, true),
    ];
    for (log, common_end, is_ahead) in logs {
        assert_eq!((bucket.common_end(&log), bucket.is_ahead_of(&log)), (common_end, is_ahead), "{log:?}");
    }
}
