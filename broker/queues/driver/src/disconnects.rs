//! Releases the records of a session that has ended.
//!
//! A client closes a connection that is idle during a long job. Such a session lasts while its member heartbeats.

use super::Queues;
use super::calls::{Call, Reply};
use super::sessions::SessionKey;
use ottla_node::network::ConnectionInfo;
use ottla_queues_core::SessionEnd;
use ottla_types::ErrorCode;
use std::sync::Arc;
use std::time::Duration;

/// A connection that ends sooner after its last request was not closed for being idle.
const MIN_IDLE_TIME: Duration = Duration::from_secs(10);
/// The longest lock, and the time for a late acknowledgement.
const MAX_WORKING_TIME: Duration = Duration::from_hours(24);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl Queues {
    pub fn release(&self, session: &SessionKey, end: SessionEnd) {
        for partition in self.of_group(&session.group) {
            partition.release(&session.member, end);
        }
    }

    pub fn connection_closed(self: &Arc<Self>, connection: &ConnectionInfo) {
        let end = if connection.is_ended_by_broker() { SessionEnd::Evicted } else { SessionEnd::Failed };
        let keys = self.sessions.lock().of_connection(connection.id);
        for key in keys {
            let is_working = !connection.job_time().is_zero()
                && self.sessions.lock().silence(&key, connection.id) >= Some(MIN_IDLE_TIME);
            if is_working && end == SessionEnd::Failed {
                ottla_runtime::spawn(self.clone().await_return(key, connection.id));
            } else {
                self.end_session(&key, connection.id, end);
            }
        }
    }

    /// Does nothing if the session has moved to another connection.
    fn end_session(&self, key: &SessionKey, connection: u64, end: SessionEnd) {
        let has_ended = self.sessions.lock().remove(key, connection);
        if has_ended {
            self.release(key, end);
        }
    }

    /// The session also outlasts its records, because a late ACCEPT still ends their retries.
    async fn await_return(self: Arc<Self>, key: SessionKey, connection: u64) {
        while self.sessions.lock().silence(&key, connection).is_some_and(|time| time < MAX_WORKING_TIME) {
            let call = Call::IsAlive(key.group.clone(), key.member.clone());
            if let Ok(Reply::IsAlive(false)) = self.ask_group_coordinator(&key.group, call).await {
                break;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        self.end_session(&key, connection, SessionEnd::Failed);
    }

    pub(super) async fn is_alive(&self, group: &Arc<str>, member: &Arc<str>) -> Result<bool, ErrorCode> {
        let shard = self.broker.groups.shard_of(&self.broker.metadata.image(), group)?;
        shard
            .inspect(|machine| machine.is_share_member_alive(group, member, self.broker.clock.now_ms()))
            .await?
    }
}
