//! Serves the SQS API (decision 0075). Any broker serves every declared queue.
//!
//! Invariants:
//! - Every action runs as a [`visit::Visit`], which has the user's ACLs and quotas.
//! - Jobs go through [`ottla_queues`]. Everything else changes through a client that acts as the user.
//! - A queue counts as missing only once the metadata is confirmed to be current.

mod changes;
mod creation;
mod directory;
mod listener;
mod moves;
mod receive;
mod router;
mod send;
mod settings;
mod visit;

use ottla_access::gateway::Entrance;
use ottla_node::network::BoxFuture;
use ottla_queues::Queues;
use ottla_sqs_core::{Code, Result};
use ottla_tiering::Tier;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

/// Each has connections of its own.
const CONCURRENT_ADMINS: usize = 16;
/// A request that finds no memory for this long is throttled.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(10);

struct Service {
    entrance: Arc<Entrance>,
    queues: Arc<Queues>,
    tier: Option<Arc<Tier>>,
    known: directory::Known,
    /// The bytes of large requests, and those of the messages that are being delivered.
    requests: Budget,
    responses: Budget,
    admins: Semaphore,
    /// Becomes true when the broker stops, which then waits for all receivers to be dropped.
    stopping: watch::Sender<bool>,
}

struct Budget {
    free: Arc<Semaphore>,
    total_bytes: usize,
}

impl Budget {
    fn new(total_bytes: usize) -> Self {
        Self { free: Semaphore::new(total_bytes).into(), total_bytes }
    }

    /// Something larger than the budget takes all of it.
    async fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit> {
        let permits = u32::try_from(bytes.min(self.total_bytes)).unwrap_or(u32::MAX);
        let reserved = timeout(MEMORY_TIMEOUT, self.free.clone().acquire_many_owned(permits)).await;
        reserved.ok().and_then(std::result::Result::ok).ok_or_else(|| {
            Code::RequestThrottled.because("The broker's memory for messages is in use. Repeat the request.")
        })
    }
}

/// Serves `listener` in the background. Awaiting the result ends the waiting polls, and finishes the other requests.
pub fn start(
    listener: TcpListener,
    entrance: Arc<Entrance>,
    queues: Arc<Queues>,
    tier: Option<Arc<Tier>>,
) -> BoxFuture<()> {
    let budget_bytes = entrance.broker.memory.request_bytes();
    let service = Arc::new(Service {
        entrance,
        queues,
        tier,
        known: directory::Known::default(),
        requests: Budget::new(budget_bytes),
        responses: Budget::new(budget_bytes),
        admins: Semaphore::new(CONCURRENT_ADMINS),
        stopping: watch::Sender::new(false),
    });
    ottla_runtime::spawn(listener::accept(service.clone(), listener));
    Box::pin(async move {
        service.stopping.send_replace(true);
        service.stopping.closed().await;
    })
}

impl Service {
    fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    async fn until_stopping(&self) {
        _ = self.stopping.subscribe().wait_for(|is_stopping| *is_stopping).await;
    }

    /// Waits while the backup marks a moment.
    async fn pass_write_gate(&self) {
        if let Some(gate) =
            self.tier.as_ref().map(|tier| tier.write_gate()).filter(|gate| gate.may_be_closed())
        {
            Box::pin(gate.opened()).await;
        }
    }
}
