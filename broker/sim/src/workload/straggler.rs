//! A client that has not noticed that coordinators have moved, and keeps asking their former broker.

use super::session::{CoordinatorType, Session, Target, sleep_ms};
use crate::invariants::coordinators::Coordinator;
use crate::system::now_ms;
use kafka_protocol::messages::{DescribeTransactionsRequest, FindCoordinatorRequest};
use kafka_protocol::protocol::StrBytes;
use ottla_coordinator_core::partition_for;
use ottla_types::{BrokerId, ErrorCode, OFFSETS_TOPIC};

pub async fn run(mut session: Session, broker: BrokerId) {
    loop {
        sleep_ms(700).await;
        let expired = session.history.lock().replacements.expired_on(broker);
        for former in expired {
            let sent_ms = now_ms();
            if let Some(api) = served_api(&mut session, former).await {
                session.history.lock().replacements.check_served(former, api, sent_ms);
            }
        }
    }
}

/// Returns the first API in which the broker acts as the coordinator.
async fn served_api(session: &mut Session, former: Coordinator) -> Option<&'static str> {
    let image = session.history.lock().image.clone();
    let partitions = image.topic_by_name(former.topic)?.partitions.len() as i32;
    let mut keys = (0..).map(|index| format!("straggler-{index}"));
    let key = StrBytes::from_string(keys.find(|key| partition_for(key, partitions) == former.partition)?);
    let connection = session.broker(former.broker.0).await?;
    let key_type = if former.topic == OFFSETS_TOPIC {
        if Target::main(&image)[0].fetch_offset(&connection, key.clone(), true).await.is_ok() {
            return Some("OffsetFetch");
        }
        CoordinatorType::Group
    } else {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![key.clone().into()]);
        let described = connection.send(request).await.ok()?;
        if described.transaction_states[0].error_code == ErrorCode::TransactionalIdNotFound.code() {
            return Some("DescribeTransactions");
        }
        CoordinatorType::Transaction
    };
    let request =
        FindCoordinatorRequest::default().with_key_type(key_type as i8).with_coordinator_keys(vec![key]);
    let found = connection.send(request).await.ok()?;
    (found.coordinators[0].node_id.0 == former.broker.0).then_some("FindCoordinator")
}
