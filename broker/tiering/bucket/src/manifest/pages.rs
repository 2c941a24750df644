//! The immutable pages into which a manifest moves its entries, and the search through them.

use super::{Entry, Manifest, PAGE_ENTRIES, is_chain};
use crate::names::Folder;
use crate::{TierError, frame};
use ottla_types::Offset;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

const MAX_PAGE_BYTES: usize = 64 << 10;
/// About one megabyte.
const CACHED_PAGES: usize = 256;

#[derive(Clone, PartialEq, prost::Message)]
struct Page {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Entry>,
}

/// The most recently used pages of all partitions, the latest first.
#[derive(Debug, Default)]
pub struct PageCache(Mutex<VecDeque<(Entry, Arc<[Entry]>)>>);

impl PageCache {
    fn get(&self, page: &Entry) -> Option<Arc<[Entry]>> {
        let mut cached = self.0.lock();
        let index = cached.iter().position(|(known, _)| known == page)?;
        let found = cached.remove(index)?;
        cached.push_front(found.clone());
        Some(found.1)
    }

    fn insert(&self, page: Entry, children: Arc<[Entry]>) {
        let mut cached = self.0.lock();
        cached.push_front((page, children));
        cached.truncate(CACHED_PAGES);
    }
}

/// The pages of one partition.
#[derive(Debug, Clone, Copy)]
pub struct Pages<'a> {
    pub folder: &'a Folder,
    pub cache: &'a PageCache,
}

impl Pages<'_> {
    /// The entries of a page, if they are known without a request.
    #[must_use]
    pub fn cached_children(self, page: &Entry) -> Option<Arc<[Entry]>> {
        self.cache.get(page)
    }

    pub async fn children(self, page: &Entry) -> Result<Arc<[Entry]>, TierError> {
        assert!(page.level > 0, "only a page has children");
        if let Some(children) = self.cached_children(page) {
            return Ok(children);
        }
        let name = self.folder.object(page);
        let loaded = frame::load(&*self.folder.bucket, &name, MAX_PAGE_BYTES).await;
        let Page { mut entries } = loaded.map_err(|error| page.explain(error))?;
        // The end of the page may have been replaced while the page was lost.
        entries.retain(|child| child.base_offset < page.end_offset);
        if let Some(last) = entries.last_mut() {
            last.end_offset = last.end_offset.min(page.end_offset);
        }
        let descends = entries.iter().all(|child| child.level < page.level);
        if !descends || !is_chain(&entries, page.base_offset, page.end_offset) {
            return Err(page.explain(TierError::damaged(&name, "is not the page that its manifest names")));
        }
        let children: Arc<[Entry]> = entries.into();
        self.cache.insert(*page, children.clone());
        Ok(children)
    }

    /// The first object that `is_wanted`. The test sees the entries in order, and must accept each page that may have
    /// such an object.
    pub async fn find(
        self,
        manifest: &Manifest,
        mut is_wanted: impl FnMut(&Entry) -> bool,
    ) -> Result<Option<Entry>, TierError> {
        let mut remaining: Vec<Entry> = manifest.entries.iter().rev().copied().collect();
        while let Some(entry) = remaining.pop() {
            if !is_wanted(&entry) {
                continue;
            }
            if entry.level == 0 {
                return Ok(Some(entry));
            }
            remaining.extend(self.children(&entry).await?.iter().rev());
        }
        Ok(None)
    }

    pub async fn object_at(self, manifest: &Manifest, offset: Offset) -> Result<Option<Entry>, TierError> {
        self.find(manifest, |entry| (entry.base_offset..entry.end_offset).contains(&offset)).await
    }

    /// Moves the last entries to a new page for as long as they fill one. A short manifest gets no page, because
    /// retention would open it again at once.
    pub async fn fold(
        self,
        manifest: &mut Manifest,
        mut new_id: impl FnMut() -> u64,
    ) -> Result<(), TierError> {
        while manifest.entries.len() >= 2 * PAGE_ENTRIES {
            let kept = manifest.entries.len() - PAGE_ENTRIES;
            let entries = manifest.entries[kept..].to_vec();
            if entries.iter().any(|entry| entry.level != entries[0].level) {
                break;
            }
            let page = Entry {
                id: new_id(),
                author: manifest.author,
                base_offset: entries[0].base_offset,
                end_offset: manifest.end_offset,
                data_bytes: entries.iter().map(|entry| entry.data_bytes).sum(),
                max_timestamp: entries.iter().map(|entry| entry.max_timestamp).fold(-1, i64::max),
                retained_since: entries.iter().map(|entry| entry.retained_since).fold(-1, i64::max),
                level: entries[0].level + 1,
                ..Entry::default()
            };
            self.folder.create_object(&page, vec![frame::encode(&Page { entries })]).await?;
            // The page is about to be the only list of these objects, so it is read back first.
            self.children(&page).await?;
            manifest.entries.truncate(kept);
            manifest.entries.push(page);
        }
        Ok(())
    }
}

impl Entry {
    /// The part of this entry that remains if `copies` replace its end.
    #[must_use]
    pub fn before(&self, copies: &[Self]) -> Self {
        let end_offset = copies.first().map_or(self.end_offset, |first| first.base_offset);
        // The size of an object also says where its footer begins.
        let copied_bytes = if self.level == 0 { 0 } else { copies.iter().map(|copy| copy.data_bytes).sum() };
        Self { end_offset, data_bytes: self.data_bytes.saturating_sub(copied_bytes), ..*self }
    }

    /// Adds the affected offsets to the description of damage.
    #[must_use]
    pub fn explain(&self, error: TierError) -> TierError {
        let TierError::Damaged(defect) = error else { return error };
        TierError::Damaged(format!(
            "offsets {} to {} cannot be read: {defect}",
            self.base_offset,
            self.end_offset - 1
        ))
    }
}
