//! Compares the sizes and the durability of the source's topics with what this cluster offers.

use super::Check;
use super::Level::{Blocker, Warning};
use crate::{Admin, ClientError, ConfigResource, LogDir, NewTopic, ResourceKind};
use ottla_types::ErrorCode;
use std::collections::BTreeMap;

/// The creation of this topic is validated, to learn the replication factor that the controller would choose.
const PROBE_TOPIC: &str = "ottla-mirror-check";

async fn log_dirs(admin: &Admin) -> Result<Vec<LogDir>, ClientError> {
    let mut dirs = Vec::new();
    for broker in admin.client().broker_ids().await? {
        dirs.extend(admin.describe_log_dirs(broker, None).await?);
    }
    Ok(dirs)
}

impl Check<'_> {
    pub(super) async fn capacity(&mut self) -> Result<(), ClientError> {
        self.sizes().await;
        if let Some(replicas) = self.replication_factor().await? {
            self.durability(replicas).await;
            self.free_space(replicas).await;
        }
        Ok(())
    }

    async fn sizes(&mut self) {
        let dirs = self.report.checked(Warning, "the source's sizes", log_dirs(self.source.admin()).await);
        let mut sizes: BTreeMap<String, BTreeMap<i32, u64>> = BTreeMap::new();
        for replica in dirs.into_iter().flatten().flat_map(|dir| dir.replicas) {
            let largest = sizes.entry(replica.topic).or_default().entry(replica.partition).or_default();
            *largest = u64::try_from(replica.bytes).unwrap_or(0).max(*largest);
        }
        for topic in &mut self.report.topics {
            topic.bytes = sizes.get(&topic.name).map(|partitions| partitions.values().sum());
        }
    }

    async fn replication_factor(&mut self) -> Result<Option<usize>, ClientError> {
        let replication_factor = Some(self.config.replication_factor).filter(|replicas| *replicas > 0);
        let probe = NewTopic { name: PROBE_TOPIC.to_owned(), replication_factor, ..NewTopic::default() };
        match self.here.create_topics(&[probe], true).await?.pop().map(|(_, created)| created).transpose() {
            Ok(created) => return Ok(created.and_then(|topic| topic.replication_factor.try_into().ok())),
            Err(error) if error.code == ErrorCode::InvalidReplicationFactor => {
                self.report.add(Blocker, format!("topics cannot be created here: {error}"))
            }
            Err(error) => {
                self.report.add(Warning, format!("cannot check the replication factor here: {error}"))
            }
        };
        Ok(None)
    }

    async fn min_insync_replicas(&self) -> Result<Option<usize>, ClientError> {
        let name = self.here.client().broker_ids().await?.first().map(i32::to_string).unwrap_or_default();
        let (broker, keys) =
            (ConfigResource { kind: ResourceKind::Broker, name }, ["min.insync.replicas".to_owned()]);
        Ok(self
            .here
            .describe_configs(&broker, Some(&keys), false)
            .await?
            .pop()
            .and_then(|it| it.value?.parse().ok()))
    }

    async fn durability(&mut self, replicas: usize) {
        let minimum = self.min_insync_replicas().await;
        let minimum = self.report.checked(Warning, "min.insync.replicas here", minimum).flatten();
        for topic in self.report.topics.clone() {
            let required = topic.min_insync_replicas.and_then(|it| usize::try_from(it).ok()).unwrap_or(1);
            let pairs = [
                ("the replication factor", topic.replication_factor, replicas),
                (
                    "min.insync.replicas",
                    required.min(topic.replication_factor),
                    minimum.unwrap_or(replicas).min(replicas),
                ),
            ];
            for (what, there, here) in pairs.into_iter().filter(|(_, there, here)| here < there) {
                let message =
                    format!("lower durability, because {what} is {here} here and {there} at the source");
                self.report.add(Warning, message).push(topic.name.clone());
            }
        }
    }

    async fn free_space(&mut self, replicas: usize) {
        let dirs = self.report.checked(Warning, "the free space here", log_dirs(self.here).await);
        let free: Option<u64> =
            dirs.and_then(|dirs| dirs.iter().map(|it| u64::try_from(it.usable_bytes).ok()).sum());
        let needed = self.report.topics.iter().filter_map(|topic| topic.bytes).sum::<u64>() * replicas as u64;
        if let Some(free) = free.filter(|free| *free < needed) {
            let [needed, free] = [needed, free].map(|bytes| bytes / 1_000_000);
            self.report.add(Warning, format!("all replicas take {needed} MB, but {free} MB are free here"));
        }
    }
}
