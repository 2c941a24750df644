//! Blocks of producer ids (KIP-730, Kafka's `ProducerIdControlManager`).

use super::{Controller, ControllerResult, Reply};
use ottla_metadata::record;
use ottla_types::{ApiError, BrokerEpoch, BrokerId, ErrorCode};

/// How many ids a broker gets at once (`ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`).
const BLOCK_SIZE: i64 = 1_000;

impl Controller {
    pub(super) fn allocate_producer_ids(&mut self, id: BrokerId, epoch: BrokerEpoch) -> ControllerResult {
        if let Err(error) = self.check_broker(id, epoch).and_then(|_| self.check_not_restoring()) {
            return ControllerResult::reply(Reply::ProducerIds(Err(error)));
        }
        let from = self.image.next_producer_id().0;
        let Some(to) = from.checked_add(BLOCK_SIZE) else {
            let message = "All producer IDs have been handed out.";
            let error = ApiError::new(ErrorCode::UnknownServerError, message);
            return ControllerResult::reply(Reply::ProducerIds(Err(error)));
        };
        let mut draft = self.draft();
        draft.push(record::ProducerIds { broker_id: id.0, broker_epoch: epoch.0, next_producer_id: to });
        self.finish(draft, Reply::ProducerIds(Ok(from..to)))
    }
}
