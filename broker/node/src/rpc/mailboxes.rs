//! Holds the Raft messages for brokers that accept no connections of the quorum, until they poll for them.
//!
//! A response to `PeerPoll` is a sequence of `PeerQuorum` bodies, each after its length (u32).
//!
//! Invariants:
//! - A mailbox lives as long as the connection that polls it, so a broker that is down costs no memory.
//! - A message is queued whole or dropped, and Raft retransmits what was dropped.

use super::pieces;
use super::wire::ProbeTarget;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use ottla_metadata::NodeId;
use ottla_types::BrokerId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// How long a poll waits for the first message.
pub const POLL_WAIT: Duration = Duration::from_secs(1);
/// A mailbox that holds this much takes no further message. A snapshot of any size fits, but not a second copy.
const MAILBOX_BYTES: usize = 2 << 20;
/// A response ends with the body that reaches this size.
const RESPONSE_BYTES: usize = 512 << 10;

#[derive(Debug)]
struct Mailbox {
    node: NodeId,
    probe: Option<ProbeTarget>,
    bodies: VecDeque<Bytes>,
    bytes: usize,
    filled: Arc<Notify>,
}

#[derive(Debug, Default)]
pub struct Mailboxes {
    by_connection: Mutex<BTreeMap<u64, Mailbox>>,
    /// The brokers whose last connection has closed.
    lost: Mutex<BTreeMap<BrokerId, Option<ProbeTarget>>>,
}

impl Mailboxes {
    /// Queues `body` for the newest connection of `to`. Returns false if that node does not poll.
    pub fn deliver(&self, to: NodeId, body: &Bytes) -> bool {
        let mut all = self.by_connection.lock();
        let Some(mailbox) = all.values_mut().rfind(|mailbox| mailbox.node == to) else { return false };
        if mailbox.bytes < MAILBOX_BYTES {
            for piece in pieces::split(body, pieces::MAX_PIECE_BYTES) {
                mailbox.bytes += piece.len();
                mailbox.bodies.push_back(piece.into());
            }
            mailbox.filled.notify_one();
        }
        true
    }

    /// Returns the response to a poll, which is empty after [`POLL_WAIT`] without a message.
    pub async fn poll(&self, connection: u64, node: NodeId, probe: Option<ProbeTarget>) -> Bytes {
        self.lost.lock().remove(&node.broker());
        let empty = || Mailbox { node, probe, bodies: VecDeque::new(), bytes: 0, filled: Arc::default() };
        let filled = self.by_connection.lock().entry(connection).or_insert_with(empty).filled.clone();
        loop {
            let response = self.take(connection);
            if !response.is_empty() || tokio::time::timeout(POLL_WAIT, filled.notified()).await.is_err() {
                return response;
            }
        }
    }

    fn take(&self, connection: u64) -> Bytes {
        let (mut all, mut response) = (self.by_connection.lock(), BytesMut::new());
        while response.len() < RESPONSE_BYTES
            && let Some(mailbox) = all.get_mut(&connection)
            && let Some(body) = mailbox.bodies.pop_front()
        {
            mailbox.bytes -= body.len();
            response.put_u32(body.len() as u32);
            response.put(body);
        }
        response.freeze()
    }

    /// Returns the broker that polled on this connection, unless it has another.
    pub fn connection_closed(&self, connection: u64) -> Option<BrokerId> {
        let mailbox = self.by_connection.lock().remove(&connection)?;
        let broker = mailbox.node.broker();
        if self.is_polling(broker) {
            return None;
        }
        let was_lost = self.lost.lock().insert(broker, mailbox.probe).is_some();
        (!was_lost).then_some(broker)
    }

    /// The target from the current or the last connection of a polling broker.
    pub fn probe_target(&self, broker: BrokerId) -> Option<ProbeTarget> {
        let lost = self.lost.lock().get(&broker).cloned().flatten();
        let mailboxes = self.by_connection.lock();
        let current = mailboxes.values().rfind(|mailbox| mailbox.node.broker() == broker);
        current.map_or(lost, |mailbox| mailbox.probe.clone())
    }

    pub fn is_polling(&self, broker: BrokerId) -> bool {
        self.by_connection.lock().values().any(|mailbox| mailbox.node.broker() == broker)
    }

    pub fn is_lost(&self, broker: BrokerId) -> bool {
        self.lost.lock().contains_key(&broker)
    }

    /// Forgets the loss of brokers that are no longer expected to poll.
    pub fn retain_lost(&self, is_expected: impl Fn(&BrokerId) -> bool) {
        self.lost.lock().retain(|broker, _| is_expected(broker));
    }
}

/// The bodies in the response to a poll. A truncated one ends the sequence.
pub fn bodies(mut response: Bytes) -> impl Iterator<Item = Bytes> {
    std::iter::from_fn(move || {
        let length = response.try_get_u32().ok()? as usize;
        (length <= response.len()).then(|| response.split_to(length))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_snapshot_arrives_whole_and_a_second_copy_is_dropped() {
        let (mailboxes, node) = (Mailboxes::default(), NodeId(4));
        let snapshot: Bytes = (0..3 << 20).map(|at| (at % 251) as u8).collect();
        assert!(!mailboxes.deliver(node, &snapshot));
        let probe = Some(ProbeTarget { address: "b4:9092".to_owned(), connect_ms: 700 });
        let send =
            async { assert!(mailboxes.deliver(node, &snapshot) && mailboxes.deliver(node, &snapshot)) };
        let (first, ()) = tokio::join!(biased; mailboxes.poll(1, node, probe.clone()), send);
        let responses =
            std::iter::successors(Some(first), |_| Some(mailboxes.take(1)).filter(|it| !it.is_empty()));
        let mut assembler = pieces::Assembler::new(u64::MAX);
        let messages: Vec<_> =
            responses.flat_map(bodies).filter_map(|body| assembler.receive(1, body).unwrap()).collect();
        assert!(messages == [snapshot]);
        assert_eq!(mailboxes.connection_closed(1), Some(BrokerId(4)));
        assert!(mailboxes.is_lost(BrokerId(4)) && !mailboxes.is_polling(BrokerId(4)));
        assert_eq!(mailboxes.probe_target(BrokerId(4)), probe);
    }
}
