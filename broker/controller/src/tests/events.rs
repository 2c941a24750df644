//! The log messages and counters that decisions of the controller lead to.

use super::*;
use ottla_metadata::ImageDelta;
use ottla_metadata::diagnostics::{ClusterEvents, EventCounts, Message};

fn events_of(
    controller: &mut Controller,
    change: impl FnOnce(&mut Controller),
) -> (Vec<Message>, EventCounts) {
    let before = controller.image().clone();
    change(controller);
    let (mut events, after) = (ClusterEvents::default(), controller.image());
    events.record(&before, after, &ImageDelta::between(&before, after), &controller.config.file);
    (events.drain(), events.counts())
}

#[test]
fn a_fenced_broker_takes_five_lines_however_many_partitions_it_had() {
    let mut controller = cluster(3);
    create(&mut controller, "orders", &[&[3, 1, 2][..]; 1000], &[]);
    create(&mut controller, "invoices", &[&[1, 3]], &[("min.insync.replicas", "2")]);
    create(&mut controller, "single", &[&[3]], &[]);
    let (messages, counts) = events_of(&mut controller, |controller| fence(controller, 3));
    let expected = [
        "broker 3 (b3:9092) is fenced: its heartbeats have stopped",
        "ISR shrink: broker 3 left the ISR of 1002 partitions",
        "offline: no leader for 1 partition (single-0)",
        "below min.insync.replicas: acks=all is refused for 1 partition (invoices-0)",
        "leader election for 1000 partitions (orders-0, orders-1, orders-2 and 997 more)",
    ];
    assert_eq!(messages.len(), expected.len());
    assert!(
        messages.iter().zip(expected).all(|(message, start)| message.text.starts_with(start)),
        "{messages:#?}"
    );
    assert_eq!(counts, EventCounts { isr_shrinks: 1002, leader_elections: 1000, ..EventCounts::default() });
}

#[test]
fn only_a_leader_that_may_lack_records_counts_as_unclean() {
    for (returning, unclean) in [(1, 0), (2, 1)] {
        let mut controller = cluster(3);
        let key = create(&mut controller, "t", &[&[1, 2]], &[("unclean.leader.election.enable", "true")])[0];
        fence(&mut controller, 2);
        confirm(&mut controller, key);
        fence(&mut controller, 1);
        let (_, counts) = events_of(&mut controller, |controller| start(controller, 0, returning));
        assert_eq!((counts.leader_elections, counts.unclean_leader_elections), (1, unclean));
    }
}

#[test]
fn a_power_loss_is_an_unclean_election_only_for_topics_that_do_not_sync() {
    let mut controller = cluster(1);
    create(&mut controller, "synced", &[&[1]], &[]);
    create(&mut controller, "cached", &[&[1]], &[("flush.messages", "1000")]);
    let (messages, counts) = events_of(&mut controller, |controller| {
        let rebooted = RegisterBroker { previous_epoch: BrokerEpoch::NONE, ..restart(controller, 1) };
        controller.handle(60_000, Request::RegisterBroker(rebooted));
        let request = heartbeat(controller, 1);
        controller.handle(60_000, Request::BrokerHeartbeat(request));
    });
    let [message] = &messages[..] else { panic!("{messages:#?}") };
    assert!(message.text.starts_with("unclean leader election for 1 partition (cached-0)"), "{message:?}");
    assert_eq!(counts.unclean_leader_elections, 1);
}
