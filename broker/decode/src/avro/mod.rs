//! The layout of Avro records: a table of types that refer to each other by their positions.

mod read;
mod time;

pub use time::{Clock, Unit};

use crate::schema::entry_bytes;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub struct Layout {
    pub nodes: Vec<Node>,
    pub root: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Node {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    String,
    /// The type `fixed` has a size, and `bytes` has none.
    Bytes {
        size: Option<usize>,
        meaning: Meaning,
    },
    Time(Clock, Unit),
    Enum(Vec<String>),
    Array(usize),
    Map(usize),
    /// With several types besides null, the JSON names the type: `{"long": 7}`.
    Union {
        branches: Vec<Member>,
        is_tagged: bool,
    },
    Record(Vec<Member>),
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Meaning {
    Raw,
    Decimal {
        precision: u64,
        scale: i64,
    },
    /// Each value has its own scale.
    BigDecimal,
    Uuid,
    /// A string that must be a UUID.
    UuidText,
}

/// A field of a record, or a branch of a union with the name of its type.
#[derive(Debug, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    pub node: usize,
    /// The default of a field, as JSON.
    pub default: Option<String>,
}

impl Layout {
    /// Confluent's serializers write a record of the schema `bytes` without its length.
    #[must_use]
    pub fn is_raw_bytes(&self) -> bool {
        matches!(self.nodes.get(self.root), Some(Node::Bytes { size: None, meaning: Meaning::Raw }))
    }

    pub(crate) fn bytes(&self) -> usize {
        let of_member =
            |member: &Member| entry_bytes(&member.name) + member.default.as_ref().map_or(0, String::len);
        let of_node = |node: &Node| match node {
            Node::Enum(symbols) => symbols.iter().map(|symbol| entry_bytes(symbol)).sum(),
            Node::Union { branches: members, .. } | Node::Record(members) => {
                members.iter().map(of_member).sum()
            }
            _ => 0,
        };
        size_of_val(self.nodes.as_slice()) + self.nodes.iter().map(of_node).sum::<usize>()
    }
}
