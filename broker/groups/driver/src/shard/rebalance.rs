//! Parks JoinGroup and SyncGroup requests until the rebalance of their classic group answers them.

use super::{Shard, State};
use ottla_groups_core::classic::{JoinReply, SyncReply};
use ottla_groups_core::{self as machine, CoordinatorResult, Effect, RequestContext, Token};
use ottla_node::process::blocking;
use ottla_replication::replicas::Wait;
use ottla_types::ErrorCode;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A parked JoinGroup or SyncGroup request.
#[derive(Debug)]
pub(super) enum Parked {
    Join(oneshot::Sender<JoinReply>),
    Sync(oneshot::Sender<SyncReply>),
}

/// The reply to a JoinGroup or SyncGroup, which waits either for a commit or for the rebalance.
#[derive(Debug)]
pub struct RebalanceReply<R> {
    reply: Option<R>,
    commit: Wait,
    receiver: oneshot::Receiver<R>,
}

impl Shard {
    /// Handles a JoinGroup. The wait is left to [`Shard::finish`], so that the caller can free the request
    /// first.
    pub async fn join(
        self: &Arc<Self>,
        group_id: &str,
        operation: impl FnOnce(
            &mut machine::Shard,
            RequestContext<'_>,
            Token,
        ) -> CoordinatorResult<Option<JoinReply>>,
    ) -> Result<RebalanceReply<JoinReply>, ErrorCode> {
        let mut state = self.lock().await;
        let mut pending = blocking::run_if(state.is_large(group_id), || {
            self.handle_parkable(&mut state, Parked::Join, operation)
        })?;
        if pending.reply.as_ref().is_some_and(|reply| reply.error == ErrorCode::MemberIdRequired) {
            // Pending member ids are not persisted, so there is nothing to wait for.
            pending.commit = Wait::Nothing;
        }
        Ok(pending)
    }

    /// Handles a SyncGroup in the same way as [`Shard::join`].
    pub async fn sync(
        self: &Arc<Self>,
        group_id: &str,
        operation: impl FnOnce(
            &mut machine::Shard,
            RequestContext<'_>,
            Token,
        ) -> CoordinatorResult<Option<SyncReply>>,
    ) -> Result<RebalanceReply<SyncReply>, ErrorCode> {
        let mut state = self.lock().await;
        blocking::run_if(state.is_large(group_id), || {
            self.handle_parkable(&mut state, Parked::Sync, operation)
        })
    }

    fn handle_parkable<R>(
        self: &Arc<Self>,
        state: &mut State,
        parked: fn(oneshot::Sender<R>) -> Parked,
        operation: impl FnOnce(&mut machine::Shard, RequestContext<'_>, Token) -> CoordinatorResult<Option<R>>,
    ) -> Result<RebalanceReply<R>, ErrorCode> {
        let (sender, receiver) = oneshot::channel();
        let token = Token(state.next_token);
        let Some(machine) = &mut state.machine else { return Err(ErrorCode::NotCoordinator) };
        let outcome = self.context.with_call(|call| operation(machine, call, token));
        state.next_token += 1;
        let is_parked = outcome.reply.is_none();
        if is_parked {
            state.parked.insert(token, parked(sender));
        }
        match self.apply(state, outcome) {
            _ if is_parked => Ok(RebalanceReply { reply: None, commit: Wait::Nothing, receiver }),
            reply => Ok(RebalanceReply { reply: reply?, commit: self.commit(), receiver }),
        }
    }

    /// Waits until the reply may be sent.
    pub async fn finish<R>(&self, pending: RebalanceReply<R>) -> Result<R, ErrorCode> {
        match pending.reply {
            Some(reply) => {
                self.committed_in_time(pending.commit).await?;
                Ok(reply)
            }
            // The sender is dropped when the shard is unloaded or the lease expires.
            None => pending.receiver.await.map_err(|_| ErrorCode::NotCoordinator),
        }
    }
}

pub(super) fn deliver(state: &mut State, effects: Vec<Effect>) {
    for effect in effects {
        // A send fails only if the client has disconnected.
        match effect {
            Effect::Join { token, reply } => {
                if let Some(Parked::Join(sender)) = state.parked.remove(&token) {
                    let _ = sender.send(reply);
                }
            }
            Effect::Sync { token, reply } => {
                if let Some(Parked::Sync(sender)) = state.parked.remove(&token) {
                    let _ = sender.send(reply);
                }
            }
        }
    }
}
