//! Two groups that commit offsets of the first partition at the source. One of them also commits at the copy.

use super::applications::Deployment;
use super::link::Link;
use crate::coverage::Path;
use crate::workload::session::{CoordinatorType, Session, Target, sleep_ms};
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::protocol::StrBytes;
use ottla_types::Offset;
use rand::random_range;
use tokio::task::JoinSet;

const STAYING: &str = "staying";
const MOVED: &str = "moved";

struct Group {
    name: StrBytes,
    session: Session,
    target: Target,
}

/// Commits the end of the partition, which is often beyond the end of its copy.
pub async fn commit_at_source(deployment: Deployment) {
    let Deployment { stage, site, generation, .. } = &deployment;
    // Each move has a group of its own, whose offset at the copy no application changes.
    let names = [STAYING.to_owned(), format!("{MOVED}{generation}")];
    let mut groups = names.map(|name| Group::new(name, stage.session(*site)));
    while !deployment.is_ending() {
        for group in &mut groups {
            if let Some(end) = stage.sides(*site, &group.target, |it, _| it.is_writable().then(|| it.end())) {
                group.commit(end).await;
            }
        }
        sleep_ms(random_range(100..600)).await;
    }
}

/// Waits until a current offset has been copied, also over one that was committed here before a failback. The
/// returned tasks check both groups until they are dropped.
pub async fn watch(link: &Link, generation: u32) -> JoinSet<()> {
    let mut staying = Group::new(STAYING.to_owned(), link.stage.session(link.site));
    let moved = Group::new(format!("{MOVED}{generation}"), link.stage.session(link.site));
    let mut tasks = JoinSet::from_iter([local_commit_is_kept(link.clone(), moved)]);
    let end = link.map(|copy, source| source.end().max(copy.highest_end() + 1))[0];
    let work = async {
        while staying.fetch().await < Some(end) {
            sleep_ms(200).await;
        }
    };
    link.stage.step(&format!("a copied offset of at least {end} at {:?}", link.site), work).await;
    link.stage.count(Path::MirrorCopiedOffset);
    tasks.spawn(offset_is_within_copy(link.clone(), staying));
    tasks
}

async fn offset_is_within_copy(link: Link, mut group: Group) {
    loop {
        let offset = group.fetch().await;
        let end = link.map(|copy, _| copy.end())[0];
        assert!(offset <= Some(end), "the copied offset {offset:?} passes the end {end} of the copy");
        sleep_ms(200).await;
    }
}

async fn local_commit_is_kept(link: Link, mut group: Group) {
    sleep_ms(random_range(0..2_500)).await;
    let committed = random_range(0..=link.map(|copy, _| copy.end())[0]);
    while !group.commit(committed).await {
        sleep_ms(100).await;
    }
    loop {
        sleep_ms(400).await;
        if let Some(offset) = group.fetch().await {
            assert!(
                offset == committed,
                "the copied offset {offset} replaces the local commit of {committed}"
            );
            link.stage.count(Path::MirrorKeptLocalOffset);
        }
    }
}

impl Group {
    fn new(name: String, session: Session) -> Self {
        let target = Target::main(&session.history.lock().image).remove(0);
        Self { name: name.into(), session, target }
    }

    /// Makes one attempt, and returns whether it was acknowledged.
    async fn commit(&mut self, offset: Offset) -> bool {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(self.target.topic.clone())
            .with_partitions(vec![partition]);
        let request =
            OffsetCommitRequest::default().with_group_id(self.name.clone().into()).with_topics(vec![topic]);
        if let Some(coordinator) = self.session.coordinator(CoordinatorType::Group, &self.name).await
            && coordinator.send(request).await.is_ok_and(|it| it.topics[0].partitions[0].error_code == 0)
        {
            self.session.history.lock().offset_commits += 1;
            return true;
        }
        self.session.forget_coordinator(CoordinatorType::Group);
        false
    }

    /// Makes one attempt. A replaced coordinator is not asked, because it serves its own last offsets.
    async fn fetch(&mut self) -> Option<Offset> {
        if let Some(coordinator) = self.session.coordinator(CoordinatorType::Group, &self.name).await
            && self.session.is_current_group_coordinator(&coordinator, &self.name)
            && let Ok(offset) = self.target.fetch_offset(&coordinator, self.name.clone(), false).await
        {
            return Some(offset);
        }
        self.session.forget_coordinator(CoordinatorType::Group);
        None
    }
}
