//! A worker of the queue on the table. A job may be repeated, but each must be delivered by a cluster that is in use.

use super::{TOPIC, partition};
use crate::network::Site;
use crate::workload::mirror::Stage;
use crate::workload::session::sleep_ms;
use bytes::Bytes;
use ottla_client::{AcknowledgeType, Admin, ClientError, ShareConsumer};
use ottla_types::Offset;
use rand::random_range;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const QUEUE: &str = "workers";
const POLL_TIME: Duration = Duration::from_millis(600);

pub async fn subscribe(stage: &Stage, site: Site) {
    let starts = &BTreeMap::from([(partition(), 0)]);
    let reset = |admin: Admin| async move { admin.alter_share_group_offsets(QUEUE, starts).await.ok() };
    stage.retry("a new queue", site, reset).await;
}

/// Joins, works for a moment, and leaves.
pub async fn take_some(stage: &Stage, site: Site, waiting: &mut BTreeSet<Bytes>) {
    let work = async {
        while let Err(error) = work_once(stage, site, waiting).await {
            tracing::info!(?site, %error, "the worker restarts");
            sleep_ms(150).await;
        }
    };
    stage.step("a worker", work).await;
}

async fn work_once(stage: &Stage, site: Site, waiting: &mut BTreeSet<Bytes>) -> Result<(), ClientError> {
    let client = stage.admin(site).await.client().clone();
    let mut consumer = ShareConsumer::join(client, QUEUE, &[TOPIC.to_owned()]).await?;
    consumer.until_assigned().await;
    let records = consumer.poll(random_range(1..16), POLL_TIME).await?;
    for acquired in &records {
        tracing::info!(?site, acquired.record.offset, ?acquired.record.key, "a job");
        waiting.remove(acquired.record.key.as_ref().expect("each record has a key"));
    }
    stage.session(site).history.lock().consumed_records += records.len() as u64;
    consumer.acknowledge(&records, AcknowledgeType::Accept).await?;
    consumer.close().await;
    Ok(())
}

pub async fn finish(stage: &Stage, site: Site, waiting: &mut BTreeSet<Bytes>) {
    let what = format!("the jobs {waiting:?} at {site:?}");
    let work = async {
        while !waiting.is_empty() {
            take_some(stage, site, waiting).await;
        }
    };
    stage.step(&what, work).await;
}

/// Waits until the standby has the primary's start offset.
pub async fn await_position(stage: &Stage, standby: Site) {
    let compare = |admin: Admin| async move {
        let copied = start_offset(&admin).await?;
        let original = start_offset(&stage.admin(standby.other()).await).await?;
        tracing::info!(copied, original, "the start offsets of the queue");
        (copied == original).then_some(())
    };
    stage.retry("the position of the queue", standby, compare).await;
}

async fn start_offset(admin: &Admin) -> Option<Offset> {
    admin.share_group_offsets(QUEUE).await.ok()?.remove(&partition())?.ok()?.start_offset
}
