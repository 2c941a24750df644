//! Finds out what a mirror would copy, and what would prevent it. Neither cluster is changed.

mod access;
mod capacity;
mod settings;
mod topics;

use super::{MirrorConfig, Patterns, Source, SourceMetadata};
use crate::{Admin, ClientError};
use ottla_protocol::ApiKey;
use std::collections::BTreeMap;

/// Kafka does not report its release, but its highest Fetch version narrows it down.
const RELEASES: [(i16, &str); 8] = [
    (18, "4.1 or later"),
    (17, "3.9 or 4.0"),
    (16, "3.7 or 3.8"),
    (15, "3.5 or 3.6"),
    (13, "3.1 to 3.4"),
    (12, "2.7 to 3.0"),
    (11, "2.3 to 2.6"),
    (10, "2.1 or 2.2"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Note,
    /// The mirror works, but an application may not after its move.
    Warning,
    /// The mirror cannot copy something that is selected.
    Blocker,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    pub source_cluster_id: String,
    pub source_version: String,
    pub source_brokers: usize,
    /// The topics, groups and ACLs that are selected and can be described.
    pub topics: Vec<Topic>,
    pub groups: Vec<String>,
    pub acls: Vec<String>,
    /// Each message, with the names of the things that it applies to.
    pub findings: BTreeMap<(Level, String), Vec<String>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    pub partitions: usize,
    pub replication_factor: usize,
    pub min_insync_replicas: Option<i32>,
    /// The offsets between the start and the end of all partitions.
    pub offsets: i64,
    /// The size of one replica of each partition, if the source reports it.
    pub bytes: Option<u64>,
    /// The settings that the mirror topic receives.
    pub settings: BTreeMap<String, String>,
}

impl Report {
    /// Returns the list of names for the message.
    fn add(&mut self, level: Level, message: impl Into<String>) -> &mut Vec<String> {
        self.findings.entry((level, message.into())).or_default()
    }

    /// Turns an error into a finding, so that the other checks still run.
    fn checked<T>(&mut self, level: Level, what: &str, result: Result<T, ClientError>) -> Option<T> {
        result.map_err(|error| _ = self.add(level, format!("cannot read {what}: {error}"))).ok()
    }
}

struct Check<'a> {
    here: &'a Admin,
    source: &'a Source,
    config: &'a MirrorConfig,
    metadata: &'a SourceMetadata,
    report: Report,
}

/// Checks a mirror into the cluster of `here` that is started with `patterns`.
pub async fn run(
    here: &Admin,
    source: &Source,
    config: &MirrorConfig,
    patterns: &Patterns,
) -> Result<Report, ClientError> {
    let metadata = source.metadata(None).await?;
    let (source_cluster_id, source_brokers) = (metadata.cluster_id.clone(), metadata.brokers.len());
    let report = Report { source_cluster_id, source_brokers, ..Report::default() };
    let mut check = Check { here, source, config, metadata: &metadata, report };
    check.versions().await?;
    if check.is_usable_source().await? {
        check.topics(patterns).await?;
        check.capacity().await?;
        check.broker_settings().await;
        check.groups().await;
        check.acls().await?;
        check.users_and_quotas().await;
    }
    Ok(check.report)
}

async fn feature_level(admin: &Admin) -> Result<Option<i16>, ClientError> {
    let features = admin.describe_features().await?;
    Ok(features
        .iter()
        .find(|feature| feature.name == "ottla.metadata.version")
        .map(|feature| feature.finalized))
}

impl Check<'_> {
    async fn versions(&mut self) -> Result<(), ClientError> {
        if feature_level(self.here).await?.is_none() {
            self.report.add(Level::Blocker, "the destination is not an Ottla cluster with mirrors");
        }
        let (_, fetch) = self.source.admin().client().any().await?.offered(ApiKey::Fetch).unwrap_or_default();
        let release =
            RELEASES.iter().find(|(version, _)| fetch >= *version).map_or("2.0 or earlier", |it| it.1);
        self.report.source_version = match feature_level(self.source.admin()).await? {
            Some(level) => format!("Ottla with ottla.metadata.version {level}"),
            None => format!("the protocol of Kafka {release}"),
        };
        match fetch {
            ..10 => _ = self.report.add(Level::Blocker, "the source is older than Kafka 2.1"),
            10..12 => _ = self.report.add(Level::Warning, "a source before Kafka 2.7 is untested"),
            _ => {}
        }
        Ok(())
    }

    /// Checks the source's identity, and the address of each of its brokers.
    async fn is_usable_source(&mut self) -> Result<bool, ClientError> {
        let (found, mut blockers) = (&self.metadata.cluster_id, Vec::new());
        if let Some(expected) = self.config.source_cluster_id.as_ref().filter(|expected| *expected != found) {
            blockers.push(format!("source.cluster.id is {expected}, but the source is cluster {found}"));
        }
        if self.here.describe_cluster().await?.cluster_id == *found {
            blockers.push("the source has the id of this cluster".to_owned());
        }
        let client = self.source.admin().client();
        let connections =
            futures::future::join_all(self.metadata.brokers.keys().map(|id| client.broker(*id))).await;
        blockers.extend(connections.into_iter().filter_map(|connection| Some(connection.err()?.to_string())));
        for blocker in &blockers {
            self.report.add(Level::Blocker, blocker);
        }
        Ok(blockers.is_empty())
    }
}
