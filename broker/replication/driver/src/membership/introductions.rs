//! Shows this node's certificate once to each process of the cluster.
//!
//! After a CA was removed too early, a node admits only the certificates of that CA that it has seen on other nodes.
//! Two nodes may otherwise first connect much later, for a new partition or a new controller. After a reload, the
//! certificate is shown again, because a controller takes that of the newest connection for the one in use.

use futures::future::join_all;
use ottla_node::metadata::Metadata;
use ottla_node::rpc::Peers;
use ottla_node::tls::Tls;
use ottla_types::{BrokerEpoch, BrokerId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

type Process = (BrokerId, BrokerEpoch);

pub async fn run(me: BrokerId, tls: Arc<Tls>, peers: Arc<Peers>, metadata: Arc<Metadata>) {
    let mut introduced: BTreeSet<Process> = BTreeSet::new();
    let mut shown_reloads = 0;
    loop {
        ottla_runtime::beat::sleep(INTERVAL).await;
        let running = other_processes(me, &metadata);
        tls.set_running_nodes(running.iter().map(|(node, _)| *node).collect());
        if !tls.presents_certificate() {
            continue;
        }
        let reloads = tls.reloads();
        if reloads != shown_reloads {
            shown_reloads = reloads;
            introduced.clear();
        }
        introduced.retain(|process| running.contains(process));
        let strangers: Vec<Process> = running.difference(&introduced).copied().collect();
        let attempts: Vec<_> = strangers.iter().map(|(peer, _)| peers.introduce_to(*peer)).collect();
        for (process, is_known) in strangers.iter().zip(join_all(attempts).await) {
            if is_known {
                introduced.insert(*process);
            }
        }
        if !strangers.is_empty() && introduced == running {
            tracing::info!("all {} other running nodes know this node's certificate", running.len());
        }
    }
}

fn other_processes(me: BrokerId, metadata: &Metadata) -> BTreeSet<Process> {
    let image = metadata.image();
    let others = image.brokers().values().filter(|node| node.id != me && !node.fenced);
    others.map(|node| (node.id, node.epoch)).collect()
}
