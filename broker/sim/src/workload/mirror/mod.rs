//! The workload of two clusters. The applications of the main topic move to the other cluster and back, by
//! moves, switches and failovers, with drills in between. Meanwhile, the source of a second topic loses records.

mod applications;
mod consumer;
mod fragile;
mod handover;
mod link;
mod offsets;
mod operations;
mod positions;
mod producer;
pub mod service;
mod stage;
mod transactions;

pub use stage::{RECOVERY_MS, Stage};

use super::session::{MAIN_TOPIC, sleep_ms};
use crate::network::Site;
use applications::Applications;
use link::Link;
use ottla_types::mirror::Intent;
use rand::random_bool;
use tokio::task::JoinSet;

pub async fn run(stage: Stage) {
    if stage.has_service {
        return Box::pin(service::run(stage)).await;
    }
    let mut link = Link { stage: stage.clone(), site: Site::West, topic: MAIN_TOPIC };
    link.create_source_topic(stage.partitions, 3, Vec::new()).await;
    let mut applications = Applications::start(&stage, Site::East, 0);
    link.create_mirror().await;
    link.start(&[MAIN_TOPIC, fragile::TOPIC]).await;
    let fragile = tokio::spawn(fragile::run(Link { topic: fragile::TOPIC, ..link.clone() }));
    let mut bystanders = JoinSet::new();
    for site in Site::BOTH {
        for target in stage.targets(site, MAIN_TOPIC) {
            bystanders.spawn(consumer::run(stage.clone(), site, target.clone()));
            bystanders.spawn(producer::intrude(stage.clone(), site, target));
        }
    }
    let mut is_planned = random_bool(0.5);
    for generation in 1..=if random_bool(0.2) { 3 } else { 2 } {
        if generation > 1 {
            link.site = link.site.other();
            link.create_mirror().await;
            link.fail_back().await;
        }
        link.catch_up().await;
        if random_bool(0.3) {
            link.drill().await;
        }
        let _groups = offsets::watch(&link, generation - 1).await;
        link.disturb().await;
        let successors = Applications::start(&stage, link.site, generation);
        let predecessors = std::mem::replace(&mut applications, successors);
        if is_planned {
            link.promote(if random_bool(0.4) { Intent::Switch } else { Intent::Move }, predecessors).await;
        } else {
            link.fail_over(predecessors).await;
        }
        is_planned ^= random_bool(0.7);
        sleep_ms(500).await;
    }
    applications.finish(&stage).await;
    fragile.await.expect("a panic ends the run");
}
