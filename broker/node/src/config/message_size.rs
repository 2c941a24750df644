//! Refuses a limit for batches that is above the largest request, because the broker would close the producer's
//! connection without an answer.
//!
//! A value that is in use already never stops a broker, a mirror or a restore. The health check names it instead.

use super::{BrokerConfig, ConfigError, NodeRole};
use ottla_storage::{Disk, MetaProperties};
use ottla_types::broker_key;

pub const OF_TOPIC: &str = "max.message.bytes";
pub const OF_BROKER: &str = "message.max.bytes";

impl BrokerConfig {
    /// Why batches of this size cannot arrive. The text continues a sentence that begins with the setting.
    pub fn unreceivable(&self, batch_bytes: usize) -> Option<String> {
        let max_bytes = self.memory.frame_bytes();
        (batch_bytes > max_bytes && self.role() != NodeRole::Controller).then(|| {
            format!(
                "is above the {max_bytes} bytes that broker {} receives in one request; lower it, or raise \
                 socket.request.max.bytes, which defaults to a sixteenth of the broker's memory and at most 100 MiB",
                self.node_id
            )
        })
    }

    pub(super) fn unreceivable_in_file(&self) -> Option<String> {
        self.unreceivable(self.settings.get_explicit(broker_key!(OF_BROKER))?)
    }

    /// Fails at the first start of a single broker. A broker of a larger cluster may be replacing a lost disk.
    pub fn check_message_size(&self, disk: &dyn Disk) -> Result<(), ConfigError> {
        let Some(reason) = self.unreceivable_in_file() else { return Ok(()) };
        let is_new = self.data_dirs().iter().all(|dir| matches!(MetaProperties::read(disk, dir), Ok(None)));
        let restores: bool = self.settings.get(broker_key!(super::tier::RESTORE));
        if is_new && !restores && !self.quorum.reach_beyond(self.node_id) {
            return Err(self.settings.problem(OF_BROKER, reason));
        }
        Ok(())
    }
}
