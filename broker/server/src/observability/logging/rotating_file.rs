//! A log file of bounded size.

use parking_lot::Mutex;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Appends to a file, and renames it to `NAME.1` when it is full. That replaces the previous `NAME.1`.
#[derive(Debug)]
pub(super) struct RotatingFile {
    path: PathBuf,
    max_bytes: u64,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    file: File,
    bytes: u64,
}

impl Current {
    fn open(path: &Path) -> io::Result<Self> {
        let file = File::options().create(true).append(true).mode(0o600).open(path)?;
        Ok(Self { bytes: file.metadata()?.len(), file })
    }
}

impl RotatingFile {
    pub(super) fn open(path: &Path, max_bytes: u64) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), max_bytes, current: Mutex::new(Current::open(path)?) })
    }

    fn append(&self, line: &[u8]) -> io::Result<()> {
        let mut current = self.current.lock();
        if current.bytes > 0 && current.bytes + line.len() as u64 > self.max_bytes {
            let mut previous = self.path.clone().into_os_string();
            previous.push(".1");
            // Another program may have moved the file away already.
            fs::rename(&self.path, previous)
                .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
            *current = Current::open(&self.path)?;
        }
        current.file.write_all(line)?;
        current.bytes += line.len() as u64;
        Ok(())
    }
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
