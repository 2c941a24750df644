use super::*;

#[test]
fn a_large_request_makes_few_records() {
    let mut controller = cluster(3);
    let topic = CreateTopic { partitions: 1_000, replication_factor: 3, ..CreateTopic::with_defaults("t") };
    let outcome = controller.handle(0, Request::CreateTopics { topics: vec![topic], validate_only: false });
    assert_eq!(outcome.records.len(), 3);
    for id in 2..=3 {
        controller.handle(8_000, Request::BrokerHeartbeat(heartbeat(&controller, id)));
    }
    assert_eq!(controller.tick(9_000).records.len(), 2);
    let leads = |id| {
        controller
            .image()
            .topics()
            .values()
            .flat_map(|topic| topic.partitions.iter())
            .filter(|partition| partition.leader == BrokerId(id))
            .count()
    };
    assert_eq!((leads(1), leads(2) + leads(3)), (0, 1_000));
}
