//! Parses the CSV file of `reset-offsets --from-file`, as `--export`, Kafka's tool or a spreadsheet wrote it.

use anyhow::{Context, ensure};
use ottla_controller::is_valid_topic_name;
use ottla_metadata::diagnostics::quote;
use ottla_types::TopicPartition;
use std::collections::BTreeMap;

const COLUMNS: [&str; 3] = ["topic", "partition", "offset"];
/// No valid field contains a separator or a quote, so quoting needs no further rules.
const SEPARATORS: [char; 4] = [',', ';', '|', '\t'];

/// Skips empty rows and comments. A header row sets the order of the columns.
pub(super) fn parse(lines: &[String]) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let (mut offsets, mut order) = (BTreeMap::new(), [0, 1, 2]);
    for (line, number) in lines.iter().zip(1..) {
        let fields = fields(line);
        if fields.first().is_none_or(|first| first.starts_with('#') || *first == "sep=") {
            continue;
        }
        let named = COLUMNS.map(|name| fields.iter().position(|field| field.eq_ignore_ascii_case(name)));
        if let [Some(topic), Some(partition), Some(offset)] = named {
            order = [topic, partition, offset];
            continue;
        }
        let (at, offset) = row(&fields, order)
            .with_context(|| format!("line {number} is not topic,partition,offset: {}", quote(line)))?;
        // Kafka's tools write -1 for "no offset", which would become the start of the log.
        ensure!(
            offset >= 0,
            "line {number} gives {at} a negative offset; remove the line to leave it as it is"
        );
        let first = *offsets.entry(at.clone()).or_insert(offset);
        ensure!(first == offset, "line {number} gives {at} the offset {offset}, and an earlier line {first}");
    }
    ensure!(!offsets.is_empty(), "the file has no lines of topic,partition,offset");
    Ok(offsets)
}

/// The fields of a line, without the empty ones at its end.
fn fields(line: &str) -> Vec<&str> {
    let separator = SEPARATORS.into_iter().find(|separator| line.contains(*separator)).unwrap_or(',');
    let is_padding = |character: char| character.is_whitespace() || "\"'".contains(character);
    let mut fields: Vec<&str> = line.split(separator).map(|field| field.trim_matches(is_padding)).collect();
    while fields.pop_if(|last| last.is_empty()).is_some() {}
    fields
}

fn row(fields: &[&str], order: [usize; 3]) -> Option<(TopicPartition, i64)> {
    // A further field may be the rest of a number with a thousands separator.
    let fields = <[&str; 3]>::try_from(fields).ok()?;
    let [topic, partition, offset] = order.map(|column| fields.get(column).copied());
    let topic = topic.filter(|name| is_valid_topic_name(name))?;
    Some((TopicPartition::new(topic, partition?.parse().ok()?), offset?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
        parse(&text.lines().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn exported_and_edited_lines_are_read_back() {
        let expected =
            [(TopicPartition::new("orders", 0), 12), (TopicPartition::new("orders", 1), 13)].into();
        for text in [
            "orders,0,12\n\n\"orders\",1,13\n",
            "sep=;\nTopic;Partition;Offset\norders;0;12;\n;;\norders; 1; 13",
            "# plan\ntopic\toffset\tpartition\norders\t12\t0\norders\t13\t1",
        ] {
            assert_eq!(parsed(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn an_ambiguous_file_is_refused() {
        for text in [
            "",
            "t;0",
            "t,0,1,234",
            "t,0,\"1,234\"",
            "t;0;1.234",
            "t,0,1.2E+11",
            "t,,1",
            "t,0,-1",
            "t,0,1\nt,0,2",
        ] {
            assert!(parsed(text).is_err(), "{text}");
        }
    }
}
