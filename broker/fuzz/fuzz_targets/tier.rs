//! Fuzzes manifests and the footers of objects, selected by the first byte. Each input gets a valid checksum.

#![no_main]

use bytes::Bytes;
use futures::FutureExt;
use libfuzzer_sys::fuzz_target;
use ottla_bucket::MemoryBucket;
use ottla_bucket::locate::Locator;
use ottla_bucket::manifest::{Entry, Manifest, PageCache, Pages};
use ottla_bucket::names::Folder;
use ottla_bucket::object::Footer;
use ottla_types::{Offset, TopicId, TopicIdPartition};
use std::ops::Range;
use std::sync::Arc;

fuzz_target!(|data: &[u8]| {
    let Some((&[choice, offset], bytes)) = data.split_first_chunk() else { return };
    if choice == 0 {
        manifest(bytes, offset.into());
    } else if let Some((footer, batches)) = bytes.split_at_checked(choice.into()) {
        object(footer, batches, offset.into());
    }
});

fn framed(body: &[u8]) -> Bytes {
    [b"ottla tier 1\n", &ottla_records::crc32c(body).to_be_bytes()[..], body].concat().into()
}

fn manifest(body: &[u8], offset: Offset) {
    let Ok(manifest) = Manifest::parse("1", &framed(body)) else { return };
    let history = manifest.history();
    assert_eq!(history.common_end(&history), manifest.end_offset);
    let id = TopicIdPartition { topic_id: TopicId::default(), partition: 0 };
    let folder = Folder::new(Arc::new(MemoryBucket::default()), "root", id, 1);
    let pages = Pages { folder: &folder, cache: &PageCache::default() };
    let mut truncated = manifest.clone();
    if let Some(Ok(())) = truncated.truncate_to(offset, pages).now_or_never() {
        assert_eq!(truncated.end_offset, manifest.end_offset.min(offset));
    }
    let mut trimmed = manifest.clone();
    if let Some(Ok(removed)) = trimmed.trim_to(offset, pages).now_or_never() {
        assert!(removed.iter().all(|entry| entry.end_offset <= offset), "a retained object was removed");
    }
}

fn object(footer: &[u8], batches: &[u8], offset: Offset) {
    let data_bytes = batches.len() as u64;
    let entry = Entry { data_bytes, ..Entry::default() };
    let Ok(footer) = Footer::parse("object", &entry, &framed(footer)) else { return };
    let read = |range: Range<u64>| Ok(batches[range.start as usize..range.end as usize].to_vec());
    let locator = Locator { footer: &footer, data_bytes, read: &read };
    if let Ok(Some(span)) = locator.batches(offset..footer.end_offset, data_bytes / 2) {
        assert!(!span.bytes.is_empty() && span.bytes.end <= data_bytes, "{span:?}");
    }
}
