//! Watches a job queue from outside, as an autoscaler does.

use super::GROUP;
use crate::history::SharedHistory;
use crate::invariants::queues::counts::Expectation;
use crate::invariants::queues::idleness::Idleness;
use crate::network::address;
use crate::scenario::{JobQueue, Scenario};
use crate::system::now_ms;
use crate::workload::session::{Target, client_options, sleep_ms};
use ottla_client::{Admin, Client, ShareOffset};
use ottla_types::TopicIdPartition;
use rand::random_range;
use std::collections::BTreeMap;

const SAMPLE_INTERVAL_MS: u64 = 100;
const DESCRIBE_INTERVAL_MS: u64 = 250;

#[derive(Clone)]
pub struct Observer {
    pub scenario: Scenario,
    pub jobs: JobQueue,
    pub history: SharedHistory,
}

impl Observer {
    /// The declaration alone must give the queue a start offset in every partition.
    pub async fn await_subscription(&self) {
        loop {
            let described = self.describe().await.unwrap_or_default();
            let started = described.values().filter(|offset| offset.start_offset.is_some()).count();
            if started == self.partitions().len() {
                return;
            }
            assert!(now_ms() < self.jobs.first_fault_ms, "a declared queue has no state: {described:?}");
            sleep_ms(SAMPLE_INTERVAL_MS).await;
        }
    }

    pub async fn watch_idleness(self) {
        let mut idleness = Idleness::default();
        loop {
            sleep_ms(SAMPLE_INTERVAL_MS).await;
            let partitions = self.partitions();
            idleness.sample(&self.history.lock(), &self.jobs, &partitions);
        }
    }

    pub async fn watch_counts(self) {
        loop {
            sleep_ms(DESCRIBE_INTERVAL_MS).await;
            let expect = |id| Expectation::of(&self.history.lock(), id, self.jobs.is_ordered);
            let expectations: Vec<_> = self.partitions().into_iter().filter_map(expect).collect();
            if expectations.is_empty() {
                continue;
            }
            let described = self.describe().await.unwrap_or_default();
            for expected in expectations {
                expected.check(&mut self.history.lock(), described.get(&expected.id.partition));
            }
        }
    }

    fn partitions(&self) -> Vec<TopicIdPartition> {
        let targets = Target::named(&self.history.lock().image, self.scenario.queue_topic());
        targets.iter().map(|target| target.id).collect()
    }

    /// Leaves out the partitions that have an error.
    async fn describe(&self) -> Option<BTreeMap<i32, ShareOffset>> {
        let bootstrap = address(random_range(1..=self.scenario.shape.brokers)).to_string();
        let admin = Admin::new(Client::connect(&bootstrap, client_options()).await.ok()?);
        let described = admin.share_group_offsets(GROUP).await;
        tracing::debug!(?described, "described the queue");
        let partitions = described.ok()?.into_iter();
        Some(partitions.filter_map(|(name, offset)| Some((name.partition, offset.ok()?))).collect())
    }
}
