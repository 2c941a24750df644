//! Restores a new cluster from its bucket, and reads all that it then has.

use super::consumer::{self, Isolation};
use super::session::{
    COMPACTED_TOPIC, CoordinatorType, MAIN_TOPIC, Session, TRIMMED_TOPIC, Target, client_options, sleep_ms,
};
use super::transactions;
use crate::history::SharedHistory;
use crate::invariants::backup::{self, Restored, RestoredLog};
use crate::invariants::transactions::isolation::AbortedFilter;
use crate::records::{RecordId, next_offset, parse};
use crate::scenario::Scenario;
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_client::{Admin, Client, ClientError};
use ottla_types::tier::{Restore, RestoreMode, RestorePlan, RestoreState};
use ottla_types::{Offset, ProducerId};
use rand::random_bool;

const EARLIEST: i64 = -2;

/// `history` is that of the source. See [`backup::check`] for `promised_ms`.
pub async fn run(scenario: Scenario, history: SharedHistory, promised_ms: u64) {
    let mut session = Session::new(scenario.shape.brokers, history.clone());
    let mode = if random_bool(0.5) { RestoreMode::Drill } else { RestoreMode::TakeOver };
    let request = Restore { force: true, ..Restore::new(None, mode) };
    let plan = loop {
        match restore(&session, request.clone()).await {
            Ok(RestoreState::Finished(plan)) => break plan,
            Ok(RestoreState::Running {}) => {}
            Ok(other) => panic!("the restore has ended with {other:?}"),
            Err(error) => tracing::info!(%error, "the restore is repeated"),
        }
        sleep_ms(200).await;
    };
    tracing::info!(?plan, "the cluster is restored");
    assert!(plan.moment.is_some() && plan.damaged_partitions == 0, "the backup is not whole: {plan:?}");

    let mut restored = Restored::default();
    let image = history.lock().image.clone();
    for target in
        [MAIN_TOPIC, TRIMMED_TOPIC, COMPACTED_TOPIC].map(|name| Target::named(&image, name)).concat()
    {
        let mut log = RestoredLog { is_compacted: target.is_compacted(), ..RestoredLog::default() };
        while has(&plan, &target) && read(&mut session, &target, &mut log).await.is_none() {
            session.forget_leader(&target);
            sleep_ms(100).await;
        }
        restored.logs.insert(target.id, log);
    }
    for member in 0..transactions::MEMBERS {
        let input = transactions::input_of(&image, member);
        restored.offsets.push(fetch_offset(session.fork(), &input, member).await);
    }
    backup::check(&mut history.lock(), &restored, promised_ms);
}

async fn restore(session: &Session, request: Restore) -> Result<RestoreState, ClientError> {
    Admin::new(Client::connect(&session.address(1), client_options()).await?).restore(request).await
}

fn has(plan: &RestorePlan, target: &Target) -> bool {
    let mut topics = plan.topics.iter();
    topics.any(|topic| topic.name == target.topic.as_str() && topic.partitions > target.id.partition as usize)
}

async fn read(session: &mut Session, target: &Target, log: &mut RestoredLog) -> Option<()> {
    let (leader, epoch) = session.leader(target).await?;
    let partition =
        ListOffsetsPartition::default().with_partition_index(target.id.partition).with_timestamp(EARLIEST);
    let topic = ListOffsetsTopic::default().with_name(target.topic.clone()).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    let found = leader.send(request).await.ok()?.topics.pop()?.partitions.pop();
    log.start = found.filter(|found| found.error_code == 0)?.offset;
    (log.records, log.visible) = (Vec::new(), Vec::new());
    let mut position = log.start;
    loop {
        let response = consumer::request(&leader, epoch, target, position, Isolation::ReadCommitted, 100);
        let response = response.await.filter(|response| response.error_code == 0)?;
        log.high_watermark = response.high_watermark;
        let listed = response.aborted_transactions.unwrap_or_default().into_iter();
        let mut filter = AbortedFilter::new(listed.map(|it| (ProducerId(it.producer_id.0), it.first_offset)));
        let bytes = response.records.unwrap_or_default();
        for record in parse(bytes.clone()).into_iter().filter(|record| record.offset >= position) {
            log.records.push(record);
            if !filter.is_aborted(record) && !matches!(record.id, RecordId::Marker { .. }) {
                log.visible.push(record);
            }
        }
        position = next_offset(bytes).unwrap_or(position);
        if position >= log.high_watermark {
            return Some(());
        }
    }
}

async fn fetch_offset(mut session: Session, input: &Target, member: usize) -> Offset {
    let group = transactions::name_of(member);
    loop {
        if let Some(coordinator) = session.find_coordinator(CoordinatorType::Group, group.clone()).await
            && let Ok(offset) = input.fetch_offset(&coordinator, group.clone(), true).await
        {
            return offset.max(0);
        }
        sleep_ms(100).await;
    }
}
