//! A streaming writer for the Prometheus text format.
//!
//! The `prometheus` crate allocates a metric and its labels for every series before encoding. With up to ten
//! series per partition, this writer appends to one buffer instead.

use std::fmt::{Display, Write};

/// The body of a scrape. All samples of a family must directly follow its header.
#[derive(Debug, Default)]
pub struct Exposition {
    text: String,
}

impl Exposition {
    /// Writes a family header. `kind` is `counter`, `gauge` or `histogram`; `help` must be one line.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    pub fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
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
    fn labels_are_quoted_and_escaped() {
        let mut out = Exposition::default();
        out.family("x_total", "counter", "Things.");
        out.sample("x_total", &[], 1);
        out.sample("x_total", &[("a", "q\"b\\\n"), ("b", "")], 2.5);
        let expected = "# HELP x_total Things.\n# TYPE x_total counter\nx_total 1\nx_total{a=\"q\\\"b\\\\\\n\",b=\"\"} 2.5\n";
        assert_eq!(out.into_text(), expected);
    }
}
