//! The effects of a transaction shard's state machine: responses, markers, metrics and log messages.

use super::awaited::AwaitedPartitions;
use super::marker_sender::MarkerSender;
use super::metrics::TransactionMetrics;
use ottla_coordinator::shard::{self, StateMachine};
use ottla_coordinator_core::codec::RecordError;
use ottla_groups_core::append_error;
use ottla_metadata::diagnostics::quote;
use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::network::{LogLimit, RepeatLimit};
use ottla_node::process::clock::Clock;
use ottla_replication::replicas::Partition;
use ottla_replication::replicas::topic_settings::is_cleanup_paused;
use ottla_transactions_core::{self as machine, Batch, Record, Request, Response, Sequence};
use ottla_types::{ErrorCode, Timestamps};
use std::sync::Arc;
use tokio::sync::oneshot;

/// The transactional ids of one partition of `__transaction_state`, while this broker leads it in one epoch.
pub type Shard = shard::Shard<Transactions>;

/// The dependencies that all shards share.
#[derive(Debug)]
pub(super) struct ShardContext {
    pub config: Arc<BrokerConfig>,
    pub clock: Clock,
    pub metadata: Arc<Metadata>,
    pub markers: Arc<MarkerSender>,
    pub metrics: TransactionMetrics,
}

#[derive(Debug)]
pub struct Transactions {
    pub(super) machine: machine::Shard<oneshot::Sender<Response>>,
    pub(super) context: Arc<ShardContext>,
    /// The ids whose abort is reported, unless its append fails.
    pub(super) timed_out: Vec<Arc<str>>,
    pub(super) awaited: Arc<AwaitedPartitions>,
}

/// Passes a request to the state machine of `shard` before it returns. The future ends within seconds.
pub fn submit(shard: &Arc<Shard>, request: Request) -> impl Future<Output = Response> + use<> {
    let (sender, receiver) = oneshot::channel();
    shard.update(|it, now| it.machine.handle(sender, request, now));
    async { receiver.await.unwrap_or(Err(ErrorCode::NotCoordinator)) }
}

/// Completes the prepared transaction of `id`.
pub(super) fn markers_written(shard: &Arc<Shard>, id: &Arc<str>) {
    shard.update(|it, now| it.machine.markers_written(id, now));
}

impl StateMachine for Transactions {
    const CONTENTS: &'static str = "transactions";
    /// Metadata updates can skip the term of another coordinator, whose markers would then fence those of this
    /// shard forever.
    const IS_BOUND_TO_EPOCH: bool = true;

    type Core = machine::Shard<oneshot::Sender<Response>>;

    fn core(&self) -> &Self::Core {
        &self.machine
    }

    /// Skipping an unreadable record could abort a committed transaction.
    fn replay(&mut self, key: &[u8], value: Option<&[u8]>, now: Timestamps) -> Result<(), RecordError> {
        if let Some(known) = Record::decode(key, value)? {
            self.machine.replay(known, now);
        }
        Ok(())
    }

    fn loaded(&mut self, now: Timestamps) {
        self.machine.loaded(now);
        let image = self.context.metadata.image();
        if is_cleanup_paused(&image, &self.context.config) {
            let transactions = self.machine.list().expect("a loaded shard lists its transactions");
            self.awaited
                .add_missing(&image, transactions.flat_map(|(_, transaction)| &transaction.partitions));
        }
    }

    fn next_batch(&self, now_ms: u64) -> Option<Batch> {
        self.machine.next_batch(now_ms)
    }

    fn appended(&mut self, sequence: Sequence) {
        self.machine.appended(sequence);
    }

    fn append_failed(&mut self, replica: &Partition, error: ErrorCode, now_ms: u64) {
        static LIMIT: LogLimit = LogLimit::new();
        if let Some(suppressed) = LIMIT.pass().filter(|_| error != ErrorCode::NotLeaderOrFollower) {
            tracing::warn!(shard = %replica, %error, suppressed, "cannot write the state of transactions");
        }
        self.timed_out.clear();
        self.machine.append_failed(append_error(error), now_ms);
    }

    fn committed(&mut self, shard: &Arc<Shard>, sequence: Sequence, now: Timestamps) {
        for (id, marker) in self.machine.committed(sequence, now) {
            self.context.markers.write(shard.clone(), self.awaited.clone(), id, marker);
        }
    }

    fn poll_timeout(&self) -> u64 {
        self.machine.poll_timeout()
    }

    fn handle_timeout(&mut self, now: Timestamps) {
        self.timed_out = self.machine.handle_timeout(now);
    }

    fn respond(&mut self) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        for id in self.timed_out.drain(..) {
            self.context.metrics.count_timeout();
            if let Some(suppressed) = LIMIT.pass(&id) {
                tracing::warn!(
                    suppressed,
                    "aborting the transaction of {}, which exceeded its transaction.timeout.ms",
                    quote(&id)
                );
            }
        }
        self.context.metrics.add(self.machine.take_counters());
        // A send fails only if the client has disconnected.
        self.machine.drain_responses().for_each(|(sender, response)| _ = sender.send(response));
    }

    fn check(&self) {
        self.machine.check();
    }
}
