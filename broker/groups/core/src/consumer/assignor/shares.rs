//! Evens out members with different subscriptions. It decides how many partitions of each topic a member gets, but not
//! which ones.

use super::{MemberSpec, Partitions};
use ottla_types::TopicId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// The number of a member's partitions in each topic of which it has any.
pub(super) type Shares = BTreeMap<TopicId, usize>;

/// For each member that a search has reached: the member and the topic from which it would get a partition.
type Donors = BTreeMap<usize, (usize, TopicId)>;

struct Scale<'a> {
    members: &'a [MemberSpec],
    subscribers: &'a BTreeMap<TopicId, Arc<Vec<usize>>>,
    shares: Vec<Shares>,
    counts: Vec<usize>,
    /// The count and the index of each member whose count may still change.
    open: BTreeSet<(usize, usize)>,
}

/// Moves partitions along chains of members, from the most loaded one to any with at least two fewer. That ends, because
/// each chain lowers the sum of the squared counts.
pub(super) fn even_shares(
    members: &[MemberSpec],
    subscribers: &BTreeMap<TopicId, Arc<Vec<usize>>>,
    targets: &[Partitions],
) -> Vec<Shares> {
    let count =
        |target: &Partitions| target.iter().map(|(topic, partitions)| (*topic, partitions.len())).collect();
    let shares: Vec<Shares> = targets.iter().map(count).collect();
    let counts: Vec<usize> = shares.iter().map(|shares| shares.values().sum()).collect();
    let open = counts.iter().copied().zip(0..).collect();
    let mut scale = Scale { members, subscribers, shares, counts, open };
    while let Some(&(_, start)) = scale.open.last() {
        let mut donors = Donors::new();
        match scale.find_receiver(start, &mut donors) {
            Some(receiver) => scale.shift(start, receiver, &donors),
            // These members can pass partitions only to each other, and no other member has two more than any of them.
            None => {
                for member in donors.into_keys().chain([start]) {
                    scale.open.remove(&(scale.counts[member], member));
                }
            }
        }
    }
    scale.shares
}

impl Scale<'_> {
    /// Finds the least loaded member at the end of a shortest chain.
    fn find_receiver(&self, start: usize, donors: &mut Donors) -> Option<usize> {
        let lighter = self.open.range(..(self.counts[start].checked_sub(1)?, 0)).map(|(_, member)| *member);
        lighter.clone().next()?;
        let (mut queue, mut seen_topics) = (VecDeque::from([start]), BTreeSet::new());
        while let Some(donor) = queue.pop_front() {
            let topics = self.shares[donor].keys().copied();
            for member in lighter.clone() {
                if let Some(topic) = topics.clone().find(|topic| self.members[member].topics.contains(topic))
                {
                    donors.insert(member, (donor, topic));
                    return Some(member);
                }
            }
            for topic in topics.filter(|topic| seen_topics.insert(*topic)) {
                for &member in self.subscribers[&topic].iter() {
                    let is_open = self.open.contains(&(self.counts[member], member));
                    if is_open && member != start && !donors.contains_key(&member) {
                        donors.insert(member, (donor, topic));
                        queue.push_back(member);
                    }
                }
            }
        }
        None
    }

    fn shift(&mut self, start: usize, receiver: usize, donors: &Donors) {
        let mut member = receiver;
        while let Some(&(donor, topic)) = donors.get(&member) {
            *self.shares[member].entry(topic).or_default() += 1;
            let share = self.shares[donor].remove(&topic).expect("a donor has a partition of the topic") - 1;
            self.shares[donor].extend((share > 0).then_some((topic, share)));
            member = donor;
        }
        assert_eq!(member, start, "a chain begins where its search did");
        for (member, count) in [(start, self.counts[start] - 1), (receiver, self.counts[receiver] + 1)] {
            self.open.remove(&(std::mem::replace(&mut self.counts[member], count), member));
            self.open.insert((count, member));
        }
    }
}
