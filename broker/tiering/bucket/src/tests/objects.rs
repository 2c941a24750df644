use super::*;
use crate::locate::{Locator, Span};
use crate::object::Builder;
use ottla_records::{BatchHeader, BuilderOptions, RecordBatchBuilder};
use proptest::prelude::*;
use std::ops::Range;

/// Stores a batch for each size. A batch has two offsets, which a gap of one follows.
fn store(place: &Place, sizes: &[usize]) -> (Entry, Vec<Span>) {
    let mut object = Builder::new(0);
    let mut spans: Vec<Span> = Vec::new();
    for (base_offset, size) in (0..).step_by(3).zip(sizes) {
        let mut builder =
            RecordBatchBuilder::new(BuilderOptions { base_offset, ..BuilderOptions::default() });
        builder.append(base_offset * 20, None, Some(&vec![0; *size]), &[]).unwrap().cover_to(base_offset + 1);
        let batch = builder.build();
        let position = spans.last().map_or(0, |span| span.bytes.end);
        spans.push(Span {
            bytes: position..position + batch.len() as u64,
            offsets: base_offset..base_offset + 2,
        });
        object.add_header(&BatchHeader::parse(&batch).unwrap());
        object.add_bytes(batch);
    }
    let object = object.finish(1, Author::default(), Vec::new(), Vec::new(), 0);
    let entry = object.entry;
    run(place.folder.upload(object)).unwrap();
    (entry, spans)
}

proptest! {
    #[test]
    fn the_index_finds_what_a_scan_finds(
        sizes in prop::collection::vec(prop_oneof![4 => 0..2_000_usize, 1 => 0..50_000_usize], 1..60),
        start in 0..100_i64,
        count in 1..150_i64,
        max_bytes in 0..200_000_u64,
    ) {
        let place = Place::new();
        let (entry, spans) = store(&place, &sizes);
        let content = place.bucket.objects.lock()[&place.folder.object(&entry)].clone();
        let read = |range: Range<u64>| Ok(content[range.start as usize..range.end as usize].to_vec());
        let footer = run(place.folder.footer(&entry)).unwrap();
        let found = Locator { footer: &footer, data_bytes: entry.data_bytes, read: &read }.batches(start..start + count, max_bytes).unwrap();

        let mut wanted = spans.iter().filter(|span| span.offsets.end > start && span.offsets.start < start + count);
        let first = wanted.next();
        prop_assert_eq!(found.is_some(), first.is_some());
        if let Some((found, first)) = found.zip(first) {
            let last = wanted.rfind(|span| span.bytes.end - first.bytes.start <= max_bytes).unwrap_or(first);
            prop_assert_eq!(found.bytes, first.bytes.start..last.bytes.end);
            // The next read may begin before or after the gap.
            prop_assert!((last.offsets.end..=last.offsets.end + 1).contains(&found.offsets.end));
        }
    }
}

#[test]
fn every_change_of_a_stored_object_is_damage() {
    let place = Place::new();
    let (entry, _) = store(&place, &[5, 7]);
    let name = place.folder.object(&entry);
    let intact = place.bucket.objects.lock()[&name].clone();
    assert_eq!(run(place.folder.download(&entry).finish()).unwrap().end_offset, 5);
    for position in 0..intact.len() {
        let mut flipped = intact.to_vec();
        flipped[position] ^= 1;
        for changed in [flipped.into(), intact.slice(..position), intact.repeat(2).into()] {
            place.bucket.objects.lock().insert(name.clone(), changed);
            assert!(matches!(run(place.folder.download(&entry).finish()), Err(TierError::Damaged(_))));
        }
    }
}
