//! Checks the names and settings of the source's topics, and reads the first batch of each partition.

use super::Level::{Blocker, Note, Warning};
use super::{Check, Topic};
use crate::mirror::{Patterns, StartPosition};
use crate::reader;
use crate::{ClientError, Isolation, OffsetSpec};
use futures::{StreamExt, stream};
use ottla_records::{BatchError, BatchHeader};
use ottla_types::{ErrorCode, Offset, TopicPartition, is_internal_topic};
use std::collections::BTreeSet;

const CONCURRENT_FETCHES: usize = 8;

impl Check<'_> {
    pub(super) async fn topics(&mut self, patterns: &Patterns) -> Result<(), ClientError> {
        for (name, topic) in self.metadata.topics.iter().filter(|(name, _)| !is_internal_topic(name)) {
            let name = name.clone();
            match topic {
                _ if name.starts_with("__")
                    && patterns.matches(&name)
                    && !self.config.selects_topic(&name) =>
                {
                    let message = "topics that topics.exclude leaves at the source, although an application may need them";
                    self.report.add(super::Level::Warning, message).push(name);
                }
                _ if !(self.config.selects_topic(&name) && patterns.matches(&name)) => {
                    self.report.add(Note, "topics that are not selected").push(name);
                }
                Err(code) => {
                    self.report.add(Blocker, format!("topics that cannot be described ({code})")).push(name)
                }
                Ok(topic) => {
                    let (partitions, replication_factor) = (topic.leaders.len(), topic.replication_factor);
                    self.report.topics.push(Topic {
                        name,
                        partitions,
                        replication_factor,
                        ..Topic::default()
                    });
                }
            }
        }
        if self.report.topics.is_empty() {
            self.report.add(Warning, "no topic is selected; the source hides those without Read or Describe");
        }
        self.names().await?;
        self.settings().await?;
        self.records().await;
        Ok(())
    }

    pub(super) fn topic_names(&self) -> Vec<String> {
        self.report.topics.iter().map(|topic| topic.name.clone()).collect()
    }

    async fn names(&mut self) -> Result<(), ClientError> {
        // Names that differ only in dots and underscores collide.
        let existing = self.here.list_topics().await?.into_iter();
        let existing: BTreeSet<_> = existing.map(|topic| topic.name.replace('.', "_")).collect();
        let mut taken = self.topic_names();
        taken.retain(|name| existing.contains(&name.replace('.', "_")));
        if taken.is_empty() {
            return Ok(());
        }
        let own_id = self.here.describe_cluster().await?.cluster_id;
        let ours = self.here.topic_origins().await.into_iter().flatten();
        let theirs = self.source.origins().await.into_iter().flatten();
        let related: Vec<_> = (ours.filter(|origin| origin.source_cluster_id == self.metadata.cluster_id))
            .chain(theirs.filter(|origin| origin.source_cluster_id == own_id))
            .collect();
        for name in taken {
            if related.iter().any(|origin| origin.name == name) {
                self.report.add(Note, "topics that are or were mirrored between these clusters").push(name);
            } else {
                self.report
                    .add(Blocker, "topics whose names are taken here (delete or exclude them)")
                    .push(name);
            }
        }
        Ok(())
    }

    async fn settings(&mut self) -> Result<(), ClientError> {
        let mut all = self.source.settings(self.config, &self.topic_names()).await?;
        for (index, name) in self.topic_names().into_iter().enumerate() {
            match all
                .remove(&name)
                .map_or(Err(ErrorCode::UnknownServerError), |it| it.map_err(|error| error.code))
            {
                Ok(settings) => {
                    settings
                        .refused
                        .iter()
                        .for_each(|reason| self.report.add(Warning, reason).push(name.clone()));
                    let topic = &mut self.report.topics[index];
                    (topic.settings, topic.min_insync_replicas) =
                        (settings.copied, settings.min_insync_replicas);
                }
                Err(code) => self.report.add(Blocker, format!("DescribeConfigs fails ({code})")).push(name),
            }
        }
        Ok(())
    }

    async fn records(&mut self) {
        let of_topic = |topic: &Topic| -> Vec<_> {
            (0..topic.partitions as i32).map(|index| TopicPartition::new(&topic.name, index)).collect()
        };
        let partitions: Vec<_> = self.report.topics.iter().flat_map(of_topic).collect();
        let first = match self.config.start {
            StartPosition::Earliest => OffsetSpec::Earliest,
            StartPosition::Latest => OffsetSpec::Latest,
            StartPosition::At(time) => OffsetSpec::Timestamp(time),
        };
        let list = |spec| self.source.offsets(self.metadata, &partitions, spec, Isolation::ReadUncommitted);
        let (starts, ends) = (list(first).await, list(OffsetSpec::Latest).await);
        let probes = stream::iter(&partitions).map(|at| self.probe(at, starts[at], ends[at]));
        let results: Vec<_> = probes.buffered(CONCURRENT_FETCHES).collect().await;
        for (at, result) in partitions.iter().zip(results) {
            match (result, self.report.topics.binary_search_by_key(&&at.topic, |topic| &topic.name)) {
                (Ok(offsets), Ok(index)) => self.report.topics[index].offsets += offsets,
                (Ok(_), Err(_)) => {}
                (Err(message), _) => self.report.add(Blocker, message).push(at.to_string()),
            }
        }
    }

    /// Returns the number of offsets to copy, or the reason why the copy cannot begin.
    async fn probe(
        &self,
        at: &TopicPartition,
        start: Result<Offset, ErrorCode>,
        end: Result<Offset, ErrorCode>,
    ) -> Result<i64, String> {
        let failed = |code| format!("Read fails ({code})");
        let (start, end) = (start.map_err(failed)?, end.map_err(failed)?);
        let range = if start < 0 { end..end } else { start..end };
        let records = match reader::fetch(
            self.source.admin().client(),
            at,
            &range,
            Isolation::ReadUncommitted,
            1,
        )
        .await
        {
            Ok(data) => data.records,
            // Retention has removed the batch, and the permission was checked before that.
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => None,
            Err(error) => return Err(error.code().map_or_else(|| error.to_string(), failed)),
        };
        match BatchHeader::parse(&records.unwrap_or_default()) {
            Err(BatchError::OldFormat { magic }) => Err(format!(
                "records in the old message format v{magic} (delete them, or set ottla.mirror.start)"
            )),
            _ => Ok(range.end - range.start),
        }
    }
}
