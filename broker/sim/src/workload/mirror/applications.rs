//! The clients that write to the main topic in one cluster. They may start before it is writable.

use super::{Stage, offsets, producer, transactions};
use crate::network::Site;
use crate::workload::session::MAIN_TOPIC;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::task::JoinSet;

#[derive(Clone)]
pub struct Deployment {
    pub stage: Stage,
    pub site: Site,
    /// The number of earlier moves, which makes the records of each deployment unique.
    pub generation: u32,
    is_ending: Arc<AtomicBool>,
}

impl Deployment {
    pub fn is_ending(&self) -> bool {
        self.is_ending.load(Relaxed)
    }
}

pub struct Applications {
    deployment: Deployment,
    tasks: JoinSet<()>,
}

impl Applications {
    pub fn start(stage: &Stage, site: Site, generation: u32) -> Self {
        let deployment = Deployment { stage: stage.clone(), site, generation, is_ending: Arc::default() };
        let mut tasks = JoinSet::new();
        for index in 0..2 {
            tasks.spawn(transactions::run(deployment.clone(), index));
            for target in stage.targets(site, MAIN_TOPIC) {
                tasks.spawn(producer::run_idempotent(deployment.clone(), index, target));
            }
        }
        tasks.spawn(offsets::commit_at_source(deployment.clone()));
        Self { deployment, tasks }
    }

    /// Waits until each client has succeeded at least once, and has completed its last write.
    pub async fn finish(&mut self, stage: &Stage) {
        self.deployment.is_ending.store(true, Relaxed);
        let what = format!("the applications at {:?}", self.deployment.site);
        stage.step(&what, std::mem::take(&mut self.tasks).join_all()).await;
    }
}
