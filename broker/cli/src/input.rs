//! Reads files and stdin, and splits text into lines however it was saved.
//!
//! A byte order mark selects UTF-8 or UTF-16 and is dropped. Without one, the bytes of a line are not changed.

use anyhow::{Context, ensure};
use bytes::{Bytes, BytesMut};
use ottla_text::Transcoder;
use std::io::{self, Read};
use std::path::Path;
use tokio::sync::mpsc;

const MAX_TEXT_BYTES: usize = 64 << 20;
const READ_BYTES: usize = 64 << 10;

/// Splits a stream at LF and CRLF, and yields each line as soon as it is complete.
#[derive(Default)]
struct Splitter {
    transcoder: Transcoder,
    buffer: BytesMut,
    /// This many bytes at the start of the buffer hold no line feed.
    searched_bytes: usize,
    max_line_bytes: usize,
    has_ended: bool,
}

impl Splitter {
    /// An empty read ends the stream.
    fn push(&mut self, read: Vec<u8>) -> anyhow::Result<()> {
        self.has_ended = read.is_empty();
        self.buffer.extend_from_slice(&self.transcoder.convert(read).context("cannot read stdin")?);
        Ok(())
    }

    fn next_line(&mut self) -> anyhow::Result<Option<Bytes>> {
        let rest = &self.buffer[self.searched_bytes..];
        let found = memchr::memchr(b'\n', rest);
        self.searched_bytes += found.unwrap_or(rest.len());
        ensure!(self.searched_bytes <= self.max_line_bytes, "longer than {} bytes", self.max_line_bytes);
        let mut line = match found {
            Some(_) => self.buffer.split_to(self.searched_bytes + 1),
            None if self.has_ended && !self.buffer.is_empty() => self.buffer.split(),
            None => return Ok(None),
        };
        self.searched_bytes = 0;
        line.truncate(line.len() - usize::from(line.ends_with(b"\n")) - usize::from(line.ends_with(b"\r\n")));
        Ok(Some(line.freeze()))
    }
}

/// The lines of stdin, which a separate thread reads.
pub(crate) struct StdinLines {
    reads: mpsc::Receiver<io::Result<Vec<u8>>>,
    splitter: Splitter,
}

impl StdinLines {
    pub(crate) fn new(max_line_bytes: usize) -> Self {
        let (sender, reads) = mpsc::channel(4);
        std::thread::spawn(move || {
            loop {
                let mut buffer = vec![0; READ_BYTES];
                let read = match io::stdin().read(&mut buffer) {
                    Ok(0) => return,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    read => read.map(|bytes| {
                        buffer.truncate(bytes);
                        buffer
                    }),
                };
                if sender.blocking_send(read).is_err() {
                    return;
                }
            }
        });
        Self { reads, splitter: Splitter { max_line_bytes, ..Splitter::default() } }
    }

    pub(crate) async fn next(&mut self) -> anyhow::Result<Option<Bytes>> {
        loop {
            let line = self.splitter.next_line()?;
            if line.is_some() || self.splitter.has_ended {
                return Ok(line);
            }
            let read = self.reads.recv().await.unwrap_or(Ok(Vec::new()));
            self.splitter.push(read.context("cannot read stdin")?)?;
        }
    }
}

/// Reads a whole file, or stdin if `path` is `-`.
pub(crate) fn read_bytes(path: &Path, max_bytes: usize) -> anyhow::Result<Bytes> {
    let read = || {
        let source: Box<dyn Read> =
            if path == "-" { Box::new(io::stdin()) } else { Box::new(std::fs::File::open(path)?) };
        let mut content = Vec::new();
        source.take(max_bytes as u64 + 1).read_to_end(&mut content)?;
        ensure!(content.len() <= max_bytes, "it is larger than {max_bytes} bytes");
        Ok(content.into())
    };
    read().with_context(|| format!("cannot read {}", path.display()))
}

/// Like [`read_bytes`], for the lines of a text file. Here a single CR also ends a line.
pub(crate) fn read_lines(path: &Path) -> anyhow::Result<Vec<String>> {
    let text = ottla_text::decode(&read_bytes(path, MAX_TEXT_BYTES)?)
        .with_context(|| format!("cannot read {}", path.display()))?;
    // Joining two files leaves a byte order mark at the start of a line.
    let lines = text.lines().flat_map(|line| line.trim_start_matches('\u{feff}').split('\r'));
    Ok(lines.map(str::to_owned).collect())
}

/// Checks that a line is text, and drops the byte order mark that joining two files leaves at its start.
pub(crate) fn as_text(line: &[u8]) -> anyhow::Result<&str> {
    ensure!(!line.contains(&0), "binary data, or UTF-16 without a byte order mark; save the text as UTF-8");
    let text = str::from_utf8(line).ok().context("not UTF-8; save the text as UTF-8")?;
    Ok(text.trim_start_matches('\u{feff}'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(input: &[u8], read_bytes: usize) -> anyhow::Result<Vec<Bytes>> {
        let (mut splitter, mut lines) = (Splitter { max_line_bytes: 16, ..Splitter::default() }, Vec::new());
        for read in input.chunks(read_bytes).chain([&[][..]]) {
            splitter.push(read.to_vec())?;
            while let Some(line) = splitter.next_line()? {
                lines.push(line);
            }
        }
        Ok(lines)
    }

    #[test]
    fn lines_depend_neither_on_the_encoding_nor_on_the_size_of_reads() {
        let text = "\u{feff}a\r\n\n\u{a0a}\u{100}\u{a0a}😀\nb\rc";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        for input in [text.into(), text[3..].into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            for read_bytes in 1..=input.len() {
                assert_eq!(split(&input, read_bytes).unwrap(), ["a", "", "\u{a0a}\u{100}\u{a0a}😀", "b\rc"]);
            }
        }
    }

    #[test]
    fn bytes_without_a_mark_are_kept() {
        for input in [&b"\xef\xbb"[..], b"\xff", b"\0\0", b"caf\xe9"] {
            assert_eq!(split(input, 1).unwrap(), [input]);
        }
    }

    #[test]
    fn long_lines_and_broken_encodings_are_refused() {
        for input in [&[b'x'; 17][..], b"\xff\xfea", b"\xff\xfe\0\xd8", b"\xff\xfe\0\0a\0\0\0"] {
            assert!(split(input, 3).is_err(), "{input:?}");
        }
    }
}
