//! Finds the mount points above a path, in the kernel's table and in `/etc/fstab`. Other systems have neither.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The mount points at or above a path, other than the root.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mounts {
    pub mounted: Vec<PathBuf>,
    /// Those at which `/etc/fstab` wants a disk.
    pub configured: Vec<PathBuf>,
}

pub(super) fn above(path: &Path) -> io::Result<Mounts> {
    let Some(table) = read_table("/proc/self/mounts")? else { return Ok(Mounts::default()) };
    let fstab = read_table("/etc/fstab")?.unwrap_or_default();
    let path = resolved(&std::path::absolute(path)?);
    let is_above = |point: &PathBuf| point.parent().is_some() && path.starts_with(point);
    // A container may have the fstab of another machine, which often lists /tmp.
    let disks = entries(&fstab).filter(|(_, kind)| *kind != "tmpfs");
    let mounted: Vec<PathBuf> = entries(&table).map(|(point, _)| point).collect();
    // The kernel's table has no symbolic links. A mounted file system is not examined, because it may hang.
    let as_mounted = |point: PathBuf| if mounted.contains(&point) { point } else { resolved(&point) };
    let absolute = disks.map(|(point, _)| point).filter(|point| point.is_absolute());
    let configured = absolute.map(as_mounted).filter(is_above).collect();
    Ok(Mounts { mounted: mounted.into_iter().filter(is_above).collect(), configured })
}

/// Returns `None` if the table does not exist, or if a sandbox hides it.
fn read_table(path: &str) -> io::Result<Option<String>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// The mount point and the type of each line of a table in the format of fstab(5).
fn entries(table: &str) -> impl Iterator<Item = (PathBuf, &str)> {
    table.lines().filter(|line| !line.trim_start().starts_with('#')).filter_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let point = fields.next()?.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\");
        Some((point.into(), fields.next()?))
    })
}

/// Follows the symbolic links in the part of an absolute path that exists.
fn resolved(path: &Path) -> PathBuf {
    let resolve_up_to = |existing: &Path| {
        let rest = path.strip_prefix(existing).ok()?;
        Some(existing.canonicalize().ok()?.join(rest))
    };
    path.ancestors().find_map(resolve_up_to).unwrap_or_else(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_has_comments_and_escaped_spaces() {
        let table = "# /dev/old /old ext4\n\nUUID=1\t/mnt/disk\\0402  xfs nofail 0 2\n/dev/sdb none\n";
        assert_eq!(Vec::from_iter(entries(table)), [(PathBuf::from("/mnt/disk 2"), "xfs")]);
    }
}
