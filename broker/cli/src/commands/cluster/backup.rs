//! `ottla cluster backup` saves the metadata for `ottla recover --from-backup`.

use crate::args::{ConnectArgs, OutputArgs};
use crate::output;
use anyhow::{Context, ensure};
use clap::Args;
use ottla_client::Admin;
use serde_json::json;
use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// File to write or replace, or `-` for stdout. It holds credentials, and only its owner can read it.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Also save the logins with which mirrors read other clusters.
    #[arg(long)]
    with_mirror_credentials: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: BackupArgs) -> anyhow::Result<()> {
    let (is_stdout, file) = (args.file == Path::new("-"), args.file.display());
    ensure!(!is_stdout || !io::stdout().is_terminal(), "a backup is binary; redirect stdout to a file");
    ensure!(!is_stdout || !args.output.is_json(), "stdout cannot take both the backup and JSON");
    let backup =
        Admin::new(args.connect.connect().await?).backup_metadata_with(args.with_mirror_credentials).await?;
    let image = ottla_metadata::recovery::decode_backup(&backup)?;
    if is_stdout {
        // A closed pipe must not count as success here.
        let written = io::stdout().write_all(&backup).and_then(|()| io::stdout().flush());
        return written.map_err(|error| anyhow::anyhow!("cannot write the backup: {error}"));
    }
    save(&args.file, &backup)?;
    let (cluster_id, offset, topics) = (image.cluster_id(), image.offset(), image.topics().len());
    if args.output.is_json() {
        output::json(&json!({"cluster_id": cluster_id, "metadata_offset": offset, "topics": topics}))?;
    } else {
        let topics = output::count(topics, "topic");
        output::line(&format!(
            "Saved the metadata of cluster {cluster_id} at offset {offset} ({topics}) to {file}."
        ))?;
    }
    Ok(())
}

pub(crate) fn save(path: &Path, backup: &[u8]) -> anyhow::Result<()> {
    ensure!(!path.exists() || path.is_file(), "{} is not a regular file", path.display());
    replace(path, backup).with_context(|| format!("cannot write {}", path.display()))
}

/// An earlier backup at `path` stays whole until the new one is durable.
fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let temporary = path.with_file_name(format!(".ottla-backup-{}", ottla_types::random_uuid()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written =
        file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, &path));
    written.inspect_err(|_| _ = fs::remove_file(&temporary))?;
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}
