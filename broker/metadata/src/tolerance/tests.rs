use super::*;
use crate::placement::{self, AllowedRacks};
use ottla_types::tolerance::TopicRules;
use ottla_types::{OFFSETS_TOPIC, Uuid};
use proptest::prelude::*;

/// Brokers from 1 on, one for each letter of `racks`; a dash is a broker without a rack.
fn cluster(racks: &str, voters: &[i32]) -> Layout {
    let nodes = (1..).zip(racks.chars()).map(|(id, rack)| Node {
        is_voter: voters.contains(&id),
        ..Node::new(BrokerId(id), (rack != '-').then(|| rack.to_string()))
    });
    Layout { nodes: nodes.collect(), ..Layout::default() }
}

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn topic(name: &str, min_insync_replicas: usize, sets: &[&[i32]]) -> Topic {
    let partitions = (0..).zip(sets).map(|(index, set)| Partition {
        index,
        replicas: ids(set),
        isr: ids(set),
        ..Partition::default()
    });
    Topic {
        name: name.to_owned(),
        rules: TopicRules { min_insync_replicas, ..TopicRules::default() },
        is_hidden: false,
        partitions: partitions.collect(),
    }
}

/// Each risk as its domain, its cause, and the quorum, coordinators and partitions that it stops.
fn risks(tolerance: &Tolerance) -> Vec<String> {
    let line = |risk: &Risk| {
        let Risk { domain, cause, stops_quorum, coordinators, partitions, .. } = risk;
        format!("{domain} {} {} {coordinators} {partitions}", cause.as_str(), u8::from(*stops_quorum))
    };
    tolerance.risks.iter().map(line).collect()
}

#[test]
fn a_cluster_that_is_spread_over_three_zones_has_no_risk() {
    let mut layout = cluster("abcabc", &[1, 2, 3, 4, 5]);
    layout.topics = vec![topic("t", 2, &[&[1, 2, 3], &[6, 4, 2]]), topic(OFFSETS_TOPIC, 2, &[&[4, 5, 6]])];
    let zones = ["a", "b", "c"].map(str::to_owned).to_vec();
    assert_eq!(assess(&layout), Tolerance { zones, without_rack: vec![], risks: vec![] });
}

#[test]
fn a_zone_with_a_majority_of_the_voters_is_a_fault_only_if_other_voters_would_do_better() {
    let mut layout = cluster("aabc", &[1, 2, 3]);
    assert_eq!(risks(&assess(&layout)), ["zone a voters 1 0 0"]);
    layout.nodes[3].is_active = false;
    assert_eq!(risks(&assess(&layout)), ["zone a degraded 1 0 0"]);
    layout.nodes[3].vote = Vote::Barred;
    assert_eq!(risks(&assess(&layout)), ["zone a chosen_voters 1 0 0"]);
    assert_eq!(risks(&assess(&cluster("aabb", &[1, 2, 3]))), ["zone a too_few_zones 1 0 0"]);
}

#[test]
fn dedicated_controllers_in_one_zone_are_a_choice() {
    let mut layout = cluster("aaabc", &[1, 2, 3, 4, 5]);
    assert_eq!(risks(&assess(&layout)), ["zone a voters 1 0 0"]);
    layout.nodes[..3].iter_mut().for_each(|node| node.vote = Vote::Dedicated);
    assert_eq!(risks(&assess(&layout)), ["zone a chosen_voters 1 0 0"]);
}

#[test]
fn a_laptop_gets_one_finding_that_is_no_fault() {
    let mut layout = cluster("-", &[1]);
    layout.topics = vec![topic("t", 1, &[&[1], &[1]]), topic(OFFSETS_TOPIC, 1, &[&[1]])];
    let found = findings(&assess(&layout).risks);
    assert_eq!(found.len(), 1);
    assert!(found[0].cause.is_by_design());
    assert_eq!(
        found[0].summary,
        "the cluster would not survive the loss of broker 1, because there are too few brokers"
    );
    assert_eq!(
        found[0].detail,
        "without broker 1, the metadata quorum would have no majority, and 1 coordinator would stop, and 2 \
         partitions (t-0, t-1) would go offline"
    );
}

#[test]
fn only_a_partition_that_loses_its_last_in_sync_replica_goes_offline() {
    let mut layout = cluster("---", &[1, 2, 3]);
    layout.topics = vec![topic("t", 2, &[&[1], &[1, 2]])];
    assert_eq!(
        Vec::from_iter(assess(&layout).risks.iter().map(effects)),
        [
            "2 partitions (t-0, t-1) would fall below min.insync.replicas, and 1 of them would go offline",
            "1 partition (t-1) would fall below min.insync.replicas",
        ]
    );
}

#[test]
fn each_reason_for_a_narrow_partition_has_its_own_cause() {
    let narrow = |change: fn(&mut Topic)| {
        let mut layout = cluster("abcabc", &[1, 2, 3]);
        layout.topics = vec![topic("t", 2, &[&[1, 4, 2]])];
        change(&mut layout.topics[0]);
        risks(&assess(&layout))
    };
    assert_eq!(narrow(|_| ()), ["zone a assignment 0 0 1"]);
    assert_eq!(narrow(|topic| topic.partitions[0].is_displaced = true), ["zone a displaced 0 0 1"]);
    assert_eq!(
        narrow(|topic| topic.rules.racks = vec!["a".into(), "b".into()]),
        ["zone a allowed_racks 0 0 1"]
    );
    assert_eq!(narrow(|topic| topic.rules.min_insync_replicas = 1), [""; 0]);
    assert_eq!(narrow(|topic| topic.name = OFFSETS_TOPIC.into()), ["zone a assignment 0 1 0"]);
    assert_eq!(
        narrow(|topic| *topic = self::topic("t", 2, &[&[5]])),
        ["zone b replication_factor 0 0 1", "broker 5 replication_factor 0 0 1"]
    );
}

#[test]
fn an_outage_uses_up_the_tolerance() {
    let mut layout = cluster("abc", &[1, 2, 3]);
    layout.topics = vec![topic("t", 2, &[&[1, 2, 3]])];
    layout.nodes[2].is_active = false;
    layout.topics[0].partitions[0].isr = ids(&[1, 2]);
    assert_eq!(
        risks(&assess(&layout)),
        [
            "zone a degraded 1 0 1",
            "zone b degraded 1 0 1",
            "broker 1 degraded 1 0 1",
            "broker 2 degraded 1 0 1"
        ]
    );
}

#[test]
fn a_disk_takes_its_own_replicas_and_the_metadata_disk_takes_all() {
    let disks = [1, 2, 3].map(|id| DirectoryId(Uuid::from_u128(100 + id)));
    let mut layout = cluster("---", &[1, 2, 3]);
    layout.nodes[0].directories = disks.to_vec();
    layout.nodes[0].metadata_directory = disks[0];
    layout.topics = vec![topic("t", 1, &[&[1], &[1]])];
    layout.topics[0].partitions[0].directories = vec![disks[0]];
    layout.topics[0].partitions[1].directories = vec![disks[1]];
    let line = |disk: usize, partitions| {
        format!("disk {} of broker 1 replication_factor 0 0 {partitions}", disks[disk])
    };
    assert_eq!(
        risks(&assess(&layout)),
        ["broker 1 replication_factor 0 0 2".to_owned(), line(0, 2), line(1, 1)]
    );
}

#[test]
fn a_replica_on_a_full_disk_cannot_be_relied_on() {
    let disks = [1, 2, 3].map(|id| DirectoryId(Uuid::from_u128(100 + id)));
    let mut layout = cluster("---", &[1, 2, 3]);
    layout.topics = vec![topic("t", 2, &[&[1, 2, 3]])];
    layout.topics[0].partitions[0].directories = disks.to_vec();
    let layout = layout.with_full_directories(&[disks[2]].into());
    assert_eq!(risks(&assess(&layout)), ["broker 1 degraded 0 0 1", "broker 2 degraded 0 0 1"]);
}

#[test]
fn a_hidden_topic_is_counted_but_not_named() {
    let mut layout = cluster("---", &[1, 2, 3]);
    layout.topics = vec![topic("open", 1, &[&[1]]), Topic { is_hidden: true, ..topic("secret", 1, &[&[1]]) }];
    let risk = &assess(&layout).risks[0];
    assert_eq!((risk.partitions, risk.examples.as_str()), (2, "open-0"));
}

#[test]
fn a_removal_reports_only_the_tolerance_that_it_costs() {
    let mut layout = cluster("ababc", &[1, 2, 3, 4, 5]);
    layout.topics = vec![topic("t", 2, &[&[1, 2, 5], &[3, 4, 5]]), topic("single", 1, &[&[4]])];
    assert_eq!(risks(&after_removing(&layout, &ids(&[4])).unwrap()), [""; 0]);
    let lost = after_removing(&layout, &ids(&[5])).unwrap();
    assert!(lost.risks.iter().all(|risk| risk.cause == Cause::TooFewZones), "{lost:?}");
    assert!(lost.risks.iter().any(|risk| risk.stops_quorum));
    assert_eq!(lost.risks.iter().map(|risk| risk.partitions).sum::<usize>(), 2);

    // The answer stays the same once the removal has begun, and while another broker restarts.
    layout.nodes[4].accepts_replicas = false;
    layout.nodes[0].is_active = false;
    assert_eq!(after_removing(&layout, &ids(&[5])).unwrap(), lost);
    assert!(after_removing(&layout, &ids(&[3, 4, 5])).is_err());
}

#[test]
fn a_removal_keeps_the_brokers_that_a_restricted_topic_has_yet_to_reach() {
    let mut layout = cluster("abca", &[1, 2, 3]);
    layout.topics = vec![topic("t", 1, &[&[2, 3]])];
    assert!(after_removing(&layout, &ids(&[4])).is_ok());
    layout.topics[0].rules.racks = vec!["a".to_owned()];
    let error = after_removing(&layout, &ids(&[4])).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the replication factor 2 cannot be reached in the racks a, to which a topic is restricted"
    );
}

fn any_layout() -> impl Strategy<Value = Layout> {
    let node = (0..4u8, any::<bool>(), prop::bool::weighted(0.85));
    let partition = (prop::collection::btree_set(0..12i32, 1..5), 1..4usize);
    (prop::collection::vec(node, 4..13), prop::collection::vec(partition, 1..20)).prop_map(
        |(nodes, partitions)| {
            let nodes: Vec<Node> = (0..)
                .zip(nodes)
                .map(|(id, (rack, is_voter, is_active))| Node {
                    is_voter,
                    is_active,
                    ..Node::new(BrokerId(id), Some(rack.to_string()))
                })
                .collect();
            let topics = partitions.into_iter().map(|(set, minimum)| {
                let set: BTreeSet<i32> = set.into_iter().map(|id| id % nodes.len() as i32).collect();
                let mut topic = topic("t", minimum, &[&Vec::from_iter(set)]);
                topic.partitions[0].isr.retain(|id| nodes[id.0 as usize].is_active);
                topic
            });
            Layout { topics: topics.collect(), nodes, lost_voters: 0 }
        },
    )
}

proptest! {
    #[test]
    fn the_answer_for_a_zone_is_what_stopping_it_does(layout in any_layout(), rack in 0..4u8) {
        let rack = Some(rack.to_string());
        let is_lost = |id: &BrokerId| layout.nodes[id.0 as usize].rack == rack;
        let voters = layout.nodes.iter().filter(|node| node.is_voter);
        let running: Vec<BrokerId> = voters.clone().filter(|node| node.is_active).map(|node| node.id).collect();
        let left = running.iter().filter(|id| !is_lost(id)).count();
        let stops_quorum = left < running.len() && 2 * left <= voters.count();
        let stopped = layout.topics.iter().filter(|topic| {
            let partition = &topic.partitions[0];
            let left = partition.isr.iter().filter(|id| !is_lost(id)).count();
            left < partition.isr.len() && left < topic.rules.min_insync_replicas.min(partition.replicas.len())
        });
        let tolerance = assess(&layout);
        let found = tolerance.risks.iter().filter(|risk| risk.domain == Domain::Zone { rack: rack.clone() });
        prop_assert_eq!(found.clone().any(|risk| risk.stops_quorum), stops_quorum);
        prop_assert_eq!(found.map(|risk| risk.partitions).sum::<usize>(), stopped.count());
    }

    #[test]
    fn the_remedy_of_an_assignment_removes_it(mut layout in any_layout(), seed: u64) {
        let brokers: Vec<_> = layout.nodes.iter().map(|node| placement::Broker::new(node.id, node.rack.clone())).collect();
        let sets: Vec<_> = layout.topics.iter().map(|topic| topic.partitions[0].replicas.clone()).collect();
        for planned in placement::rebalance(&brokers, &sets, &AllowedRacks::default(), seed) {
            let partition = &mut layout.topics[planned.partition].partitions[0];
            partition.isr.clone_from(&planned.replicas);
            partition.replicas = planned.replicas;
        }
        prop_assert!(assess(&layout).risks.iter().all(|risk| risk.cause != Cause::Assignment));
    }
}
