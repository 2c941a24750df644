//! Determines the broker's rack when `broker.rack` is not set.
//!
//! On Kubernetes a pod's zone is known only after scheduling, and appears in `ottla.rack.file` while the
//! broker starts. The rack is cached in the first log directory, so that a restart does not depend on the
//! operator.

use crate::config::BrokerConfig;
use ottla_storage::{Disk, Durability, replace_file};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How long a broker without a cached rack waits for the rack file.
const RACK_FILE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CACHE_FILE: &str = "rack";

/// Sets the rack from `ottla.rack.file`, falling back to the cached one.
pub async fn resolve(mut config: BrokerConfig, disk: &dyn Disk) -> BrokerConfig {
    let Some(file) = config.rack_file.clone().filter(|_| config.rack.is_none()) else { return config };
    let cached = cache_path(&config).and_then(|path| first_line(disk.read_all(&path)));
    let deadline = Instant::now() + if cached.is_some() { Duration::ZERO } else { RACK_FILE_TIMEOUT };
    config.rack = loop {
        // The rack file is configuration on a read-only mount, whereas `Disk` opens files for writing.
        match first_line(std::fs::read(&file)) {
            Some(rack) => break Some(rack),
            None if Instant::now() >= deadline => break cached,
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    match &config.rack {
        Some(rack) => tracing::info!(rack, "rack resolved"),
        None => tracing::warn!(file = %file.display(), "no rack in the rack file: starting without one"),
    }
    config
}

/// Caches the rack for the next start. The log directories must exist.
pub fn cache(config: &BrokerConfig, disk: &dyn Disk) {
    let (Some(rack), Some(path)) = (&config.rack, cache_path(config).filter(|_| config.rack_file.is_some()))
    else {
        return;
    };
    if first_line(disk.read_all(&path)).as_ref() != Some(rack)
        && let Err(error) = replace_file(disk, &path, format!("{rack}\n").as_bytes(), Durability::Cached)
    {
        tracing::warn!(%error, "cannot cache the rack");
    }
}

fn cache_path(config: &BrokerConfig) -> Option<PathBuf> {
    config.log_dirs.first().map(|dir| dir.join(CACHE_FILE))
}

fn first_line(content: std::io::Result<Vec<u8>>) -> Option<String> {
    let text = String::from_utf8(content.ok()?).ok()?;
    let first = text.lines().next().unwrap_or_default().trim();
    (!first.is_empty()).then(|| first.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;
    use ottla_storage::FsDisk;
    use std::path::Path;

    fn config(dir: &Path, more: &[&str]) -> BrokerConfig {
        let mut flags = vec![format!("log.dirs={}", dir.display())];
        flags.extend(more.iter().map(|flag| (*flag).to_owned()));
        BrokerConfig::load(&Sources { flags, ..Sources::default() }).unwrap()
    }

    #[tokio::test]
    async fn the_cached_rack_is_used_only_while_the_rack_file_is_empty() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zone");
        let setting = format!("ottla.rack.file={}", file.display());
        std::fs::write(&file, "z1\n").unwrap();
        let first = resolve(config(dir.path(), &[&setting]), &FsDisk).await;
        assert_eq!(first.rack.as_deref(), Some("z1"));
        cache(&first, &FsDisk);
        std::fs::write(&file, "").unwrap();
        assert_eq!(resolve(config(dir.path(), &[&setting]), &FsDisk).await.rack.as_deref(), Some("z1"));
        std::fs::write(&file, "z2").unwrap();
        assert_eq!(resolve(config(dir.path(), &[&setting]), &FsDisk).await.rack.as_deref(), Some("z2"));
    }

    #[tokio::test]
    async fn broker_rack_takes_precedence_over_the_rack_file() {
        let dir = tempfile::tempdir().unwrap();
        let found =
            resolve(config(dir.path(), &["broker.rack=a", "ottla.rack.file=/nowhere"]), &FsDisk).await;
        assert_eq!(found.rack.as_deref(), Some("a"));
    }
}
