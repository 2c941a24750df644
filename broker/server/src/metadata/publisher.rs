//! Applies committed metadata to the local replicas, then publishes it to readers.
//!
//! The publisher runs apart from the node, because creating a thousand logs takes longer than Raft may pause
//! its heartbeats. Publications that queue up meanwhile are merged, so the replicas may skip images.

use super::Metadata;
use ottla_core::controller::Reply;
use ottla_core::metadata::{Image, ImageDelta};
use ottla_types::ErrorCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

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
    let mut retried = Instant::now();
    loop {
        if apply.has_retries() && retried.elapsed() >= RETRY_INTERVAL {
            let image = metadata.image();
            apply.retry(&image);
            // Group coordinators look for new leader replicas when an image is published.
            metadata.publish(Image::clone(&image));
            retried = Instant::now();
        }
        let mut batch = Vec::new();
        tokio::select! {
            count = publications.recv_many(&mut batch, usize::MAX) => if count == 0 { return },
            () = tokio::time::sleep(RETRY_INTERVAL), if apply.has_retries() => continue,
        }
        let (mut image, mut delta, mut replies) =
            (Image::clone(&metadata.image()), ImageDelta::default(), Vec::new());
        for next in batch {
            if next.is_decided_here {
                report(&image, &next);
            }
            image = next.image;
            delta.merge(next.delta);
            replies.extend(next.replies);
        }
        apply.apply(&image, &delta);
        metadata.publish(image);
        for pending in replies {
            // The requester may have timed out.
            let _ = pending.to.send(Ok(pending.reply));
        }
    }
}
