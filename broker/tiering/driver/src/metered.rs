//! Counts the requests to the bucket, which is what a cloud charges for.

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use ottla_bucket::{Bucket, BucketError, Pieces};
use ottla_node::metrics::Exposition;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Debug, Default)]
struct Counters {
    requests: AtomicU64,
    errors: AtomicU64,
    bytes: AtomicU64,
}

impl Counters {
    fn begin(self: &Arc<Self>) -> Arc<Self> {
        self.requests.fetch_add(1, Relaxed);
        self.clone()
    }

    fn count<T>(
        &self,
        result: Result<T, BucketError>,
        bytes_of: impl FnOnce(&T) -> usize,
    ) -> Result<T, BucketError> {
        match &result {
            Ok(value) => _ = self.bytes.fetch_add(bytes_of(value) as u64, Relaxed),
            Err(BucketError::Failed(_) | BucketError::NoBucket) => _ = self.errors.fetch_add(1, Relaxed),
            Err(BucketError::NotFound | BucketError::Exists) => {}
        }
        result
    }
}

#[derive(Debug)]
pub(super) struct MeteredBucket {
    inner: Arc<dyn Bucket>,
    puts: Arc<Counters>,
    gets: Arc<Counters>,
    lists: Arc<Counters>,
    deletes: Arc<Counters>,
}

impl MeteredBucket {
    pub fn new(inner: Arc<dyn Bucket>) -> Self {
        Self {
            inner,
            puts: Arc::default(),
            gets: Arc::default(),
            lists: Arc::default(),
            deletes: Arc::default(),
        }
    }

    pub fn put_count(&self) -> u64 {
        self.puts.requests.load(Relaxed)
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        let all =
            [("put", &self.puts), ("get", &self.gets), ("list", &self.lists), ("delete", &self.deletes)];
        let mut write =
            |name, help, operations: &[(&str, &Arc<Counters>)], select: fn(&Counters) -> &AtomicU64| {
                out.family(name, "counter", help);
                for (operation, counters) in operations {
                    out.sample(name, &[("operation", operation)], select(counters).load(Relaxed));
                }
            };
        write("ottla_tier_requests_total", "Requests to the bucket.", &all, |counters| &counters.requests);
        write("ottla_tier_request_errors_total", "Requests to the bucket that failed.", &all, |counters| {
            &counters.errors
        });
        write(
            "ottla_tier_transferred_bytes_total",
            "Bytes sent to and received from the bucket.",
            &all[..2],
            |counters| &counters.bytes,
        );
    }
}

#[async_trait]
impl Bucket for MeteredBucket {
    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<(), BucketError> {
        let bytes = parts.iter().map(Bytes::len).sum();
        self.puts.begin().count(self.inner.create(name, parts).await, |()| bytes)
    }

    fn read(&self, name: &str, range: Option<Range<u64>>) -> Pieces<Bytes> {
        let counters = self.gets.begin();
        self.inner.read(name, range).map(move |piece| counters.count(piece, Bytes::len)).boxed()
    }

    fn list(&self, folder: &str) -> Pieces<String> {
        let counters = self.lists.begin();
        self.inner.list(folder).map(move |name| counters.count(name, |_| 0)).boxed()
    }

    fn list_after(&self, folder: &str, after: &str) -> Pieces<String> {
        let counters = self.lists.begin();
        self.inner.list_after(folder, after).map(move |name| counters.count(name, |_| 0)).boxed()
    }

    async fn folders(&self, parent: &str) -> Result<Vec<String>, BucketError> {
        self.lists.begin().count(self.inner.folders(parent).await, |_| 0)
    }

    async fn delete(&self, names: Vec<String>) -> Result<(), BucketError> {
        self.deletes.begin().count(self.inner.delete(names).await, |()| 0)
    }
}
