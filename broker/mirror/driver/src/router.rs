//! Assigns the partitions that this broker copies to one fetcher for each leader at the source.

use super::fetcher::SourceFetcher;
use super::link::{Link, text};
use super::transitions::led_by;
use ottla_runtime::pooled;
use ottla_types::{ApiError, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

const MIN_INTERVAL: Duration = Duration::from_millis(100);
/// The source's leaders are read this often while a partition has none,
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// and otherwise this often, which finds the successor of a broker that hangs.
const MAX_INTERVAL: Duration = Duration::from_secs(5);

pub(super) type Assignment = BTreeSet<TopicIdPartition>;
type Routes = BTreeMap<(i32, String), Assignment>;
/// Dropping an entry aborts its fetcher.
type Fetchers = BTreeMap<(i32, String), (watch::Sender<Assignment>, JoinSet<()>)>;

pub(super) async fn run(link: Arc<Link>) {
    let mut published = link.broker.metadata.watch_published();
    let (mut fetchers, mut routed, mut due) = (Fetchers::new(), Assignment::new(), Instant::now());
    loop {
        let wanted = wanted(&link);
        if wanted != routed || Instant::now() >= due {
            let routes = find_routes(&link, &wanted).await;
            let is_complete =
                routes.as_ref().is_ok_and(|it| it.values().map(BTreeSet::len).sum::<usize>() == wanted.len());
            match routes.map_err(text) {
                Ok(routes) => assign(&link, &mut fetchers, routes),
                Err(reason) => wanted.iter().for_each(|id| link.set_waiting(*id, &reason)),
            }
            (routed, due) =
                (wanted, Instant::now() + if is_complete { MAX_INTERVAL } else { RETRY_INTERVAL });
        }
        tokio::time::sleep(MIN_INTERVAL).await;
        tokio::select! {
            biased;
            () = link.reroute.notified() => due = Instant::now(),
            _ = published.changed() => {}
            () = tokio::time::sleep_until(due) => {}
        }
    }
}

/// Also forgets the progress of the partitions that this broker no longer leads.
fn wanted(link: &Link) -> Assignment {
    let led = led_by(&link.broker.metadata.image(), &link.name, link.broker.config.node_id);
    let ids: Assignment = led.iter().map(|it| it.partition.id()).collect();
    link.observed.progress.lock().retain(|id, _| ids.contains(id));
    led.iter().filter(|it| it.state().is_copying()).map(|it| it.partition.id()).collect()
}

async fn find_routes(link: &Link, wanted: &Assignment) -> Result<Routes, ApiError> {
    let replicas: Vec<_> = wanted.iter().filter_map(|id| link.broker.replicas.get(*id)).collect();
    let mut names: Vec<_> = replicas.iter().map(|replica| replica.topic.to_string()).collect();
    names.dedup();
    let mut routes = Routes::new();
    if names.is_empty() {
        return Ok(routes);
    }
    let (_, metadata) = link.open(Some(&names)).await?;
    for replica in replicas {
        match metadata.leader(&replica.topic, replica.id.partition).map(|leader| leader.broker) {
            Ok(leader) => {
                _ = routes.entry((leader, metadata.brokers[&leader].clone())).or_default().insert(replica.id)
            }
            Err(code) => link.set_waiting(replica.id, &format!("a leader at the source ({code})")),
        }
    }
    Ok(routes)
}

fn assign(link: &Arc<Link>, fetchers: &mut Fetchers, routes: Routes) {
    fetchers.retain(|leader, _| routes.contains_key(leader));
    for (leader, partitions) in routes {
        let (sender, _) = fetchers.entry(leader).or_insert_with_key(|(_, address)| {
            let ((sender, receiver), mut task) = (watch::channel(Assignment::new()), JoinSet::new());
            task.spawn(pooled(SourceFetcher::new(link.clone(), receiver).run(address.clone())));
            (sender, task)
        });
        sender.send_if_modified(|known| std::mem::replace(known, partitions) != *known);
    }
}
