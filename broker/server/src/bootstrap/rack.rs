//! Determines the broker's rack when `broker.rack` is not set.
//!
//! On Kubernetes a pod's zone is known only after scheduling, and appears in `ottla.rack.file` while the
//! broker starts. The rack is cached in the first log directory, so that a restart does not depend on the
//! operator. The file takes precedence, because a volume can follow its pod to another zone.

use ottla_node::config::BrokerConfig;
use ottla_storage::{Disk, Durability, replace_file, stored};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// How long the start of a broker waits for the rack file.
const RACK_FILE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_FILE_BYTES: usize = 1 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const CACHE_FILE: &str = "rack";

/// Sets the rack from `ottla.rack.file`, falling back to the cached one. Fails if either cannot be read.
pub async fn resolve(mut config: BrokerConfig, disk: &dyn Disk) -> io::Result<BrokerConfig> {
    let Some(file) = config.rack_file.clone().filter(|_| config.rack.is_none()) else { return Ok(config) };
    if let Ok(rack) = tokio::time::timeout(RACK_FILE_TIMEOUT, await_rack(&file)).await {
        tracing::info!(rack, "rack resolved");
        config.rack = Some(rack);
        return Ok(config);
    }
    // The wait tolerates errors, which may pass. One that lasts must not be taken for an empty file.
    read_rack_file(&file)?;
    config.rack = read_cache(&config, disk)?;
    match &config.rack {
        Some(rack) => {
            tracing::warn!(file = %file.display(), rack, "no rack in the rack file: starting with the previous one")
        }
        None => tracing::warn!(file = %file.display(), "no rack in the rack file: starting without one"),
    }
    Ok(config)
}

/// Caches the rack for the next start. The log directories must exist.
pub fn cache(config: &BrokerConfig, disk: &dyn Disk) {
    if let Some(rack) = &config.rack {
        store(config, disk, rack);
    }
}

/// Caches a rack that reaches the file after the start. One restart then corrects the broker's rack, even if
/// the file is late again.
pub fn cache_late(config: Arc<BrokerConfig>, disk: Arc<dyn Disk>) -> Option<impl Future<Output = ()>> {
    let file = config.rack_file.clone()?;
    Some(async move {
        let rack = await_rack(&file).await;
        if config.rack.as_ref() != Some(&rack) {
            tracing::warn!(rack, "the rack file names another rack than the broker started with");
            store(&config, &*disk, &rack);
        }
    })
}

async fn await_rack(file: &Path) -> String {
    loop {
        if let Ok(Some(rack)) = read_rack_file(file) {
            return rack;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn read_rack_file(file: &Path) -> io::Result<Option<String>> {
    // The rack file is configuration on a read-only mount, whereas `Disk` opens files for writing.
    match ottla_text::read(file, MAX_FILE_BYTES) {
        Ok(text) => Ok(first_line(&text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => {
            Err(io::Error::other(format!("cannot read ottla.rack.file {}: {error}", file.display())))
        }
    }
}

fn read_cache(config: &BrokerConfig, disk: &dyn Disk) -> io::Result<Option<String>> {
    let Some(path) = cache_path(config) else { return Ok(None) };
    let cached = stored::read(disk, &path, |bytes| str::from_utf8(bytes).map(first_line));
    cached.map(Option::flatten).map_err(|error| {
        io::Error::other(format!("the rack file is empty, and the previous rack is unknown: {error}"))
    })
}

fn store(config: &BrokerConfig, disk: &dyn Disk, rack: &str) {
    let Some(path) = cache_path(config).filter(|_| config.rack_file.is_some()) else { return };
    let is_cached = read_cache(config, disk).is_ok_and(|cached| cached.as_deref() == Some(rack));
    if !is_cached
        && let Err(error) = replace_file(disk, &path, format!("{rack}\n").as_bytes(), Durability::Cached)
    {
        tracing::warn!(%error, "cannot cache the rack");
    }
}

fn cache_path(config: &BrokerConfig) -> Option<PathBuf> {
    config.log_dirs.first().map(|dir| dir.join(CACHE_FILE))
}

fn first_line(text: &str) -> Option<String> {
    let first = text.lines().next().unwrap_or_default().trim();
    (!first.is_empty()).then(|| first.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_node::config::Sources;
    use ottla_storage::FsDisk;

    fn config(dir: &Path, more: &[&str]) -> BrokerConfig {
        let mut flags = vec![format!("log.dirs={}", dir.display())];
        flags.extend(more.iter().map(|flag| (*flag).to_owned()));
        BrokerConfig::load(&Sources { flags, ..Sources::default() }).unwrap()
    }

    #[tokio::test]
    async fn a_broker_that_moved_waits_for_its_new_rack_and_remembers_a_late_one() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zone");
        let setting = format!("ottla.rack.file={}", file.display());
        std::fs::write(dir.path().join(CACHE_FILE), "z1\n").unwrap();
        let label_after = async |delay, rack| {
            tokio::time::sleep(delay).await;
            std::fs::write(&file, rack).unwrap();
        };
        let start = resolve(config(dir.path(), &[&setting]), &FsDisk);
        let (moved, ()) = tokio::join!(start, label_after(POLL_INTERVAL, "z2"));
        let moved = moved.unwrap();
        assert_eq!(moved.rack.as_deref(), Some("z2"));

        std::fs::write(&file, "").unwrap();
        let late = cache_late(Arc::new(moved), Arc::new(FsDisk)).unwrap();
        tokio::join!(late, label_after(POLL_INTERVAL, "z3"));
        assert_eq!(std::fs::read_to_string(dir.path().join(CACHE_FILE)).unwrap(), "z3\n");
    }

    #[tokio::test]
    async fn the_cached_rack_is_used_only_while_the_rack_file_is_empty() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zone");
        let setting = format!("ottla.rack.file={}", file.display());
        std::fs::write(&file, "z1\n").unwrap();
        let first = resolve(config(dir.path(), &[&setting]), &FsDisk).await.unwrap();
        assert_eq!(first.rack.as_deref(), Some("z1"));
        cache(&first, &FsDisk);
        std::fs::write(&file, "").unwrap();
        assert_eq!(
            resolve(config(dir.path(), &[&setting]), &FsDisk).await.unwrap().rack.as_deref(),
            Some("z1")
        );
        std::fs::write(&file, "z2").unwrap();
        assert_eq!(
            resolve(config(dir.path(), &[&setting]), &FsDisk).await.unwrap().rack.as_deref(),
            Some("z2")
        );
    }

    #[tokio::test]
    async fn a_rack_that_cannot_be_read_is_not_taken_for_none() {
        let start_with_directory_at = async |name: &str| {
            let dir = tempfile::tempdir().unwrap();
            let setting = format!("ottla.rack.file={}", dir.path().join("zone").display());
            std::fs::create_dir(dir.path().join(name)).unwrap();
            resolve(config(dir.path(), &[&setting]), &FsDisk).await.unwrap_err().to_string()
        };
        let (of_file, of_cache) =
            tokio::join!(start_with_directory_at("zone"), start_with_directory_at(CACHE_FILE));
        assert!(of_file.starts_with("cannot read ottla.rack.file"), "{of_file}");
        assert!(of_cache.contains("the previous rack is unknown"), "{of_cache}");
    }

    #[tokio::test]
    async fn broker_rack_takes_precedence_over_the_rack_file() {
        let dir = tempfile::tempdir().unwrap();
        let found = resolve(config(dir.path(), &["broker.rack=a", "ottla.rack.file=/nowhere"]), &FsDisk)
            .await
            .unwrap();
        assert_eq!(found.rack.as_deref(), Some("a"));
    }
}
