//! The one cluster that may change a root folder.
//!
//! `ROOT/owners/NUMBER` holds a random token, which the owner also has in its metadata. The highest number counts,
//! and none is ever deleted. The token also proves to each broker that its URL leads to the cluster's bucket.

use crate::{Bucket, BucketError, TierError, frame, names};

const MAX_BYTES: usize = 1 << 10;

#[derive(Clone, PartialEq, prost::Message)]
struct Owner {
    #[prost(fixed64, tag = "1")]
    token: u64,
}

/// What the bucket says about a cluster's claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    Owner,
    /// Another cluster has this number, or a later one.
    Superseded,
    /// The bucket has no owner with this number.
    Absent,
}

fn folder(root: &str) -> String {
    format!("{root}/owners")
}

/// The number of the present owner, or 0.
pub async fn latest(bucket: &dyn Bucket, root: &str) -> Result<u32, TierError> {
    let number = names::highest_number(bucket, &folder(root)).await?;
    let has_successor = |number: &u32| *number < u32::MAX - 1;
    u32::try_from(number)
        .ok()
        .filter(has_successor)
        .ok_or_else(|| TierError::damaged(&folder(root), "has an impossible number"))
}

/// Takes the number unless another cluster has it.
pub async fn claim(bucket: &dyn Bucket, root: &str, number: u32, token: u64) -> Result<Standing, TierError> {
    let name = names::numbered(&folder(root), number.into());
    match bucket.create(&name, vec![frame::encode(&Owner { token })]).await {
        Ok(()) | Err(BucketError::Exists) => standing(bucket, root, number, token).await,
        Err(error) => Err(error.into()),
    }
}

pub async fn standing(
    bucket: &dyn Bucket,
    root: &str,
    number: u32,
    token: u64,
) -> Result<Standing, TierError> {
    let Some(stored) = token_of(bucket, root, number.into()).await? else { return Ok(Standing::Absent) };
    let is_owner = stored == token && token_of(bucket, root, u64::from(number) + 1).await?.is_none();
    Ok(if is_owner { Standing::Owner } else { Standing::Superseded })
}

async fn token_of(bucket: &dyn Bucket, root: &str, number: u64) -> Result<Option<u64>, TierError> {
    let name = names::numbered(&folder(root), number);
    match bucket.get(&name, None, MAX_BYTES).await {
        Err(BucketError::NotFound) => Ok(None),
        framed => Ok(Some(frame::decode::<Owner>(&name, &framed?)?.token)),
    }
}
