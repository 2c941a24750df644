//! Explains why this broker has no controller, or does not become active.

use ottla_node::config::BrokerConfig;
use ottla_node::metadata::Metadata;
use ottla_node::network::RepeatLimit;
use ottla_node::rpc::wire::Handshake;
use ottla_node::rpc::{Peers, handshake};
use ottla_protocol::cluster_admin::MetadataState;
use ottla_replication::membership::registration::Registration;
use ottla_runtime::TcpStream;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How long the controller, and then each voter, has to respond.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// An election after the failure of the controller takes less than this.
const ELECTION_TIME: Duration = Duration::from_secs(3);
/// A registered broker is normally unfenced within this time.
const UNFENCING_TIME: Duration = Duration::from_secs(10);
/// How glibc, musl and macOS say that a name has no address. Rust gives all failed lookups one error kind.
const NO_SUCH_NAME: [&str; 5] = [
    "Name or service not known",
    "No address associated with hostname",
    "Name does not resolve",
    "Name has no usable address",
    "nodename nor servname provided",
];

/// Probes the voters when the controller does not respond.
#[derive(Debug)]
pub struct QuorumMonitor {
    pub config: Arc<BrokerConfig>,
    pub metadata: Arc<Metadata>,
    pub peers: Arc<Peers>,
    pub registration: Arc<Registration>,
}

impl QuorumMonitor {
    /// Has the controller confirm this broker's metadata, or finds out why it does not.
    pub async fn check(&self) -> MetadataState {
        if self.metadata.is_standalone() || self.metadata.confirm(PROBE_TIMEOUT).await {
            return MetadataState::Current;
        }
        match self.missing_majority().await {
            Some(reason) => MetadataState::NoQuorum(reason),
            None if self.metadata.confirm(ELECTION_TIME).await => MetadataState::Current,
            None => MetadataState::Unconfirmed(format!(
                "no active controller has responded to broker {}",
                self.config.node_id
            )),
        }
    }

    /// Contacts every voter. If no majority responds, returns a sentence that names the others.
    async fn missing_majority(&self) -> Option<String> {
        let (me, image, peers) = (self.config.node_id, self.metadata.image(), &self.peers);
        let voters = &image.membership().voters;
        let others = voters.iter().map(|voter| voter.broker()).filter(|id| *id != me);
        let (ids, addresses): (Vec<_>, Vec<_>) =
            others.map(|id| (id, peers.addresses().address(id).unwrap_or_default())).unzip();
        let request = Handshake::new(me, peers.cluster_id());
        // A voter that was unregistered may have no address.
        let known: Vec<_> = addresses.iter().filter(|address| !address.is_empty()).cloned().collect();
        let responses = handshake::all(&peers.control, &known, &request, PROBE_TIMEOUT).await;
        let missing = ids.iter().zip(&addresses).filter(|(id, _)| {
            !responses
                .iter()
                .any(|(_, response)| response.node == **id && response.cluster_id == request.cluster_id)
        });
        let missing: Vec<String> = missing.map(|(id, address)| format!("broker {id} ({address})")).collect();
        let (reached, total) = (voters.len() - missing.len(), voters.len());
        (total > 0 && reached * 2 <= total).then(|| {
            format!(
                "no quorum: broker {me} reaches {reached} of {total} voters; missing: {}",
                missing.join(", ")
            )
        })
    }

    /// True unless so many voters are known to be down that the others have no majority without this broker.
    async fn may_have_quorum_elsewhere(&self) -> bool {
        let image = self.metadata.image();
        let voters = &image.membership().voters;
        let others = voters.iter().map(|voter| voter.broker()).filter(|id| *id != self.config.node_id);
        let addresses = others.map(|id| self.peers.addresses().address(id));
        let probes: JoinSet<bool> = addresses.map(may_be_running).collect();
        let running = probes.join_all().await.into_iter().filter(|may_run| *may_run).count();
        2 * running > voters.len()
    }

    /// Logs a lost quorum or a stuck registration, until the task is aborted.
    pub async fn run(self: Arc<Self>) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let (mut had_controller, mut had_metadata) = (Instant::now(), Instant::now());
        while !self.metadata.is_standalone() {
            tokio::time::sleep(PROBE_TIMEOUT).await;
            let isolation = &self.registration.isolation;
            let may_have_quorum = isolation.is_isolated() && self.may_have_quorum_elsewhere().await;
            isolation.set_may_have_quorum_elsewhere(may_have_quorum);
            if self.metadata.controller().node.is_some() && !self.registration.isolation.is_isolated() {
                had_controller = Instant::now();
            } else if had_controller.elapsed() >= ELECTION_TIME
                && let Some(reason) = self.missing_majority().await
                && LIMIT.pass((&reason, had_controller)).is_some()
            {
                tracing::error!(
                    "{reason}. Leader elections and topic changes are impossible until a majority is back"
                );
            }
            let has_log = !self.metadata.image().membership().voters.is_empty();
            if !has_log && had_controller.elapsed() >= UNFENCING_TIME && LIMIT.pass("no log").is_some() {
                tracing::warn!(
                    "waiting for the metadata: the data directory belongs to a cluster but has no metadata log, and no \
                     controller has sent one. Start the other nodes; if none has the log, see \
                     docs/troubleshoot/recovery.md"
                );
            }
            let epoch = self.registration.epoch();
            if epoch.is_none()
                || self.metadata.image().broker(self.config.node_id).is_some_and(|me| me.epoch == epoch)
            {
                had_metadata = Instant::now();
            } else if had_metadata.elapsed() >= UNFENCING_TIME && LIMIT.pass(()).is_some() {
                let advertised: Vec<String> = self.config.endpoints().map(ToString::to_string).collect();
                tracing::warn!(
                    "this broker has registered but stays fenced, because it has not received the metadata; check that \
                 the other brokers can reach advertised.listeners={}",
                    advertised.join(",")
                );
            }
        }
    }
}

/// Silence, or a failure of this host such as a lack of file descriptors, says nothing about the voter.
async fn may_be_running(address: Option<String>) -> bool {
    let Some(address) = address else { return true };
    match tokio::time::timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Err(error)) => !proves_absence(&error),
        Ok(Ok(_)) | Err(_) => true,
    }
}

/// True if the port refuses connections, or if a name server has answered that the name is gone.
fn proves_absence(error: &io::Error) -> bool {
    let text = error.to_string();
    error.kind() == io::ErrorKind::ConnectionRefused || NO_SUCH_NAME.iter().any(|words| text.contains(words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_proves_that_a_voter_is_down() {
        let lookup = |text: &str| io::Error::other(format!("failed to lookup address information: {text}"));
        assert!(proves_absence(&io::ErrorKind::ConnectionRefused.into()));
        assert!(proves_absence(&lookup("Name or service not known")));
        assert!(!proves_absence(&lookup("Temporary failure in name resolution")));
        assert!(!proves_absence(&io::Error::other("Too many open files")));
        assert!(!proves_absence(&io::ErrorKind::AddrNotAvailable.into()));
        assert!(!proves_absence(&io::ErrorKind::HostUnreachable.into()));
    }

    #[tokio::test]
    async fn a_voter_without_an_address_may_be_running() {
        assert!(may_be_running(None).await);
    }
}
