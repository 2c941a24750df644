//! Named profiles. Each is a file like that of `--command-config`, which only its owner can read.

use anyhow::{Context, ensure};
use std::fs::{self, DirBuilder, File};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::PathBuf;

const EXTENSION: &str = ".properties";
/// The permission bits of the group and of other users.
const SHARED: u32 = 0o077;

#[derive(Debug, Clone)]
pub(crate) struct Profile {
    pub(crate) name: String,
    pub(crate) path: PathBuf,
}

fn directory() -> anyhow::Result<PathBuf> {
    let chosen = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let config = chosen.or_else(|| Some(std::env::home_dir()?.join(".config")));
    Ok(config.context("profiles need HOME or XDG_CONFIG_HOME")?.join("ottla/profiles"))
}

impl Profile {
    pub(crate) fn named(name: &str) -> anyhow::Result<Self> {
        let is_allowed = |letter: char| letter.is_alphanumeric() || "-_.".contains(letter);
        ensure!(
            name.starts_with(char::is_alphanumeric) && name.chars().all(is_allowed),
            "the name of a profile has only letters and digits, and -, _ or . after the first"
        );
        Ok(Self { name: name.to_owned(), path: directory()?.join(format!("{name}{EXTENSION}")) })
    }

    /// Returns the profiles in the order of their names.
    pub(crate) fn all() -> anyhow::Result<Vec<Self>> {
        let directory = directory()?;
        let entries = match fs::read_dir(&directory).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries.with_context(|| format!("cannot read {}", directory.display()))?,
        };
        let of_entry =
            |entry: fs::DirEntry| Self::named(entry.file_name().to_str()?.strip_suffix(EXTENSION)?).ok();
        let mut profiles = Vec::from_iter(entries.into_iter().filter_map(of_entry));
        profiles.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(profiles)
    }

    /// Fails unless the profile exists and is private.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        let mode = self.path.metadata().map_err(|error| self.explain(error))?.permissions().mode();
        ensure!(
            mode & SHARED == 0,
            "other users have access to profile {:?}; run chmod 600 {}",
            self.name,
            self.path.display()
        );
        Ok(())
    }

    pub(crate) fn create(&self, text: &str) -> anyhow::Result<()> {
        let directory = directory()?;
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.with_context(|| format!("cannot create {}", directory.display()))?;
        let opened = File::options().write(true).create_new(true).mode(0o600).open(&self.path);
        let mut file = opened.map_err(|error| self.explain(error))?;
        let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
        written.inspect_err(|_| _ = fs::remove_file(&self.path)).map_err(|error| self.explain(error))
    }

    pub(crate) fn delete(&self) -> anyhow::Result<()> {
        fs::remove_file(&self.path).map_err(|error| self.explain(error))
    }

    fn explain(&self, error: std::io::Error) -> anyhow::Error {
        let name = &self.name;
        match error.kind() {
            ErrorKind::NotFound => anyhow::anyhow!("there is no profile {name:?}; see `ottla profile list`"),
            ErrorKind::AlreadyExists => anyhow::anyhow!("profile {name:?} exists; delete it first"),
            _ => anyhow::Error::from(error).context(self.path.display().to_string()),
        }
    }
}
