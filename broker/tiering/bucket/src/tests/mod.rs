mod confirmation;
mod damage;
mod fencing;
mod manifests;
mod objects;
mod reconcile;
mod roll_call;

use crate::history::History;
use crate::manifest::{Author, Entry, Manifest, PageCache, Pages};
use crate::names::Folder;
use crate::{MemoryBucket, TierError};
use futures::FutureExt;
use ottla_types::{LeaderEpoch, Offset, TopicId, TopicIdPartition};
use std::sync::Arc;

/// A bucket in memory never waits.
fn run<T>(future: impl Future<Output = T>) -> T {
    future.now_or_never().unwrap()
}

struct Place {
    bucket: Arc<MemoryBucket>,
    folder: Folder,
    cache: PageCache,
}

impl Place {
    fn new() -> Self {
        let bucket = Arc::new(MemoryBucket::default());
        let id = TopicIdPartition { topic_id: TopicId::default(), partition: 0 };
        Self { folder: Folder::new(bucket.clone(), "root", id, 1), bucket, cache: PageCache::default() }
    }

    fn pages(&self) -> Pages<'_> {
        Pages { folder: &self.folder, cache: &self.cache }
    }

    fn latest(&self) -> Manifest {
        run(Manifest::load(&self.folder)).unwrap()
    }
}

fn history(epochs: &[(i32, Offset)], end_offset: Offset) -> History {
    History {
        epochs: epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), *start)).collect(),
        end_offset,
    }
}

/// Adds an object with ten offsets and a hundred bytes.
fn extend(manifest: &mut Manifest, id: u64) -> Entry {
    let base_offset = manifest.end_offset;
    let entry = Entry {
        id,
        author: manifest.author,
        base_offset,
        end_offset: base_offset + 10,
        data_bytes: 100,
        retained_since: base_offset,
        ..Entry::default()
    };
    manifest.push(entry, &history(&[(0, 0)], entry.end_offset));
    entry
}
