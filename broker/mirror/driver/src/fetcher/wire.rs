//! Sends the Fetch requests of one connection to a source, as a `read_uncommitted` consumer.

use super::messages::{arrival_ms, fetch_result, session_request};
use bytes::Bytes;
use kafka_protocol::messages::TopicName;
use ottla_client::{ClientError, Connection};
use ottla_protocol::fetch_response::PartitionData;
use ottla_protocol::{ApiKey, StrBytes};
use ottla_replication_core::FetchResult;
use ottla_replication_core::fetch_session::{FetchPartition, SessionHeader, SessionRequest};
use ottla_types::{ErrorCode, LeaderEpoch, TimestampMs, TopicId, TopicIdPartition};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const LAST_FETCHED_EPOCH_FROM: i16 = 12;
const TAGGED_FIELDS_FROM: i16 = 12;
const TOPIC_IDS_FROM: i16 = 13;
const THROTTLED_PROBES: usize = 20;
const MAX_THROTTLE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct Wire {
    pub connection: Connection,
    /// The name and the source's id of each local topic.
    topics: BTreeMap<TopicId, (TopicName, TopicId)>,
    /// The reverse, with an empty name or a zero id as in a response.
    local_ids: BTreeMap<(TopicName, TopicId), TopicId>,
    max_version: i16,
    pub max_bytes: i32,
    pub throttled_until: Instant,
}

#[derive(Debug)]
pub(super) struct Response {
    pub error: ErrorCode,
    pub session_id: i32,
    /// A throttled response omits partitions that have changed.
    pub is_throttled: bool,
    pub partitions: BTreeMap<TopicIdPartition, (FetchResult, Bytes)>,
    /// See [`PartitionData::arrival_ms`].
    pub arrivals: BTreeMap<TopicIdPartition, TimestampMs>,
}

impl Wire {
    pub fn new(connection: Connection) -> Self {
        let (topics, local_ids) = Default::default();
        Self {
            connection,
            topics,
            local_ids,
            max_version: TOPIC_IDS_FROM,
            max_bytes: 0,
            throttled_until: Instant::now(),
        }
    }

    /// A topic without an id switches all requests to names, at which the source ends the session.
    pub fn introduce(&mut self, local: TopicId, name: &str, source: TopicId) {
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        self.local_ids
            .extend([((name.clone(), TopicId::ZERO), local), ((TopicName::default(), source), local)]);
        self.topics.insert(local, (name, source));
        if source.is_zero() {
            self.max_version = TOPIC_IDS_FROM - 1;
        }
    }

    /// True if the source cannot tell that a topic was created again, because requests have only its name.
    pub fn uses_names(&self) -> bool {
        self.connection.version(ApiKey::Fetch, self.max_version) != Ok(TOPIC_IDS_FROM)
    }

    /// Fetches outside the session and without waiting for records, and sits out the source's throttling.
    pub async fn probe(
        &mut self,
        partitions: Vec<(TopicIdPartition, FetchPartition)>,
    ) -> Result<Response, ClientError> {
        let (request, mut attempts) =
            (SessionRequest { header: SessionHeader::LEGACY, partitions, forgotten: Vec::new() }, 0);
        loop {
            let response = self.fetch(request.clone(), Duration::ZERO, None).await?;
            self.until_unthrottled().await;
            attempts += 1;
            if !response.is_throttled || !response.partitions.is_empty() || attempts == THROTTLED_PROBES {
                return Ok(response);
            }
        }
    }

    /// The source reads no request of any kind until then.
    pub async fn until_unthrottled(&self) {
        if Instant::now() < self.throttled_until {
            tokio::time::sleep_until(self.throttled_until).await;
        }
    }

    pub async fn fetch(
        &mut self,
        mut request: SessionRequest<TopicIdPartition>,
        wait: Duration,
        paced_bytes: Option<i32>,
    ) -> Result<Response, ClientError> {
        self.until_unthrottled().await;
        let version = self.connection.version(ApiKey::Fetch, self.max_version)?;
        if version < LAST_FETCHED_EPOCH_FROM {
            request
                .partitions
                .iter_mut()
                .for_each(|(_, position)| position.last_fetched_epoch = LeaderEpoch::NONE);
        }
        let mut request = session_request(&request, |id| self.topics[&id].clone())
            .with_max_wait_ms(wait.as_millis() as i32)
            .with_min_bytes(1)
            .with_max_bytes(self.max_bytes.min(paced_bytes.unwrap_or(i32::MAX)));
        if version >= TAGGED_FIELDS_FROM {
            request.unknown_tagged_fields.insert(PartitionData::ARRIVAL_TAG, Bytes::new());
        }
        let response = self.connection.send_with(request, version, wait).await?;
        let throttle = Duration::from_millis(response.throttle_time_ms.max(0).unsigned_abs().into());
        self.throttled_until = Instant::now() + throttle.min(MAX_THROTTLE);
        let mut partitions = BTreeMap::new();
        let mut arrivals = BTreeMap::new();
        for topic in response.responses {
            let Some(&topic_id) = self.local_ids.get(&(topic.topic, TopicId(topic.topic_id))) else {
                continue;
            };
            for data in topic.partitions {
                let mut result = fetch_result(&data);
                // A referral to a follower has no records, and must not be taken for a gap.
                if data.preferred_read_replica.0 >= 0 {
                    result.error = ErrorCode::ReplicaNotAvailable;
                }
                let id = TopicIdPartition { topic_id, partition: data.partition_index };
                arrivals.extend(arrival_ms(&data).map(|time_ms| (id, time_ms)));
                partitions.insert(id, (result, data.records.unwrap_or_default()));
            }
        }
        let error = ErrorCode::from_code(response.error_code);
        Ok(Response {
            error,
            session_id: response.session_id,
            is_throttled: !throttle.is_zero(),
            partitions,
            arrivals,
        })
    }
}
