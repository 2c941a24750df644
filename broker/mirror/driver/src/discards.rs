//! Measures the records that a failback or a recovery would discard, and ends the transactions that wrote them.

use super::Mirrors;
use super::admin::in_time;
use super::link::source_error;
use super::topics::{Selection, Survey};
use ottla_metadata::{Image, Mirrored};
use ottla_mirror_core::handover::{Discard, Permission, check_discards, permission_to_discard};
use ottla_types::mirror::{FailureCause, HandoverReport};
use ottla_types::{ApiError, BrokerId, Offset, TopicId, TopicIdPartition, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

const ABORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The abort markers of a stop, and its reset marker below metadata version 6.
fn own_markers(copy: &Mirrored) -> Offset {
    copy.partition.aborted.len() as Offset + Offset::from(copy.partition.writable_epoch.is_none())
}

impl Survey {
    /// The first offset of the transactions that the source has aborted when it stopped copying this cluster.
    async fn aborted_at_stop(&self, image: &Image) -> Result<BTreeMap<TopicPartition, Offset>, ApiError> {
        let mut mirrors = self.source.admin().mirrors().await.map_err(source_error)?;
        mirrors.retain(|mirror| mirror.source_cluster_id == image.cluster_id());
        let mut firsts = BTreeMap::new();
        for topic in mirrors.iter().flat_map(|mirror| &mirror.topics) {
            for partition in &topic.partitions {
                let first = partition.aborted.iter().map(|transaction| transaction.first_offset).min();
                firsts.extend(
                    first.map(|first| (TopicPartition::new(&topic.name, partition.partition), first)),
                );
            }
        }
        Ok(firsts)
    }
}

impl Mirrors {
    /// Also limits each truncation in `demoted` to what was checked. The leaders compare again once they are read-only.
    pub(super) async fn check_failback(
        &self,
        image: &Image,
        survey: &Survey,
        demoted: &mut Selection,
        truncates: bool,
        consent: Option<&str>,
    ) -> Result<HandoverReport, ApiError> {
        let is_reversal = demoted.values().flatten().any(|shared| !shared.undoes_stop(image));
        let aborted =
            if is_reversal { in_time(survey.aborted_at_stop(image)).await? } else { BTreeMap::new() };
        let mut discards = BTreeMap::new();
        for (name, shared) in demoted.iter() {
            let Some((shared, topic)) = shared.as_ref().zip(image.topic_by_name(name)) else { continue };
            let permission = permission_to_discard(image, shared, survey.origins.get(name));
            let policy = image.topic_value(
                name,
                "cleanup.policy",
                BrokerId::NONE,
                &self.broker.config.static_settings,
            );
            let is_copied_anew =
                policy.is_some_and(|policy| policy.contains("compact")) && !shared.keeps_shared_part(image);
            let undoes_stop = shared.undoes_stop(image);
            for index in 0..topic.partitions.len() {
                let id = TopicIdPartition { topic_id: topic.id, partition: index as i32 };
                let start = shared.ends.get(index).map_or(0, |end| end.offset);
                let markers = image.mirrored(id).filter(|_| undoes_stop).as_ref().map_or(0, own_markers);
                let at = TopicPartition::new(name, id.partition);
                let aborted_from = aborted.get(&at).copied().filter(|_| !undoes_stop);
                discards.insert(
                    id,
                    Discard { at, start, end: None, markers, is_copied_anew, aborted_from, permission },
                );
            }
        }
        let discards = self.with_ends(discards).await;
        for of_topic in discards.chunk_by(|first, second| first.at.topic == second.at.topic) {
            if of_topic[0].permission != Permission::Granted
                && let Some(Some(shared)) = demoted.get_mut(&of_topic[0].at.topic)
            {
                shared.consented_ends = of_topic.iter().map(|discard| discard.end.unwrap_or(0)).collect();
                shared.may_truncate &= of_topic.iter().any(|discard| discard.end > Some(discard.start));
            }
        }
        Ok(check_discards(image.cluster_id(), &discards, truncates, consent))
    }

    pub(super) async fn check_recovery(
        &self,
        image: &Image,
        topics: &[TopicId],
        consent: Option<&str>,
    ) -> HandoverReport {
        let mut discards = BTreeMap::new();
        for (topic, copy) in topics.iter().filter_map(|id| image.topic(*id).zip(image.mirror_topic(*id))) {
            for partition in copy.partitions.values() {
                let Some(failure) = partition.to_failure() else { continue };
                let Some(start) = failure.truncate_to else { continue };
                // After a missed tombstone, the source has all that it has not deleted on purpose.
                let is_at_source =
                    failure.cause == FailureCause::MissedTombstone && partition.kept_below == 0;
                let discard = Discard {
                    at: TopicPartition::new(&*topic.name, partition.partition),
                    start,
                    end: None,
                    markers: 0,
                    aborted_from: None,
                    is_copied_anew: start > 0
                        && copy.record.tombstone_retention_ms.is_some()
                        && !partition.is_shared_part_whole,
                    permission: if is_at_source { Permission::Granted } else { Permission::NeedsConsent },
                };
                discards.insert(partition.id(), discard);
            }
        }
        check_discards(image.cluster_id(), &self.with_ends(discards).await, true, consent)
    }

    async fn with_ends(&self, discards: BTreeMap<TopicIdPartition, Discard>) -> Vec<Discard> {
        let ends = self.broker.lag.high_watermarks(discards.keys().copied().collect()).await;
        let mut measured: Vec<_> = discards
            .into_iter()
            .map(|(id, discard)| Discard { end: ends.get(&id).copied(), ..discard })
            .collect();
        measured.sort_by(|first, second| first.at.cmp(&second.at));
        measured
    }

    /// A commit would otherwise succeed, although the topics have become copies without its records. Returns warnings.
    pub(super) async fn abort_transactions(&self, topics: &[String]) -> Vec<String> {
        let abort = async { self.broker.own_cluster().await?.abort_transactions_in(topics).await };
        let error = match tokio::time::timeout(ABORT_TIMEOUT, Box::pin(abort)).await {
            Ok(Ok(ids)) => {
                return ids.iter().map(|id| format!("aborted the open transaction {id:?}")).collect();
            }
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        vec![format!("cannot check for open transactions in these topics; repeat the command: {error}")]
    }
}
