//! The requests of one share session. All of its partitions belong to one topic.

use crate::invariants::queues::Verdict;
use crate::workload::session::{check, disconnected};
use kafka_protocol::protocol::StrBytes;
use ottla_client::Connection;
use ottla_protocol::newer_messages::share_fetch_response::PartitionData;
use ottla_protocol::newer_messages::{
    share_acknowledge_request as acknowledge, share_fetch_request as fetch,
};
use ottla_types::{ErrorCode, Offset, TopicId};
use rand::{random_bool, random_range};
use std::collections::{BTreeMap, BTreeSet};

pub const GROUP: &str = "workers";
pub const CLOSE_EPOCH: i32 = -1;

/// The acknowledgements of each partition, in the order of their offsets.
pub type Verdicts = BTreeMap<i32, Vec<(Offset, Verdict)>>;

pub struct ShareSession {
    pub connection: Connection,
    pub member: StrBytes,
    pub topic_id: TopicId,
    pub epoch: i32,
    pub partitions: BTreeSet<i32>,
}

/// The two requests have separate types for the same batches.
macro_rules! batches {
    ($request:ident, $verdicts:expr) => {{
        let runs = $verdicts.chunk_by(|a, b| a.0 + 1 == b.0).map(|run| $request::AcknowledgementBatch {
            first_offset: run[0].0,
            last_offset: run[run.len() - 1].0,
            acknowledge_types: run.iter().map(|(_, verdict)| *verdict as i8).collect(),
            ..Default::default()
        });
        runs.collect()
    }};
}

impl ShareSession {
    /// Acknowledges records, and fetches from the `wanted` partitions.
    pub async fn fetch(
        &mut self,
        wanted: BTreeSet<i32>,
        verdicts: &Verdicts,
    ) -> Result<Vec<PartitionData>, ErrorCode> {
        let named: BTreeSet<_> =
            wanted.difference(&self.partitions).chain(verdicts.keys()).copied().collect();
        let partitions = named.into_iter().map(|partition_index| fetch::FetchPartition {
            partition_index,
            acknowledgement_batches: verdicts
                .get(&partition_index)
                .map_or_else(Vec::new, |it| batches!(fetch, it)),
            ..Default::default()
        });
        let (topic_id, forgotten) = (self.topic_id.0, self.partitions.difference(&wanted).copied().collect());
        let request = fetch::ShareFetchRequest {
            group_id: Some(StrBytes::from_static_str(GROUP)),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: 400,
            min_bytes: 1,
            max_bytes: if random_bool(0.2) { random_range(1..500) } else { 1 << 20 },
            max_records: random_range(1..40),
            batch_size: random_range(1..10),
            share_acquire_mode: random_range(0..2),
            topics: vec![fetch::FetchTopic {
                topic_id,
                partitions: partitions.collect(),
                ..Default::default()
            }],
            forgotten_topics_data: vec![fetch::ForgottenTopic {
                topic_id,
                partitions: forgotten,
                ..Default::default()
            }],
            ..Default::default()
        };
        (self.epoch, self.partitions) = (self.epoch + 1, wanted);
        let response = self.connection.send(request).await.map_err(disconnected)?;
        check(response.error_code)?;
        Ok(response.responses.into_iter().flat_map(|topic| topic.partitions).collect())
    }

    /// Returns the partitions whose acknowledgements are confirmed.
    pub async fn acknowledge(&mut self, verdicts: &Verdicts) -> Result<Vec<i32>, ErrorCode> {
        let partitions =
            verdicts.iter().map(|(&partition_index, verdicts)| acknowledge::AcknowledgePartition {
                partition_index,
                acknowledgement_batches: batches!(acknowledge, verdicts),
                ..Default::default()
            });
        let (topic_id, partitions) = (self.topic_id.0, partitions.collect());
        let request = acknowledge::ShareAcknowledgeRequest {
            group_id: Some(StrBytes::from_static_str(GROUP)),
            member_id: Some(self.member.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack: verdicts.values().flatten().any(|(_, verdict)| *verdict == Verdict::Renew),
            topics: vec![acknowledge::AcknowledgeTopic { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        self.epoch += 1;
        let response = self.connection.send(request).await.map_err(disconnected)?;
        check(response.error_code)?;
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        Ok(partitions.filter(|it| it.error_code == 0).map(|it| it.partition_index).collect())
    }
}
