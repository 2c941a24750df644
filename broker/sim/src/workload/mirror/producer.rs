//! The producers without transactions. Each has one batch in flight.

use super::Stage;
use super::applications::Deployment;
use crate::coverage::Path;
use crate::invariants::mirrors::ledger::Ledger;
use crate::network::Site;
use crate::records::{NewBatch, RecordId, Timing};
use crate::workload::session::{Session, Target, check, disconnected, sleep_ms};
use bytes::Bytes;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::protocol::{Decodable, StrBytes};
use ottla_protocol::RequestBody;
use ottla_protocol::produce_request::{PartitionRecords, ProduceRequest, TopicRecords};
use ottla_types::{ErrorCode, Offset};
use rand::random_range;
use std::ops::Range;
use std::time::Duration;

/// This version of Produce adds its partition to the transaction (KIP-890).
const VERSION: i16 = 12;
/// Identifies the records of producers that are not idempotent.
const PLAIN: u32 = u32::MAX;

/// Every deployment uses the same producer ids and sequences. Producer 0 writes only one batch, which a
/// partition that remembers the source's producers takes for a duplicate.
pub async fn run_idempotent(deployment: Deployment, index: u32, target: Target) {
    let Deployment { stage, site, generation, .. } = &deployment;
    let (mut session, mut sequences) = (stage.session(*site), 0..1);
    while sequences.start == 0 || index > 0 && !deployment.is_ending() {
        let batch = new_batch(generation * 10 + index, sequences.clone());
        let offset = loop {
            match send(&mut session, &target, None, batch.encode_as(index)).await {
                Ok(offset) => break offset,
                Err(error) if is_temporary(error) => sleep_ms(100).await,
                Err(error) => panic!("producer {index} at {site:?} received {error} for {sequences:?}"),
            }
        };
        stage.sides(*site, &target, |ledger, _| is_committed_once(ledger, &batch, offset));
        sequences = sequences.end..sequences.end + random_range(1..4);
        sleep_ms(random_range(1..400)).await;
    }
}

fn is_committed_once(ledger: &Ledger, batch: &NewBatch, offset: Offset) {
    let (name, id) =
        (&ledger.name, RecordId::Produced { producer: batch.producer, sequence: batch.sequences.start });
    let found = ledger.committed.get(&offset).map(|record| record.id);
    assert!(found == Some(id), "{name} has acknowledged {id:?} at offset {offset}, which has {found:?}");
    // As in Kafka, a replica that starts after a batch cannot recognize its retry.
    let copies = ledger.committed.range(ledger.log_start_offset..).filter(|(_, record)| record.id == id);
    assert!(copies.count() <= 1, "{name} has {id:?} twice");
}

/// Writes until it is aborted, and never retries.
pub async fn run_plain(mut session: Session, target: Target) {
    for first in (0..).step_by(2) {
        let batch = new_batch(PLAIN, first..first + random_range(1..=2));
        let _ = send(&mut session, &target, None, batch.encode()).await;
        sleep_ms(random_range(20..300)).await;
    }
}

/// Tries to write whenever the partition is read-only. The ledger fails the run if a leader appends the record.
pub async fn intrude(stage: Stage, site: Site, target: Target) {
    let mut session = stage.session(site);
    for sequence in 0..u32::MAX {
        sleep_ms(random_range(1..600)).await;
        if !stage.sides(site, &target, |ledger, _| ledger.is_writable()) {
            let batch = new_batch(PLAIN, sequence..sequence + 1).encode();
            if send(&mut session, &target, None, batch).await == Err(ErrorCode::PolicyViolation) {
                stage.count(Path::MirrorRefusedWrite);
            }
        }
    }
}

fn new_batch(producer: u32, sequences: Range<u32>) -> NewBatch {
    let (is_idempotent, timing) = (producer != PLAIN, Timing::new(0, 0));
    NewBatch { producer, sequences, is_idempotent, record_bytes: 8, timing, updates: Vec::new() }
}

/// Whether an application that waits for its topic to become writable tries again.
pub fn is_temporary(error: ErrorCode) -> bool {
    error.is_retriable() || matches!(error, ErrorCode::PolicyViolation | ErrorCode::ConcurrentTransactions)
}

/// Makes one attempt with `acks=all`, and returns the base offset.
pub async fn send(
    session: &mut Session,
    target: &Target,
    transactional_id: Option<StrBytes>,
    batch: Bytes,
) -> Result<Offset, ErrorCode> {
    let (leader, _) = session.leader(target).await.ok_or(ErrorCode::LeaderNotAvailable)?;
    let partitions = vec![PartitionRecords { index: target.id.partition, records: Some(batch) }];
    let topics =
        vec![TopicRecords { name: target.topic.0.clone(), topic_id: target.id.topic_id.0, partitions }];
    let request =
        RequestBody::Produce(ProduceRequest { transactional_id, acks: -1, timeout_ms: 1_000, topics });
    let response = leader.exchange(&request, VERSION, Duration::from_secs(2)).await;
    let result = response.map_err(disconnected).and_then(|mut body| {
        let response = ProduceResponse::decode(&mut body, VERSION).expect("the response is well-formed");
        let partition = &response.responses[0].partition_responses[0];
        check(partition.error_code).map(|()| partition.base_offset)
    });
    tracing::debug!(site = ?session.site, topic = target.topic.as_str(), target.id.partition, ?result, "produced");
    result.inspect_err(|_| session.forget_leader(target))
}
