//! Nodes whose disks are restored from copies, or are full.

use super::multi_node::{texts, three};
use super::network::{Network, quorum};
use super::*;
use raft::eraftpb::{Message, MessageType};

fn restore(network: &mut Network, id: i32, disk: &Disk) {
    network.peers.get_mut(&node(id)).unwrap().disk = disk.clone();
    network.start(node(id));
}

#[test]
fn a_follower_that_lost_acknowledged_entries_gets_them_again_from_the_same_leader() {
    for is_emptied in [false, true] {
        let mut network = three(1);
        let old = if is_emptied { Disk::default() } else { network.peers[&node(2)].disk.clone() };
        network.propose("lost").unwrap();
        network.ticks(5);
        let leadership = quorum(&mut network, 0).leadership();
        restore(&mut network, 2, &old);
        network.ticks(10);
        assert_eq!(texts(&network, 2), ["lost"]);
        assert_eq!(quorum(&mut network, 0).leadership(), leadership);
        assert!(!quorum(&mut network, 2).lacks_entries());
    }
}

#[test]
fn a_newer_copy_neither_joins_nor_disturbs_the_older_majority() {
    for seed in 0..30 {
        let mut network = three(seed);
        let old = [0, 1].map(|id| network.peers[&node(id)].disk.clone());
        for _ in 0..seed % 3 {
            network.start(network.leader().unwrap());
            network.ticks(150);
        }
        network.propose("first history").unwrap();
        network.ticks(5);
        // A new term makes the node store its commit index.
        network.start(network.leader().unwrap());
        network.ticks(150);
        (0..3).for_each(|id| network.crash(node(id)));
        network.deliver();
        network.history.clear();
        network.leaders.clear();
        (network.may_fork, network.seed) = (true, seed + 100);
        (0..).zip(&old).for_each(|(id, disk)| restore(&mut network, id, disk));
        network.ticks(150);
        network.propose("second history").unwrap();
        network.ticks(5);
        let (leadership, late) =
            (quorum(&mut network, 0).leadership(), network.peers[&node(2)].disk.0.clone());
        network.history.clear();
        network.start(node(2));
        network.ticks(150);
        assert_eq!(quorum(&mut network, 0).leadership(), leadership, "seed {seed}");
        assert_eq!(network.peers[&node(2)].disk.0, late, "seed {seed}");
        assert_eq!([texts(&network, 0), texts(&network, 1)], [["second history"]; 2], "seed {seed}");
    }
}

#[test]
fn builds_without_term_ids_read_one_as_an_empty_batch() {
    assert_eq!(crate::decode(history::encode_term_id(u64::MAX)), Ok(Vec::new()));
}

#[test]
fn a_node_that_waits_for_space_queues_nothing() {
    let mut network = three(1);
    let follower = quorum(&mut network, 1);
    let term = follower.leadership().term + 1;
    let heartbeat = Message {
        msg_type: MessageType::MsgHeartbeat,
        from: node(2).0,
        to: node(1).0,
        term,
        ..Message::default()
    };
    let heartbeat = message::to_bytes(heartbeat, None);
    follower.step(&heartbeat).unwrap();
    let Some(Effect::Persist(write)) = follower.drain().unwrap().pop() else { panic!("the term is stored") };
    follower.stall();
    for _ in 0..1_000 {
        follower.step(&heartbeat).unwrap();
    }
    follower.persisted(write.number);
    follower.step(&heartbeat).unwrap();
    assert_eq!(follower.drain().unwrap().len(), 2, "only the first and the last heartbeat are answered");
}

#[test]
fn a_snapshot_that_a_leader_drops_while_it_waits_for_space_is_sent_again() {
    let mut network = three(1);
    network.crash(node(2));
    for _ in 0..100 {
        network.propose(&"x".repeat(64 << 10));
        network.tick();
    }
    let leader = quorum(&mut network, 0);
    leader.unreachable(node(2));
    leader.propose("last".into()).unwrap();
    let Some(Effect::Persist(write)) = leader.drain().unwrap().pop() else { panic!("the entry is stored") };
    let response = Message {
        msg_type: MessageType::MsgHeartbeatResponse,
        from: node(2).0,
        to: node(0).0,
        term: leader.leadership().term,
        ..Message::default()
    };
    let response = message::to_bytes(response, None);
    leader.stall();
    leader.step(&response).unwrap();
    leader.persisted(write.number);
    leader.step(&response).unwrap();
    let kind = |bytes: &bytes::Bytes| message::from_bytes(bytes.clone()).unwrap().0.get_msg_type();
    let is_snapshot = |effect: &Effect| matches!(effect, Effect::Send { bytes, .. } if kind(bytes) == MessageType::MsgSnapshot);
    assert!(leader.drain().unwrap().iter().any(is_snapshot));
}

#[test]
fn a_member_is_active_for_one_election_timeout_after_each_response() {
    for phase in 0..30 {
        let mut network = three(1);
        network.ticks(phase);
        while quorum(&mut network, 2).raft.raft.election_elapsed > 0 {
            network.tick();
        }
        network.crash(node(2));
        let is_active = |network: &mut Network, id| {
            quorum(network, 0).status().members.iter().any(|it| it.node == node(id) && it.is_recently_active)
        };
        network.ticks(25);
        assert!(is_active(&mut network, 2), "phase {phase}");
        network.ticks(10);
        assert_eq!(quorum(&mut network, 0).successor(), Some(node(1)));
        quorum(&mut network, 0).unreachable(node(1));
        assert!(!is_active(&mut network, 1) && !is_active(&mut network, 2), "phase {phase}");
    }
}

/// Node 1 has forgotten an entry that only node 0 has too, and all three start together.
fn with_rolled_back_voter(seed: u64) -> Network {
    let mut network = three(seed);
    let old = network.peers[&node(1)].disk.clone();
    network.crash(node(2));
    let index = network.propose("committed").unwrap();
    network.ticks(5);
    (0..2).for_each(|id| network.crash(node(id)));
    network.deliver();
    restore(&mut network, 1, &old);
    quorum(&mut network, 1).expect_committed(index);
    [0, 2].into_iter().for_each(|id| network.start(node(id)));
    network
}

#[test]
fn a_rolled_back_voter_elects_the_node_that_has_reported_more() {
    for seed in 0..30 {
        let mut network = with_rolled_back_voter(seed);
        network.ticks(150);
        assert_eq!([0, 1, 2].map(|id| texts(&network, id)), [["committed"]; 3], "seed {seed}");
    }
}

#[test]
fn a_rolled_back_voter_elects_an_incomplete_log_if_that_node_stays_away() {
    let mut network = with_rolled_back_voter(1);
    network.crash(node(0));
    network.history.clear();
    network.ticks(90);
    assert_eq!(network.leader(), None);
    network.ticks(150);
    assert!(network.leader().is_some() && texts(&network, 1).is_empty());
}
