//! A streaming writer for the Prometheus text format.
//!
//! The `prometheus` crate allocates a metric and its labels for every series before encoding. With up to ten
//! series per partition, this writer appends to one buffer instead.

use std::fmt::{Display, Write};

/// The body of a scrape. All samples of a family must directly follow its header.
#[derive(Debug)]
pub struct Exposition {
    text: String,
    /// Beyond this size, the series of single groups and topics are left out. The others have a fixed number.
    max_bytes: usize,
    /// The number of series that were left out.
    pub(super) left_out: usize,
}

impl Default for Exposition {
    fn default() -> Self {
        Self::within(usize::MAX)
    }
}

impl Exposition {
    pub(super) const fn within(max_bytes: usize) -> Self {
        Self { text: String::new(), max_bytes, left_out: 0 }
    }

    /// Writes a family header. `kind` is `counter`, `gauge` or `histogram`; `help` must be one line.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    pub fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        if self.text.len() > self.max_bytes
            && labels.iter().any(|(label, _)| matches!(*label, "group" | "topic"))
        {
            self.left_out += 1;
            return;
        }
        self.text.push_str(name);
        for (index, (label, text)) in labels.iter().enumerate() {
            self.text.push(if index == 0 { '{' } else { ',' });
            self.text.push_str(label);
            self.text.push_str("=\"");
            self.escape(text);
            self.text.push('"');
        }
        if !labels.is_empty() {
            self.text.push('}');
        }
        let _ = writeln!(self.text, " {value}");
    }

    pub fn into_text(self) -> String {
        self.text
    }

    fn escape(&mut self, text: &str) {
        for c in text.chars() {
            match c {
                '\\' => self.text.push_str("\\\\"),
                '"' => self.text.push_str("\\\""),
                '\n' => self.text.push_str("\\n"),
                c => self.text.push(c),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_scrape_leaves_out_only_the_series_of_groups_and_topics() {
        let mut out = Exposition::within(5);
        for label in ["group", "group", "topic", "limit"] {
            out.sample("x", &[(label, "a")], 1);
        }
        assert_eq!(out.left_out, 2);
        assert_eq!(out.into_text(), "x{group=\"a\"} 1\nx{limit=\"a\"} 1\n");
    }

    #[test]
    fn labels_are_quoted_and_escaped() {
        let mut out = Exposition::default();
        out.family("x_total", "counter", "Things.");
        out.sample("x_total", &[], 1);
        out.sample("x_total", &[("a", "q\"b\\\n"), ("b", "")], 2.5);
        let expected = "# HELP x_total Things.\n# TYPE x_total counter\nx_total 1\nx_total{a=\"q\\\"b\\\\\\n\",b=\"\"} 2.5\n";
        assert_eq!(out.into_text(), expected);
    }
}
