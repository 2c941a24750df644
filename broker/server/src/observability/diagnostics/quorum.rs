//! Explains why this broker has no controller, or does not become active.

use crate::api::services::Broker;
use crate::network::RepeatLimit;
use crate::rpc::handshake;
use crate::rpc::wire::Hello;
use ottla_core::controller::Request;
use ottla_protocol::cluster_admin::MetadataState;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long the controller, and then each voter, has to respond.
const PROBE: Duration = Duration::from_secs(1);
/// An election after the failure of the controller takes less than this.
const ELECTION: Duration = Duration::from_secs(3);
/// A registered broker is normally unfenced within this time.
const UNFENCING: Duration = Duration::from_secs(10);

/// Has the controller confirm this broker's metadata, or finds out why it does not.
pub async fn check(broker: &Broker) -> MetadataState {
    let is_confirmed = |within| async move {
        matches!(
            timeout(within, broker.metadata.submit_within(Request::DescribeSessions, within)).await,
            Ok(Ok(_))
        )
    };
    if broker.metadata.is_standalone() || is_confirmed(PROBE).await {
        return MetadataState::Current;
    }
    match missing_majority(broker).await {
        Some(reason) => MetadataState::NoQuorum(reason),
        None if is_confirmed(ELECTION).await => MetadataState::Current,
        None => MetadataState::Unconfirmed(format!(
            "no active controller has responded to broker {}",
            broker.id()
        )),
    }
}

/// Contacts every voter. If no majority responds, returns a sentence that names the others.
async fn missing_majority(broker: &Broker) -> Option<String> {
    let (me, image, peers) = (broker.id(), broker.metadata.image(), &broker.cluster.peers);
    let voters = &image.membership().voters;
    let others = voters.iter().map(|voter| voter.broker()).filter(|id| *id != me);
    let (ids, addresses): (Vec<_>, Vec<_>) =
        others.map(|id| (id, peers.book().address(id).unwrap_or_default())).unzip();
    let hello = Hello::new(me, peers.cluster_id());
    let answers = handshake::all(&addresses, &hello, PROBE).await;
    let missing = ids.iter().zip(&addresses).filter(|(id, _)| {
        !answers.iter().any(|(_, answer)| answer.node == **id && answer.cluster_id == hello.cluster_id)
    });
    let missing: Vec<String> = missing.map(|(id, address)| format!("broker {id} ({address})")).collect();
    let (reached, total) = (voters.len() - missing.len(), voters.len());
    (total > 0 && reached * 2 <= total).then(|| {
        format!("no quorum: broker {me} reaches {reached} of {total} voters; missing: {}", missing.join(", "))
    })
}

pub(super) async fn watch(broker: &Broker) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    let (mut had_controller, mut had_metadata) = (Instant::now(), Instant::now());
    while !broker.metadata.is_standalone() {
        tokio::time::sleep(PROBE).await;
        if broker.metadata.controller().node.is_some() && !broker.cluster.isolation.is_isolated() {
            had_controller = Instant::now();
        } else if had_controller.elapsed() >= ELECTION
            && let Some(reason) = missing_majority(broker).await
            && LIMIT.pass((&reason, had_controller)).is_some()
        {
            tracing::error!(
                "{reason}. Leader elections and topic changes are impossible until a majority is back"
            );
        }
        let epoch = broker.cluster.epoch();
        if epoch.is_none() || broker.metadata.image().broker(broker.id()).is_some_and(|me| me.epoch == epoch)
        {
            had_metadata = Instant::now();
        } else if had_metadata.elapsed() >= UNFENCING && LIMIT.pass(()).is_some() {
            let advertised: Vec<String> =
                broker.config.advertised_listeners.iter().map(ToString::to_string).collect();
            tracing::warn!(
                "this broker has registered but stays fenced, because it has not received the metadata; check that \
                 the other brokers can reach advertised.listeners={}",
                advertised.join(",")
            );
        }
    }
}
