//! Finds other brokers for the planned copies that exceed a broker's room.

use super::{Freedom, Scale, Step};
use std::cmp::Reverse;

impl Scale<'_> {
    /// The largest copies go first, each to the broker with the most room left. One that fits nowhere stays.
    pub(super) fn redirect_overflow(&mut self) {
        let mut copies = Vec::new();
        for (set, weight) in self.input.weights.iter().enumerate() {
            if weight.freedom == Freedom::Fixed || weight.bytes == 0 {
                continue;
            }
            for (position, &broker) in self.fleet.sets[set].iter().enumerate() {
                if self.overflows(broker) && self.needs_copy(set, broker) {
                    copies.push((Reverse(weight.bytes), set, position));
                }
            }
        }
        copies.sort_unstable();
        for (_, set, position) in copies {
            let from = self.fleet.sets[set][position];
            if !self.overflows(from) {
                continue;
            }
            // A broker that has the replica now is one that the plan is meant to relieve.
            let targets =
                self.fleet.open().filter(|&to| self.needs_copy(set, to) && self.may_receive(set, from, to));
            let roomiest = targets.max_by_key(|&to| self.input.capacities[to].room - self.incoming_bytes[to]);
            if let Some(to) = roomiest {
                self.apply(Step { set, position, to, takes_lead: false });
            }
        }
    }

    fn overflows(&self, broker: usize) -> bool {
        self.fleet.is_open(broker) && self.incoming_bytes[broker] > self.input.capacities[broker].room
    }
}
