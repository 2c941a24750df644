//! The layout of Protobuf records: tables of messages and enums that refer to each other by their positions.

mod read;
mod well_known;
mod wire;

pub use well_known::{WellKnown, camel_case};

use crate::input::{Input, Result};
use crate::schema::entry_bytes;
use serde::{Deserialize, Serialize};

/// A message begins with the tag of a field, and fields count from 1.
const LOWEST_TAG: u8 = 1 << 3;

#[derive(Debug, Serialize, Deserialize)]
pub struct Layout {
    /// Sorted by name.
    pub messages: Vec<Message>,
    /// The numbers and names of each enum, sorted by number.
    pub enums: Vec<Vec<(i32, String)>>,
    /// The messages that the schema's own file declares, in its order.
    pub top_level: Vec<usize>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Message {
    /// The name with its package.
    pub name: String,
    /// Sorted by number.
    pub fields: Vec<Field>,
    /// The messages that are declared within this one.
    pub nested: Vec<usize>,
    pub is_map_entry: bool,
    pub well_known: Option<WellKnown>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Field {
    pub name: String,
    pub number: u32,
    pub kind: Kind,
    pub count: Count,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Count {
    /// A missing value is zero or empty.
    One,
    Optional,
    /// The field belongs to the `oneof` with this index.
    OneOf(i32),
    List,
    Map,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    Double,
    Float,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Bool,
    String,
    Bytes,
    Enum(usize),
    Message(usize),
}

impl Layout {
    pub(crate) fn message(&self, position: usize) -> Result<&Message> {
        self.messages.get(position).ok_or("the schema lacks a message")
    }

    #[must_use]
    pub fn position_of(&self, name: &str) -> Option<usize> {
        self.messages.binary_search_by(|message| message.name.as_str().cmp(name)).ok()
    }

    pub(crate) fn first_message(&self) -> Option<usize> {
        self.top_level.first().copied()
    }

    /// Consumes the indexes that name a message. The serializer of KafkaJS writes none.
    pub(crate) fn named_message(&self, input: &mut Input<'_>) -> Option<usize> {
        let start = input.0;
        let named = self.follow_indexes(input);
        if named.is_none() && start.first().is_none_or(|byte| *byte >= LOWEST_TAG) {
            input.0 = start;
            return self.first_message();
        }
        named
    }

    /// A count is followed by one index for each level of nesting. The count 0 stands for the first message.
    fn follow_indexes(&self, input: &mut Input<'_>) -> Option<usize> {
        let mut next = || usize::try_from(input.zigzag().ok()?).ok();
        let mut position = self.first_message()?;
        let mut choices = &self.top_level;
        for _ in 0..next()? {
            position = self.choose(choices, next()?)?;
            choices = &self.message(position).ok()?.nested;
        }
        Some(position)
    }

    /// Serializers disagree on whether the hidden message for the entries of a map has an index. An index that names
    /// such a message is still clear if only one other is declared.
    fn choose(&self, choices: &[usize], index: usize) -> Option<usize> {
        let is_declared =
            |position: &usize| self.message(*position).is_ok_and(|message| !message.is_map_entry);
        let named = *choices.get(index)?;
        let mut declared = choices.iter().copied().filter(is_declared);
        if is_declared(&named) { Some(named) } else { declared.next().filter(|_| declared.next().is_none()) }
    }

    pub(crate) fn bytes(&self) -> usize {
        let messages = self.messages.iter().map(|message| &message.name);
        let fields = self.messages.iter().flat_map(|message| &message.fields).map(|field| &field.name);
        let symbols = self.enums.iter().flatten().map(|(_, name)| name);
        messages.chain(fields).chain(symbols).map(|name| entry_bytes(name)).sum()
    }
}
