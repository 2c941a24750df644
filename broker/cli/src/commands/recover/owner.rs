//! Lets root run `ottla recover` as the user who owns the broker's files, so that the broker can read what the
//! command writes.

use anyhow::Context;
use ottla_storage::names::META_PROPERTIES;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

const ROOT: u32 = 0;

/// The identity of a broker that does not run as root.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Owner {
    user: u32,
    /// The group of new files, and then those of the directories. On Kubernetes, only its group may write a volume.
    groups: Vec<u32>,
}

impl Owner {
    /// Returns `None` if this process is not root, or if root owns the broker's files.
    pub(super) fn to_act_as(dirs: &[PathBuf]) -> anyhow::Result<Option<Self>> {
        // SAFETY: The call has no preconditions.
        if unsafe { libc::geteuid() } != ROOT {
            return Ok(None);
        }
        let identities = dirs.iter().map(|dir| dir.join(META_PROPERTIES));
        let mut found = Vec::new();
        for path in identities.chain(dirs.iter().cloned()) {
            match std::fs::metadata(&path) {
                Ok(file) => found.push(file),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error).with_context(|| format!("cannot stat {}", path.display())),
            }
        }
        // A broker that runs as root has written its identity as root, whoever owns the directory.
        let Some(first) = found.first().filter(|file| file.uid() != ROOT) else { return Ok(None) };
        Ok(Some(Self { user: first.uid(), groups: found.iter().map(MetadataExt::gid).collect() }))
    }

    pub(super) fn user(&self) -> u32 {
        self.user
    }

    /// Makes the whole process act as the owner, until [`become_root`].
    pub(super) fn assume(&self) -> io::Result<()> {
        // SAFETY: The pointer and the length describe one live slice, and the other calls take only numbers.
        unsafe {
            check(libc::setgroups(self.groups.len() as _, self.groups.as_ptr()))?;
            check(libc::setegid(self.groups[0]))?;
            check(libc::seteuid(self.user))
        }
    }
}

/// Ends the effect of [`Owner::assume`].
pub(super) fn become_root() -> io::Result<()> {
    // SAFETY: The calls take only numbers.
    unsafe {
        check(libc::seteuid(ROOT))?;
        check(libc::setegid(libc::getgid()))
    }
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
