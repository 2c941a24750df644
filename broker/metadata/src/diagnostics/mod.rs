//! Log messages, event counters, lag and the health of partitions, for diagnosing incidents.
//!
//! No decision of a broker depends on this module. Messages name a few examples and count the rest, so that
//! their number does not grow with the number of partitions or group members.

mod cluster;
mod consumer_lag;
mod groups;
mod partition_health;

pub use cluster::{ClusterEvents, EventCounts};
pub use consumer_lag::{PartitionLag, Remainder, TotalLag, Unread, committed_position, missed_offsets};
pub use groups::{GroupEvent, GroupEventKind, GroupEvents, MemberName};
pub use partition_health::{PartitionHealth, Replication};

use std::fmt;

/// The number of names in a message.
const EXAMPLES: usize = 3;

/// A line for the broker's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The event was not planned, and may need an administrator.
    pub is_warning: bool,
    /// Describes the event and, in a warning, the next step.
    pub text: String,
}

/// A count with the first few names. It is displayed as `a, b, c and 7 more`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Examples {
    count: usize,
    names: Vec<String>,
}

impl Examples {
    /// Counts one item. `name` is called only for the first few.
    pub fn add(&mut self, name: impl FnOnce() -> String) {
        self.count += 1;
        if self.names.len() < EXAMPLES {
            self.names.push(name());
        }
    }
}

impl FromIterator<String> for Examples {
    fn from_iter<I: IntoIterator<Item = String>>(names: I) -> Self {
        let mut examples = Self::default();
        names.into_iter().for_each(|name| examples.add(|| name));
        examples
    }
}

impl fmt::Display for Examples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names.join(", "))?;
        match self.count - self.names.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// Quotes a name that a client chose. It is escaped and shortened, so that it cannot forge or flood log
/// lines.
#[must_use]
pub fn quote(name: &str) -> String {
    const MAX_BYTES: usize = 200;
    format!("{:?}", &name[..name.floor_char_boundary(MAX_BYTES)])
}
