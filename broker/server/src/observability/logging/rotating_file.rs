//! A log file of bounded size.

use parking_lot::Mutex;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Appends to a file, and renames it to `NAME.1` when it is full. That replaces the previous `NAME.1`.
#[derive(Debug)]
pub(super) struct RotatingFile {
    path: PathBuf,
    max_bytes: u64,
    current: Mutex<File>,
}

fn open(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).mode(0o600).open(path)
}

impl RotatingFile {
    pub(super) fn open(path: &Path, max_bytes: u64) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), max_bytes, current: Mutex::new(open(path)?) })
    }

    fn append(&self, line: &[u8]) -> io::Result<()> {
        let mut file = self.current.lock();
        let mut opened = file.metadata()?;
        // Another program may have moved or deleted the file.
        if !fs::metadata(&self.path)
            .is_ok_and(|named| (named.dev(), named.ino()) == (opened.dev(), opened.ino()))
        {
            *file = open(&self.path)?;
            opened = file.metadata()?;
        }
        let mut bytes = opened.len();
        if bytes > 0 && bytes + line.len() as u64 > self.max_bytes && !is_stream(&self.path) {
            fs::rename(&self.path, self.path.with_added_extension("1"))?;
            (*file, bytes) = (open(&self.path)?, 0);
        }
        // The part of a line that fits on a full disk would spoil the next one.
        file.write_all(line).inspect_err(|_| _ = file.set_len(bytes))
    }
}

/// True for a device or a pipe, such as /dev/stdout, beside which no other file belongs.
pub(super) fn is_stream(path: &Path) -> bool {
    !path.is_file() || path.starts_with("/proc") || path.parent() == Some("/dev".as_ref())
}

/// `tracing` writes each line with one call, so a rotation never splits a line.
impl Write for &RotatingFile {
    /// Falls back to stderr, so that a full disk loses no line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.append(line).or_else(|_| io::stderr().write_all(line)).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_current_and_the_previous_file_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        fs::write(&path, "0\n").unwrap();
        let file = RotatingFile::open(&path, 5).unwrap();
        (1..5).for_each(|line| (&file).write_all(format!("{line}\n").as_bytes()).unwrap());
        let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!([read("audit.log.1"), read("audit.log")], ["2\n3\n", "4\n"]);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}
