//! A service with a compacted table, a queue and ACLs, which two clusters hand over in a random sequence of intents.
//!
//! It sees what clients see. No key returns or vanishes, no job is skipped, and no revoked ACL returns.

mod acls;
mod table;
mod worker;

use super::Stage;
use super::link::Link;
use super::operations::Outage;
use crate::coverage::Path;
use crate::network::Site;
use crate::workload::session::sleep_ms;
use acls::Grants;
use ottla_types::TopicPartition;
use ottla_types::mirror::{FailureCause, HandoverRequest, Intent, MirrorAction, MirrorState, Step};
use rand::{random_bool, random_range};
use table::Table;

pub const TOPIC: &str = "table";

fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

struct Service {
    /// The standby's mirror of the primary.
    link: Link,
    table: Table,
    grants: Grants,
}

pub async fn run(stage: Stage) {
    let link = Link { stage: stage.clone(), site: Site::West, topic: TOPIC };
    let configs = [("cleanup.policy", "compact"), ("segment.ms", "200")];
    link.create_source_topic(1, 3, configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
        .await;
    worker::subscribe(&stage, Site::East).await;
    for side in [link.clone(), link.opposite()] {
        side.create_mirror().await;
        tokio::spawn(recover_failures(side));
    }
    link.start(&[TOPIC]).await;
    let mut service = Service { link, table: Table::default(), grants: Grants::default() };
    for _ in 0..random_range(3..=5) {
        service.serve().await;
        match [Intent::Move, Intent::Switch, Intent::Drill, Intent::Failover][random_range(0..4)] {
            Intent::Drill => service.drill().await,
            Intent::Failover => service.fail_over().await,
            planned => service.promote(planned).await,
        }
    }
    service.catch_up().await;
    worker::finish(&stage, service.primary(), &mut service.table.waiting_jobs).await;
}

/// A missed tombstone is the only damage that the source can do to this copy.
async fn recover_failures(link: Link) {
    loop {
        sleep_ms(300).await;
        let image = link.stage.session(link.site).history.lock().image.clone();
        let failure = image.mirror_topic_by_name(TOPIC).and_then(|copy| copy.partitions[&0].to_failure());
        if failure.is_some_and(|failure| failure.cause == FailureCause::MissedTombstone) {
            link.stage.count(Path::MirrorMissedTombstone);
            link.send(MirrorAction::Recover { topics: link.topics(), truncate: true }).await;
        }
    }
}

impl Service {
    fn primary(&self) -> Site {
        self.link.site.other()
    }

    /// During an outage, the primary removes tombstones that the standby has not seen.
    async fn serve(&mut self) {
        let stage = &self.link.stage;
        self.link.set_outage(if random_bool(0.4) { Outage::Sites } else { Outage::None });
        self.table.update(stage, self.primary()).await;
        worker::take_some(stage, self.primary(), &mut self.table.waiting_jobs).await;
        self.grants.change(stage, self.primary()).await;
        self.link.set_outage(Outage::None);
    }

    /// The records and the finished jobs of this work must leave no trace.
    async fn work_in_vain(&self, site: Site) {
        let mut doomed = self.table.clone();
        doomed.update(&self.link.stage, site).await;
        worker::take_some(&self.link.stage, site, &mut doomed.waiting_jobs).await;
    }

    async fn catch_up(&self) {
        let Link { stage, site, .. } = &self.link;
        self.table.await_equal(stage, *site).await;
        worker::await_position(stage, *site).await;
        stage.until("the granted ACLs at the standby", || self.grants.are_all_at(stage, *site)).await;
    }

    async fn drill(&self) {
        self.link.hand_over(self.link.request(Intent::Drill), Step::Test).await;
        self.work_in_vain(self.link.site).await;
        self.link.truncate().await;
    }

    async fn promote(&mut self, intent: Intent) {
        let request = HandoverRequest { fence_source: random_bool(0.3), ..self.link.request(intent) };
        self.link.hand_over(request, Step::Done).await;
        self.grants.check_promotion(&self.link.stage, self.link.site);
        self.take_over().await;
    }

    async fn fail_over(&mut self) {
        self.catch_up().await;
        self.link.set_outage(Outage::Sites);
        self.link.hand_over(self.link.request(Intent::Failover), Step::Done).await;
        self.work_in_vain(self.primary()).await;
        self.take_over().await;
    }

    /// Checks the new primary without a route to the former one, which then fails back.
    async fn take_over(&mut self) {
        let stage = &self.link.stage.clone();
        assert!(self.link.is_in(&[MirrorState::Stopped]), "a finished handover has left the table read-only");
        self.link.set_outage(Outage::Sites);
        self.link = self.link.opposite();
        self.table.await_equal(stage, self.primary()).await;
        self.grants.revoke_others(stage, self.primary()).await;
        if !self.table.waiting_jobs.is_empty() {
            stage.count(Path::MirrorMovedWaitingJobs);
        }
        if random_bool(0.5) {
            self.serve().await;
        }
        self.link.set_outage(Outage::None);
        self.link.truncate().await;
    }
}
