//! The rules of handovers, for a mirror with the topics `t` and `u`. Each test changes `t` or the source.

mod discards;
mod promotions;
mod stops;

use super::*;
use ottla_metadata::record::{self, MirrorHandover, MirrorPartition, MirrorTopic};
use ottla_types::Uuid;
use ottla_types::mirror::{Failure, FailureCause, MirrorState, PartitionStatus, SourceTask};

const T: TopicId = TopicId(Uuid::from_u128(1));
const U: TopicId = TopicId(Uuid::from_u128(2));

/// What has happened to a topic.
#[derive(Debug, Clone, Copy, PartialEq)]
enum History {
    Mirroring,
    Paused,
    Draining,
    Promoted,
    Stopped(StopReason),
}

struct World {
    image: Image,
    status: MirrorStatus,
    source: Result<SourceFacts, String>,
    unmirrored: Option<Vec<String>>,
    unknown_starts: BTreeSet<TopicPartition>,
}

impl World {
    fn new(copy: History) -> Self {
        let mut world = Self {
            image: Image::default(),
            status: MirrorStatus { name: "old".into(), ..MirrorStatus::default() },
            source: Ok(SourceFacts::default()),
            unmirrored: Some(Vec::new()),
            unknown_starts: BTreeSet::new(),
        };
        world.replay(record::Mirror { name: "old".into(), ..Default::default() });
        world.add_topic("t", T, copy);
        world.add_topic("u", U, History::Mirroring);
        world
    }

    fn replay(&mut self, record: impl Into<ottla_metadata::MetadataRecord>) {
        self.image.replay(&record.into()).unwrap();
    }

    fn add_topic(&mut self, name: &str, id: TopicId, copy: History) {
        let topic_id = record::topic_id_bytes(id);
        self.replay(record::Topic { name: name.into(), topic_id: topic_id.clone() });
        let (replicas, directories) = (vec![1], record::directory_bytes(&[Default::default()]));
        let partitions = vec![record::Partition { replicas, directories, ..Default::default() }];
        self.replay(record::Partitions { topic_id, partitions });
        let (phase, promotion, reason) = match copy {
            History::Mirroring => (MirrorPhase::Mirroring, None, None),
            History::Paused => (MirrorPhase::Paused, None, None),
            History::Draining => (MirrorPhase::Draining, Some(7), None),
            History::Promoted => (MirrorPhase::Stopped, Some(7), None),
            History::Stopped(reason) => (MirrorPhase::Stopped, None, Some(reason)),
        };
        let stop_offset = (phase == MirrorPhase::Stopped).then_some(4);
        self.replay(MirrorTopic {
            topic_id: id.0.into(),
            mirror: "old".into(),
            phase: phase as i32,
            promotion,
            stop_reason_code: reason.map_or(0, |reason| reason as i32),
            ..Default::default()
        });
        self.replay(MirrorPartition { topic_id: id.0.into(), stop_offset, ..Default::default() });
        let state = self.image.mirror_topic(id).unwrap().mirrored().next().unwrap().state();
        let partition = PartitionStatus {
            state,
            stop_offset,
            end_offset: Some(4),
            source_end_offset: Some(4),
            ..Default::default()
        };
        self.status.topics.push(TopicStatus {
            name: name.into(),
            partitions: vec![partition],
            ..Default::default()
        });
    }

    fn source(&mut self) -> &mut SourceFacts {
        self.source.as_mut().unwrap()
    }

    fn lose_source(&mut self) {
        self.source = Err("connection refused".into());
    }

    /// The partition of `t`.
    fn partition(&mut self) -> &mut PartitionStatus {
        &mut self.status.topics[0].partitions[0]
    }

    fn fail(&mut self, cause: FailureCause) {
        self.partition().state = MirrorState::Failed;
        self.partition().failure = Some(Failure::new(cause, "why"));
    }

    fn store(&mut self, handover: Handover) {
        self.replay(MirrorHandover::new("old", handover));
    }

    /// Also checks the invariant that a refused plan changes nothing.
    fn plan_for(&self, topics: &[&str], request: &HandoverRequest) -> Plan {
        let facts = Facts {
            image: &self.image,
            mirror: &self.image.mirrors()["old"],
            status: &self.status,
            selected: names(topics),
            unmirrored: self.unmirrored.clone(),
            unknown_starts: self.unknown_starts.clone(),
            source: self.source.clone(),
            new_id: 9,
        };
        let plan = check(request, &facts);
        let changes_nothing = plan.change.is_none() && plan.report.source_task.is_none();
        assert!(plan.report.blockers.is_empty() || changes_nothing, "{plan:?}");
        plan
    }

    fn plan(&self, request: &HandoverRequest) -> Plan {
        self.plan_for(&["t"], request)
    }
}

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn run(intent: impl Into<Option<Intent>>) -> HandoverRequest {
    HandoverRequest { mode: HandoverMode::Run, intent: intent.into(), ..HandoverRequest::default() }
}

/// A move of `t` at this step, whose source may be fenced.
fn fenced_move(step: Step) -> Handover {
    Handover { id: 3, step, topics: names(&["t"]), may_be_fenced: true, ..Handover::default() }
}

#[track_caller]
fn assert_mentions(lines: &[String], text: &str) {
    assert!(lines.iter().any(|line| line.contains(text)), "{text:?} is not in {lines:?}");
}
