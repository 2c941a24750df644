//! Applies committed metadata to the local replicas, then publishes it to readers.
//!
//! The publisher runs apart from the node, because creating a thousand logs takes longer than Raft may pause
//! its heartbeats. Publications that queue up meanwhile are merged, so the replicas may skip images.
//!
//! An image is normally published once all its replicas exist. A leader change does not wait for that: it is
//! applied between two creations and published at once. Clients then retry the partitions that are still missing.

use super::Metadata;
use ottla_controller::Reply;
use ottla_metadata::{Image, ImageDelta};
use ottla_types::ErrorCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The interval between attempts at work that failed for lack of space or file descriptors.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A reply that waits for its records to be committed.
#[derive(Debug)]
pub struct PendingReply {
    /// The log index that must be applied before the reply is sent.
    pub index: u64,
    pub reply: Reply,
    /// The reply also waits until this broker has updated its replicas, which can take seconds.
    pub awaits_publication: bool,
    pub to: oneshot::Sender<Result<Reply, ErrorCode>>,
}

/// A committed image on its way from the node to the publisher.
#[derive(Debug)]
pub struct Publication {
    pub image: Image,
    /// The changes since the previous publication.
    pub delta: ImageDelta,
    /// The controller that made these changes ran in this process.
    pub is_decided_here: bool,
    /// The replies to send once the image is visible.
    pub replies: Vec<PendingReply>,
}

/// The work that must be complete before readers see an image.
pub trait Apply: Send + 'static {
    /// Brings the broker's state in line with `image`, touching only what `delta` names.
    fn apply(&mut self, image: &Image, delta: &ImageDelta);

    /// Creates one of the replicas that `apply` has queued. Returns true if more are queued.
    fn create_next(&mut self, image: &Image) -> bool;

    /// True if a part of the last image failed to apply with a transient error.
    fn has_retries(&self) -> bool;

    /// Retries those parts; `image` is the last one applied.
    fn retry(&mut self, image: &Image);
}

/// The node's end of the publication queue.
#[derive(Debug)]
pub struct Publisher {
    publications: UnboundedSender<Publication>,
    /// Offset of the image that was sent last.
    sent: u64,
}

impl Publisher {
    /// Also returns the receiver to pass to [`run`].
    pub fn new() -> (Self, UnboundedReceiver<Publication>) {
        let (publications, receiver) = unbounded_channel();
        (Self { publications, sent: 0 }, receiver)
    }

    /// True if the image at `offset` was not sent yet.
    pub fn is_behind(&self, offset: u64) -> bool {
        self.sent < offset
    }

    /// Queues a publication without blocking.
    pub fn publish(&mut self, publication: Publication) {
        self.sent = publication.image.offset();
        // The receiver is dropped only at shutdown.
        let _ = self.publications.send(publication);
    }
}

/// Publishes until the sender is dropped. `report` gets each change of the local controller with the image before it.
pub async fn run(
    mut publications: UnboundedReceiver<Publication>,
    metadata: Arc<Metadata>,
    mut apply: impl Apply,
    report: impl Fn(&Image, &Publication),
) {
    let (mut image, mut replies) = (Image::default(), Vec::new());
    let (mut is_creating, mut retried) = (false, Instant::now());
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            biased;
            count = publications.recv_many(&mut batch, usize::MAX) => if count == 0 { return },
            () = tokio::task::yield_now(), if is_creating => {}
            () = tokio::time::sleep_until(retried + RETRY_INTERVAL), if apply.has_retries() => {}
        }
        let mut delta = ImageDelta::default();
        for next in batch {
            if next.is_decided_here {
                report(&image, &next);
            }
            image = next.image;
            delta.merge(next.delta);
            replies.extend(next.replies);
        }
        *metadata.applying_since.lock() = Some(Instant::now());
        apply.apply(&image, &delta);
        if apply.has_retries() && retried.elapsed() >= RETRY_INTERVAL {
            apply.retry(&image);
            retried = Instant::now();
        }
        is_creating = apply.create_next(&image);
        *metadata.applying_since.lock() = None;
        // Even an unchanged image is published after a retry, so that group coordinators find new leader replicas.
        if !is_creating || is_failover(&metadata.image(), &image, &delta) {
            metadata.publish(image.clone());
        }
        if !is_creating {
            for pending in replies.drain(..) {
                // The requester may have timed out.
                let _ = pending.to.send(Ok(pending.reply));
            }
        }
    }
}

/// Whether `delta` changes a broker, or the leader epoch of a partition that readers already see.
fn is_failover(published: &Image, image: &Image, delta: &ImageDelta) -> bool {
    let mut changed =
        delta.partitions.iter().filter_map(|id| published.partition(*id).zip(image.partition(*id)));
    !delta.brokers.is_empty() || changed.any(|(old, new)| old.leader_epoch != new.leader_epoch)
}
