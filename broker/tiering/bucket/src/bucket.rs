//! The operations that tiered storage needs from an object store.

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, future};
use std::fmt::Debug;
use std::ops::Range;

/// The parts of a response. It is complete only if the stream ends without an error.
pub type Pieces<T> = BoxStream<'static, Result<T, BucketError>>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    #[error("the object does not exist")]
    NotFound,
    #[error("the object exists already")]
    Exists,
    #[error("the bucket does not exist")]
    NoBucket,
    /// The request may or may not have taken effect, and may still do so later. The text has no credentials.
    #[error("{0}")]
    Failed(String),
}

/// A store of immutable objects. A read or a listing sees every change that has completed before it began.
#[async_trait]
pub trait Bucket: Debug + Send + Sync {
    /// Stores an object unless its name is taken. After a lost response, the taker can be this very request.
    async fn create(&self, name: &str, parts: Vec<Bytes>) -> Result<(), BucketError>;

    /// Reads an object, or a range of it that is not empty.
    fn read(&self, name: &str, range: Option<Range<u64>>) -> Pieces<Bytes>;

    /// Lists the whole names of all objects below a folder, in any order.
    fn list(&self, folder: &str) -> Pieces<String>;

    /// Like [`Self::list`], but only the names that are greater than `after`.
    fn list_after(&self, folder: &str, after: &str) -> Pieces<String> {
        let after = after.to_owned();
        self.list(folder).try_filter(move |name| future::ready(*name > after)).boxed()
    }

    /// Lists the whole names of the folders directly within `parent`, which is empty for the top.
    async fn folders(&self, parent: &str) -> Result<Vec<String>, BucketError>;

    /// An object that does not exist counts as deleted.
    async fn delete(&self, names: Vec<String>) -> Result<(), BucketError>;

    /// Reads into memory, and fails rather than hold more than `max_bytes`.
    async fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        max_bytes: usize,
    ) -> Result<Bytes, BucketError> {
        let mut content = Vec::new();
        let mut pieces = self.read(name, range);
        while let Some(piece) = pieces.try_next().await? {
            if content.len() + piece.len() > max_bytes {
                return Err(BucketError::Failed(format!("{name} has more than {max_bytes} bytes")));
            }
            content.extend_from_slice(&piece);
        }
        Ok(content.into())
    }
}
