//! A bucket in memory, for tests and the simulation.

use crate::{Bucket, BucketError, Pieces};
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

#[derive(Debug, Default)]
pub struct MemoryBucket {
    pub objects: Mutex<BTreeMap<String, Bytes>>,
}

#[async_trait]
impl Bucket for MemoryBucket {
    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        let mut objects = self.objects.lock();
        if objects.contains_key(name) {
            return Err(BucketError::Exists);
        }
        objects.insert(name.to_owned(), parts.concat().into());
        Ok(())
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Pieces<Bytes> {
        let content = self.objects.lock().get(name).cloned().ok_or(BucketError::NotFound);
        let range = range.unwrap_or(0..u64::MAX);
        let part = content.map(|content| {
            let end = range.end.min(content.len() as u64);
            content.slice(range.start.min(end) as usize..end as usize)
        });
        stream::iter([part]).boxed()
    }

    fn list(&self, folder: &str) -> Pieces<String> {
        let prefix = format!("{folder}/");
        let objects = self.objects.lock();
        let names = objects.range(prefix.clone()..).map(|(name, _)| name.clone());
        let below: Vec<String> = names.take_while(|name| name.starts_with(&prefix)).collect();
        stream::iter(below).map(Ok).boxed()
    }

    async fn folders(&self, parent: &str) -> Result<Vec<String>, BucketError> {
        let prefix = if parent.is_empty() { String::new() } else { format!("{parent}/") };
        let objects = self.objects.lock();
        let folders: BTreeSet<&str> =
            objects.keys().filter_map(|name| Some(name.strip_prefix(&prefix)?.split_once('/')?.0)).collect();
        Ok(folders.into_iter().map(|folder| format!("{prefix}{folder}")).collect())
    }

    async fn delete(&self, names: Vec<String>) -> Result<(), BucketError> {
        let mut objects = self.objects.lock();
        for name in names {
            objects.remove(&name);
        }
        Ok(())
    }
}
