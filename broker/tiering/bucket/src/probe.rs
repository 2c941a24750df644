//! Tries each operation that tiered storage relies on, before any record is entrusted to a bucket.

use crate::collect::MAX_NAMES;
use crate::{Bucket, BucketError, TierError};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};

const CONTENT: Bytes = Bytes::from_static(b"first");

/// Uses a folder that belongs to one broker, and leaves it empty. `id` must differ between the broker's runs.
pub async fn run(bucket: &dyn Bucket, folder: &str, id: u64) -> Result<(), TierError> {
    let name = format!("{folder}/{id:016x}");
    let cannot = |action: &'static str| {
        move |error: BucketError| TierError::Unavailable(format!("cannot {action}: {error}"))
    };
    match bucket.create(&name, vec![CONTENT]).await {
        Err(BucketError::Exists) => {}
        created => created.map_err(cannot("write an object"))?,
    }
    let is_conditional = match bucket.create(&name, vec![CONTENT]).await {
        Err(BucketError::Exists) => true,
        created => created.map(|()| false).map_err(cannot("write an object"))?,
    };
    let part = bucket.get(&name, Some(1..3), CONTENT.len()).await.map_err(cannot("read an object"))?;
    let listed = bucket.list(folder).take(MAX_NAMES - 1).try_collect().await;
    let mut names: Vec<String> = listed.map_err(cannot("list objects"))?;
    let is_listed = names.contains(&name);
    if !is_listed {
        names.push(name);
    }
    bucket.delete(names).await.map_err(cannot("delete an object"))?;

    let defect = if !is_conditional {
        "the store has no conditional writes (If-None-Match), so a deposed leader could overwrite the manifests"
    } else if part != CONTENT[1..3] {
        "the store does not return the requested range of an object"
    } else if !is_listed {
        "the store does not list an object as soon as it is written"
    } else {
        return Ok(());
    };
    Err(TierError::unavailable(defect))
}
