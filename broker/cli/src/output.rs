//! Tables, lines and JSON on stdout, and messages on stderr. All text is escaped here.
//!
//! A closed pipe only discards the output, so `| head` neither interrupts a change nor hides a failure.

use crate::{escape, progress};
pub(crate) use ottla_admin::text::{count, ids, shell_word};
use serde_json::Value;
use std::io::{ErrorKind, Write};
use std::os::fd::AsFd;
use tokio::io::Interest;
use tokio::net::unix::pipe;

/// A longer cell does not widen the other rows.
const MAX_COLUMN_CHARS: usize = 256;

/// Prints a message to stderr. Unlike `eprintln!`, it escapes the text and does not panic if stderr is closed.
macro_rules! note {
    ($($argument:tt)*) => { $crate::output::message(&format!($($argument)*)) };
}
pub(crate) use note;

pub(crate) fn message(text: &str) {
    progress::clear();
    let _ = writeln!(std::io::stderr(), "{}", escape::message(text));
}

/// A text table whose columns are sized to their contents.
#[derive(Debug)]
pub(crate) struct Table {
    headings: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new(headings: &[&'static str]) -> Self {
        Self { headings: headings.to_vec(), rows: Vec::new() }
    }

    pub(crate) fn row(&mut self, cells: Vec<String>) {
        debug_assert_eq!(cells.len(), self.headings.len(), "a cell for each heading");
        self.rows.push(cells.iter().map(|cell| escape::line(cell).into_owned()).collect());
    }

    /// Numbers are aligned to the right, everything else to the left.
    pub(crate) fn lines(&self) -> Vec<String> {
        let width = |column: usize| {
            let cells = self.rows.iter().map(|row| row[column].chars().count());
            cells
                .filter(|chars| *chars <= MAX_COLUMN_CHARS)
                .chain([self.headings[column].len()])
                .max()
                .unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.headings.len()).map(width).collect();
        let numeric = |column: usize| {
            !self.rows.is_empty()
                && self.rows.iter().all(|row| row[column].parse::<f64>().is_ok() || row[column] == "-")
        };
        let right: Vec<bool> = (0..self.headings.len()).map(numeric).collect();
        let line = |cells: Vec<&str>| {
            let padded =
                cells.iter().enumerate().map(|(column, cell)| match (right[column], widths[column]) {
                    (true, width) => format!("{cell:>width$}"),
                    (false, width) => format!("{cell:<width$}"),
                });
            padded.collect::<Vec<_>>().join("  ").trim_end().to_owned()
        };
        let rows = self.rows.iter().map(|row| line(row.iter().map(String::as_str).collect()));
        std::iter::once(line(self.headings.clone())).chain(rows).collect()
    }

    pub(crate) fn print(&self) -> std::io::Result<()> {
        self.lines().iter().try_for_each(|text| line(text))
    }
}

/// Prints exactly one line: a line break in `text` is escaped.
pub(crate) fn line(text: &str) -> std::io::Result<()> {
    progress::clear();
    match writeln!(std::io::stdout().lock(), "{}", escape::line(text)) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written,
    }
}

/// Prints a text whose line breaks are the command's own.
pub(crate) fn lines(text: &str) -> std::io::Result<()> {
    text.split('\n').try_for_each(line)
}

/// Pretty-prints a JSON value to stdout.
pub(crate) fn json(value: &Value) -> std::io::Result<()> {
    lines(&format!("{value:#}"))
}

/// Resolves when the reader of stdout has closed it, even if nothing is being written.
pub(crate) async fn closed() {
    // The checked constructor would make stdout non-blocking. This one fails for a file, which has no reader.
    let stdout = std::io::stdout().as_fd().try_clone_to_owned();
    if let Ok(stdout) = stdout.and_then(pipe::Sender::from_owned_fd_unchecked) {
        while let Ok(ready) = stdout.ready(Interest::WRITABLE).await {
            if ready.is_write_closed() {
                return;
            }
            // This clears the readiness, so that the loop waits for the next event.
            let _ = stdout.try_io::<()>(|| Err(ErrorKind::WouldBlock.into()));
        }
    }
    std::future::pending().await
}

/// Formats a value, or `-` if there is none.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(&["NAME", "PARTITIONS"]);
        table.row(vec!["a-long-name".to_owned(), "3".to_owned()]);
        table.row(vec!["b".to_owned(), "12".to_owned()]);
        let lines = ["NAME         PARTITIONS", "a-long-name           3", "b                    12"];
        assert_eq!(table.lines(), lines);
    }

    #[test]
    fn a_cell_cannot_add_a_row_or_stretch_the_others() {
        let mut table = Table::new(&["NAME", "N"]);
        table.row(vec!["a\nbc".to_owned(), "1".to_owned()]);
        table.row(vec!["\x1b".repeat(30_000), "2".to_owned()]);
        assert_eq!(table.lines()[..2], ["NAME   N", "a\\nbc  1"]);
    }
}
