//! The `meta.properties` file, which ties a log directory to a cluster and a broker.

use crate::DirsError;
use crate::checkpoint::{Durability, format_properties, parse_properties, replace_file};
use crate::disk::Disk;
use crate::error::DiskError;
use crate::names;
use crate::stored::read_text;
use ottla_types::{BrokerId, DirectoryId};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The identity of a formatted log directory, in version 1 of Kafka's format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetaProperties {
    pub cluster_id: String,
    pub node_id: BrokerId,
    /// Generated when the directory is formatted (KIP-858).
    pub directory_id: DirectoryId,
}

impl MetaProperties {
    /// Reads the file; `None` if the directory is unformatted. The inner error describes malformed content.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Result<Self, String>>, DiskError> {
        let text = read_text(disk, &dir.join(names::META_PROPERTIES))?;
        Ok(text.map(|text| Self::parse(&text)))
    }

    /// The cluster of the first of `dirs` that has a readable file. A malformed one is an error, and so
    /// is an unreadable one if there is no other, because its broker must not pass for an empty one.
    pub fn find_cluster_id(disk: &dyn Disk, dirs: &[PathBuf]) -> Result<Option<String>, DirsError> {
        let mut unreadable = None;
        let found = dirs.iter().find_map(|dir| match Self::read(disk, dir) {
            Ok(meta) => Some((dir, meta?)),
            Err(error) => {
                unreadable.get_or_insert(error);
                None
            }
        });
        let Some((dir, meta)) = found else {
            // A path below a file holds nothing, and goes offline when it is opened.
            let unreadable = unreadable.filter(|error| error.source.kind() != ErrorKind::NotADirectory);
            return unreadable.map_or(Ok(None), |error| Err(DirsError::NoneUsable(error)));
        };
        let meta =
            meta.map_err(|reason| DirsError::Meta { path: dir.join(names::META_PROPERTIES), reason })?;
        Ok(Some(meta.cluster_id))
    }

    fn parse(text: &str) -> Result<Self, String> {
        let properties = parse_properties(text);
        let get = |key: &str| properties.get(key).ok_or_else(|| format!("{key} is missing"));
        if get("version")? != "1" {
            return Err(format!("version {} is not supported", get("version")?));
        }
        let node_id = get("node.id")?;
        Ok(Self {
            cluster_id: get("cluster.id")?.clone(),
            node_id: BrokerId(node_id.parse().map_err(|_| format!("node.id {node_id:?} is not a number"))?),
            directory_id: get("directory.id")?
                .parse()
                .map_err(|error: ottla_types::InvalidUuid| error.to_string())?,
        })
    }

    /// Replaces the file atomically and durably.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
        let properties = BTreeMap::from([
            ("version".to_owned(), "1".to_owned()),
            ("cluster.id".to_owned(), self.cluster_id.clone()),
            ("node.id".to_owned(), self.node_id.to_string()),
            ("directory.id".to_owned(), self.directory_id.to_string()),
        ]);
        let text = format_properties(&properties);
        replace_file(disk, &dir.join(names::META_PROPERTIES), text.as_bytes(), Durability::Synced)
    }
}
