//! Parses the `--topic` argument of the offset commands.

use ottla_types::TopicPartition;
use std::collections::BTreeMap;

/// A topic, or some of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Selection {
    pub(super) topic: String,
    /// An empty list selects all partitions.
    pub(super) partitions: Vec<i32>,
}

impl Selection {
    pub(super) fn has(&self, at: &TopicPartition) -> bool {
        self.topic == at.topic && (self.partitions.is_empty() || self.partitions.contains(&at.partition))
    }
}

/// Names a selected topic or partition that `offsets` lacks.
pub(super) fn first_absent(
    selections: &[Selection],
    offsets: &BTreeMap<TopicPartition, i64>,
) -> Option<String> {
    selections.iter().find_map(|Selection { topic, partitions }| {
        let mut named = partitions.iter().map(|index| TopicPartition::new(topic, *index));
        let absent = named.find(|at| !offsets.contains_key(at)).map(|at| at.to_string());
        absent.or_else(|| offsets.keys().all(|at| at.topic != *topic).then(|| format!("topic {topic:?}")))
    })
}

/// Parses `TOPIC` or `TOPIC:0,1`.
pub(super) fn selection(text: &str) -> Result<Selection, String> {
    let Some((topic, partitions)) = text.split_once(':') else {
        return Ok(Selection { topic: text.to_owned(), partitions: Vec::new() });
    };
    let partition =
        |text: &str| text.trim().parse::<i32>().map_err(|_| format!("{text:?} is not a partition"));
    let partitions = partitions.split(',').map(partition).collect::<Result<_, _>>()?;
    Ok(Selection { topic: topic.to_owned(), partitions })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_is_a_topic_or_some_of_its_partitions() {
        let some = selection("orders:0,2").unwrap();
        assert!(some.has(&TopicPartition::new("orders", 2)) && !some.has(&TopicPartition::new("orders", 1)));
        assert!(selection("orders").unwrap().has(&TopicPartition::new("orders", 1)));
        assert!(selection("orders:x").is_err());
    }
}
