use super::multi_node::three;
use super::network::{Network, quorum};
use super::*;

fn settled() -> Network {
    let mut network = three(1);
    network.ticks(20);
    assert_eq!(network.leader(), Some(node(0)));
    network
}

/// The ticks among the next 80 in which node 1 hears from its leader.
fn heartbeats(network: &mut Network) -> usize {
    let has_heartbeat = |_: &usize| {
        network.tick();
        quorum(network, 1).raft.raft.election_elapsed == 0
    };
    (0..80).filter(has_heartbeat).count()
}

#[test]
fn heartbeats_are_rare_only_while_every_member_answers() {
    let mut network = settled();
    assert_eq!(heartbeats(&mut network), 10);
    network.cut_off(node(2));
    network.ticks(8);
    assert_eq!(heartbeats(&mut network), 40);
    network.cut.clear();
    network.ticks(2);
    assert_eq!(heartbeats(&mut network), 10);
}

#[test]
fn idle_ticks_have_no_effect_and_end_before_a_timeout() {
    for phase in 0..40 {
        for id in 0..3 {
            let mut network = settled();
            network.ticks(phase);
            let quorum = quorum(&mut network, id);
            for _ in 0..quorum.idle_ticks() {
                quorum.tick();
                assert!(quorum.drain().unwrap().is_empty(), "node {id} in phase {phase}");
            }
            assert_eq!(quorum.idle_ticks(), 0);
        }
    }
}

#[test]
fn an_entry_or_a_lost_connection_ends_the_sleep() {
    type Event = fn(&mut Quorum);
    let events: [(i32, Event); 3] = [
        (0, |leader| _ = leader.propose(Bytes::from_static(b"entry")).unwrap()),
        (0, |leader| leader.unreachable(node(1))),
        (1, |follower| follower.suspect(node(0))),
    ];
    for (id, event) in events {
        let mut network = settled();
        while quorum(&mut network, 1).raft.raft.election_elapsed > 0 {
            network.tick();
        }
        let quorum = quorum(&mut network, id);
        assert!(quorum.idle_ticks() >= 7);
        event(quorum);
        assert_eq!(quorum.idle_ticks(), 0);
    }
}
