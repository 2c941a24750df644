//! The state that the clients of both clusters share, and the bound on how long each of their steps may take.

use crate::coverage::Path;
use crate::history::SharedHistory;
use crate::invariants::mirrors::Mirrors;
use crate::invariants::mirrors::ledger::Ledger;
use crate::network::Site;
use crate::scenario::Scenario;
use crate::system::now_ms;
use crate::workload::session::{Session, Target, client_options, sleep_ms};
use ottla_client::{Admin, Client};
use ottla_types::{BrokerId, TopicPartition};
use parking_lot::Mutex;
use rand::random_range;
use std::sync::Arc;
use std::time::Duration;

/// Random faults are suspended while a step has taken longer than this.
const PATIENCE_MS: u64 = 5_000;
/// Without further faults, a step must finish within this time.
pub const RECOVERY_MS: u64 = 40_000;

/// The faults that the workload needs, or must be spared.
#[derive(Debug, Default)]
pub struct FaultRequests {
    pub calm_until_ms: u64,
    /// The brokers that have no route to the other site.
    pub cut_off: Vec<(Site, BrokerId)>,
    /// Cleared once the broker has lost its power.
    pub power_loss: Option<(Site, BrokerId)>,
}

#[derive(Clone)]
pub struct Stage {
    pub mirrors: Arc<Mutex<Mirrors>>,
    pub requests: Arc<Mutex<FaultRequests>>,
    pub(super) brokers: i32,
    pub(super) partitions: i32,
    pub(super) has_service: bool,
    histories: [SharedHistory; 2],
}

impl Stage {
    pub fn new(scenario: &Scenario, histories: [SharedHistory; 2]) -> Self {
        let brokers = scenario.shape.brokers;
        let partitions = scenario.partitions;
        Self {
            mirrors: Arc::default(),
            requests: Arc::default(),
            brokers,
            partitions,
            has_service: scenario.has_service(),
            histories,
        }
    }

    pub(super) fn session(&self, site: Site) -> Session {
        let mut session = Session::new(self.brokers, self.histories[site as usize].clone());
        session.site = site;
        session
    }

    pub(super) async fn admin(&self, site: Site) -> Admin {
        loop {
            let bootstrap = self.session(site).address(random_range(1..=self.brokers));
            match Client::connect(&bootstrap, client_options()).await {
                Ok(client) => return Admin::new(client),
                Err(_) => sleep_ms(50).await,
            }
        }
    }

    /// Empty until the cluster has the topic.
    pub(super) fn targets(&self, site: Site, topic: &str) -> Vec<Target> {
        let history = self.histories[site as usize].lock();
        history.image.topic_by_name(topic).map_or_else(Vec::new, |topic| Target::all_of(topic))
    }

    /// Passes the partition at `site` and at the other site to `visit`.
    pub(super) fn sides<T>(
        &self,
        site: Site,
        target: &Target,
        visit: impl FnOnce(&mut Ledger, &Ledger) -> T,
    ) -> T {
        let mut mirrors = self.mirrors.lock();
        let (here, there) =
            mirrors.sides(site, &TopicPartition::new(target.topic.as_str(), target.id.partition));
        visit(here, there)
    }

    pub(super) fn count(&self, path: Path) {
        self.mirrors.lock().coverage.count(path);
    }

    /// Fails the run if `work` does not finish, even without faults.
    pub(super) async fn step<T>(&self, what: &str, work: impl Future<Output = T>) -> T {
        tracing::info!(ms = now_ms(), "waiting for {what}");
        let (mut work, calm_from_ms) = (Box::pin(work), now_ms() + PATIENCE_MS);
        loop {
            if let Ok(result) = tokio::time::timeout(Duration::from_millis(100), &mut work).await {
                return result;
            }
            assert!(now_ms() < calm_from_ms + RECOVERY_MS, "no progress without faults: waiting for {what}");
            if now_ms() >= calm_from_ms {
                self.requests.lock().calm_until_ms = now_ms() + 200;
            }
        }
    }

    /// Repeats `attempt` with a new client of `site` until it returns a value.
    pub(super) async fn retry<T, F: Future<Output = Option<T>>>(
        &self,
        what: &str,
        site: Site,
        attempt: impl Fn(Admin) -> F,
    ) -> T {
        let work = async {
            loop {
                if let Some(value) = attempt(self.admin(site).await).await {
                    return value;
                }
                sleep_ms(150).await;
            }
        };
        self.step(&format!("{what} at {site:?}"), work).await
    }

    pub(super) async fn until(&self, what: &str, condition: impl Fn() -> bool) {
        self.step(what, async {
            while !condition() {
                sleep_ms(20).await;
            }
        })
        .await;
    }
}
