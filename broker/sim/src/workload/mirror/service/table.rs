//! Writes the compacted topic, and knows the latest value of each key.

use super::{TOPIC, partition};
use crate::network::Site;
use crate::system::{START_WALL_MS, now_ms};
use crate::workload::mirror::{Stage, producer};
use crate::workload::session::sleep_ms;
use bytes::Bytes;
use ottla_client::{Admin, Batches, Isolation};
use ottla_records::{BuilderOptions, RecordBatchBuilder};
use rand::{random_bool, random_range};
use std::collections::{BTreeMap, BTreeSet};

const KEYS: u32 = 8;
const MAX_BATCH_BYTES: usize = 1 << 16;

#[derive(Clone, Default)]
pub struct Table {
    values: BTreeMap<Bytes, Bytes>,
    /// A job is a key that is written only once, so that compaction keeps it.
    pub waiting_jobs: BTreeSet<Bytes>,
}

impl Table {
    /// Sets and deletes keys, and adds jobs, for long enough that the cleaner removes some of those records.
    pub async fn update(&mut self, stage: &Stage, site: Site) {
        let producer_id = (1 << 40) + now_ms() as i64;
        let count = random_range(4..20);
        for sequence in 0..count {
            let unique = Bytes::from(format!("{producer_id}-{sequence}"));
            // A copy that has the last job has all earlier records too.
            let is_job = sequence + 1 == count || random_bool(0.3);
            let key = if is_job { unique.clone() } else { random_range(0..KEYS).to_string().into() };
            let value = (is_job || random_bool(0.6)).then_some(unique);
            let options =
                BuilderOptions { producer: Some((producer_id, 0, sequence)), ..BuilderOptions::default() };
            let mut batch = RecordBatchBuilder::new(options);
            batch
                .append(START_WALL_MS + now_ms() as i64, Some(&key), value.as_deref(), &[])
                .expect("it is small");
            stage.step("a write to the table", write(stage, site, batch.build())).await;
            self.waiting_jobs.extend(is_job.then(|| key.clone()));
            apply(&mut self.values, key, value);
            sleep_ms(random_range(0..400)).await;
        }
    }

    /// One reading proves no difference, because the cleaner can remove a tombstone meanwhile.
    pub async fn await_equal(&self, stage: &Stage, site: Site) {
        let compare = |admin: Admin| async move {
            let found = read(&admin).await?;
            let missing: Vec<_> =
                self.values.iter().filter(|(key, value)| found.get(*key) != Some(value)).collect();
            let surplus: Vec<_> = found.keys().filter(|key| !self.values.contains_key(*key)).collect();
            tracing::info!(?site, ?missing, ?surplus, "read the table");
            (found == self.values).then_some(())
        };
        stage.retry("the latest value of each key", site, compare).await;
    }
}

fn apply(values: &mut BTreeMap<Bytes, Bytes>, key: Bytes, value: Option<Bytes>) {
    match value {
        Some(value) => values.insert(key, value),
        None => values.remove(&key),
    };
}

async fn write(stage: &Stage, site: Site, batch: Bytes) {
    let mut session = stage.session(site);
    let target = stage.targets(site, TOPIC).remove(0);
    while let Err(error) = producer::send(&mut session, &target, None, batch.clone()).await {
        assert!(producer::is_temporary(error), "a write to the table at {site:?} received {error}");
        sleep_ms(100).await;
    }
}

async fn read(admin: &Admin) -> Option<BTreeMap<Bytes, Bytes>> {
    let at = partition();
    let range = admin.log_range(&at, Isolation::ReadUncommitted).await.ok()?;
    let mut batches = Batches::new(admin, &at, range, Isolation::ReadUncommitted);
    let mut values = BTreeMap::new();
    while let Some((batch, _)) = batches.next_with_aborted().await.ok()? {
        if batch.header.record_count == 0 {
            continue;
        }
        assert!(!batch.header.is_control(), "a topic without transactions has a marker");
        for record in batch.records(MAX_BATCH_BYTES).expect("the batch is whole") {
            let record = record.expect("the record is whole");
            apply(&mut values, record.key.expect("each record has a key"), record.value);
        }
    }
    Some(values)
}
