//! The thread that brings committed metadata to the replicas and then to the readers.
//!
//! It is a thread of its own because creating a thousand logs takes longer than the quorum can go without a heartbeat.
//! What piles up meanwhile is merged: the replicas go from one image to a later one, never through all between.

use super::Metadata;
use super::node::PendingReply;
use ottla_core::metadata::{Image, ImageDelta};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

/// The interval between attempts at work that failed for lack of space or file descriptors.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Something to publish.
#[derive(Debug)]
pub struct Publication {
    /// The image.
    pub image: Image,
    /// What differs from the one before.
    pub delta: ImageDelta,
    /// The controller that made these changes ran in this process.
    pub is_decided_here: bool,
    /// Who waits for it.
    pub replies: Vec<PendingReply>,
}

/// What must happen before readers see an image.
pub trait Apply: Send + 'static {
    /// Makes the broker what `image` says; `delta` is what changed.
    fn apply(&mut self, image: &Image, delta: &ImageDelta);

    /// True if a part of the last image could not be applied for a reason that may pass.
    fn has_retries(&self) -> bool;

    /// Tries those parts again; `image` is the last one applied.
    fn retry(&mut self, image: &Image);
}

/// The sending end.
#[derive(Debug)]
pub struct Publisher {
    publications: Sender<Publication>,
    /// Offset of the image that was sent last.
    sent: u64,
}

impl Publisher {
    /// A publisher and the end that [`run`] takes.
    pub fn new() -> (Self, Receiver<Publication>) {
        let (publications, receiver) = mpsc::channel();
        (Self { publications, sent: 0 }, receiver)
    }

    /// True if the image at `offset` was not sent yet.
    pub fn is_behind(&self, offset: u64) -> bool {
        self.sent < offset
    }

    /// Sends an image on its way.
    pub fn publish(&mut self, publication: Publication) {
        self.sent = publication.image.offset();
        // The other end goes away only when the broker stops.
        let _ = self.publications.send(publication);
    }
}

/// Publishes until the sender is dropped. `report` gets each change of the local controller with the image before it.
pub fn run(
    publications: &Receiver<Publication>,
    metadata: &Arc<Metadata>,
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
        let first =
            match publications.recv_timeout(if apply.has_retries() { RETRY_INTERVAL } else { Duration::MAX })
            {
                Ok(first) => first,
                Err(RecvTimeoutError::Timeout) => continue,
                Err(RecvTimeoutError::Disconnected) => return,
            };
        let (mut image, mut delta, mut replies) =
            (Image::clone(&metadata.image()), ImageDelta::default(), Vec::new());
        for next in std::iter::once(first).chain(publications.try_iter()) {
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
            // Whoever asked may have gone.
            let _ = pending.to.send(Ok(pending.reply));
        }
    }
}
