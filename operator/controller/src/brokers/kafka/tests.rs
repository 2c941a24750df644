use super::*;

#[test]
fn batches_respect_the_limits_of_create_topics() {
    let topic = |partitions| NewTopic { partitions, ..NewTopic::default() };
    let sizes = |topics| batches(topics).iter().map(Vec::len).collect::<Vec<_>>();
    assert_eq!(sizes(vec![topic(6000), topic(4000), topic(1)]), [2, 1]);
    assert_eq!(sizes(vec![topic(10_000), topic(10_000)]), [1, 1]);
    assert_eq!(sizes(vec![topic(1); 450]), [200, 200, 50]);
    assert!(batches(Vec::new()).is_empty());
}

#[test]
fn target_replicas_exclude_removing_replicas() {
    let topic = TopicDescription {
        name: "t".into(),
        id: ottla_types::TopicId::ZERO,
        is_internal: false,
        partitions: vec![ottla_client::PartitionDescription {
            index: 0,
            leader: 1,
            leader_epoch: 0,
            replicas: vec![2, 3, 1],
            isr: vec![1, 2],
            offline: vec![],
        }],
    };
    let moving = Reassignment {
        partition: TopicPartition::new("t", 0),
        replicas: vec![2, 3, 1],
        adding: vec![3],
        removing: vec![1],
    };
    let metadata = partitions(&[topic], &[moving]);
    assert_eq!((metadata[0].replicas.clone(), metadata[0].is_moving), (vec![2, 3], true));
    assert!(metadata[0].is_on(1));
    let with_isr = |isr: &[i32]| PartitionView { isr: isr.to_vec(), ..metadata[0].clone() };
    assert!(!with_isr(&[1, 2]).is_under_replicated());
    assert!(with_isr(&[1, 3]).is_under_replicated());
}
