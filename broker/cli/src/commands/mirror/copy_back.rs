//! `ottla mirror copy-back` returns promoted topics and their groups to the source.

use super::config::{self, SourceArgs};
use super::offsets;
use super::target::{Selection, abbreviate, topic_names};
use crate::output::{self, count, note};
use crate::progress::Progress;
use anyhow::{Context, ensure};
use clap::Args;
use ottla_client::mirror::copy_back::{Copied, CopyBack, Differences, Outcome};
use ottla_client::mirror::{MirrorConfig, MirrorState, Source};
use ottla_client::{Admin, ClientError};
use ottla_types::TopicPartition;
use serde_json::{Value, json};
use std::collections::BTreeSet;

#[derive(Debug, Args)]
pub(super) struct CopyBackArgs {
    /// Proceed although deleted keys may be back at the source, or a group would skip records there.
    #[arg(long)]
    accept_differences: bool,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    selection: Selection,
}

pub(super) async fn run(
    CopyBackArgs { accept_differences, source, selection }: CopyBackArgs,
) -> anyhow::Result<()> {
    let admin = selection.target.admin().await?;
    let mut status = selection.status(&admin).await?;
    // A draining topic remains, and is refused, because it is about to become writable.
    status.topics.retain(|topic| topic.state() >= MirrorState::Draining);
    ensure!(
        !status.topics.is_empty(),
        "no selected topic is promoted; see `ottla mirror offsets --to-source`"
    );
    let (source, filters) = (source.connect(&status).await?, config::filters(&status)?);
    let plan =
        CopyBack::prepare(&admin, &source, &status, &filters.groups).await.context("nothing was changed")?;
    if !accept_differences {
        refuse_differences(&plan).await.context("nothing was changed")?;
    }
    note!(
        "setting ottla.read.only here, and lifting the source's fence: {}",
        abbreviate(&topic_names(&status))
    );
    let mut progress = Progress::new(false);
    let copy =
        plan.run_with_queues(|at, remaining| progress.show(|| format!("{at}: {remaining} offsets remain")));
    let Outcome { copied, groups, queues, with_uncompared_keys, .. } =
        copy.await.context("the copy is incomplete; remove the cause and run the command again")?;
    for at in &with_uncompared_keys {
        note!("warning: {}", uncompared_keys(at));
    }
    if let Err(error) = name_revocations(&admin, &source, &filters).await {
        note!("warning: cannot compare the ACLs of the two clusters: {error}");
    }
    let is_json = selection.target.output.is_json();
    for Copied { at, written, found, deleted } in &copied {
        if *deleted > 0 {
            note!(
                "warning: {at}: this cluster had already deleted {} after the stop",
                count(*deleted as usize, "offset")
            );
        }
        if !is_json {
            let records = count((written.end - written.start) as usize, "record");
            let earlier =
                if *found > 0 { format!(" after {found} of an earlier run") } else { String::new() };
            output::line(&format!(
                "{at}: copied {records}{earlier}; the source ends at offset {}",
                written.end
            ))?;
        }
    }
    let report = is_json.then(|| json!({"partitions": copied.iter().map(to_json).collect::<Value>()}));
    offsets::commit(&admin, &source, groups, queues, report)
        .await
        .context("the records are copied, but not all offsets")?;
    let with_gaps: Vec<_> = copied.iter().filter(|it| it.deleted > 0).map(|it| it.at.to_string()).collect();
    ensure!(
        with_gaps.is_empty() || accept_differences,
        "all else is copied, but the source lacks the records that were deleted here in {}",
        abbreviate(&with_gaps)
    );
    Ok(())
}

async fn refuse_differences(plan: &CopyBack<'_>) -> anyhow::Result<()> {
    let Differences { unread, with_uncompared_keys, .. } = plan.differences().await?;
    let mut lines: Vec<String> = unread.iter().map(ToString::to_string).collect();
    lines.extend(with_uncompared_keys.iter().map(uncompared_keys));
    ensure!(
        lines.is_empty(),
        "the source would differ from this cluster:\n  {}\nTo proceed, add --accept-differences",
        lines.join("\n  ")
    );
    Ok(())
}

fn uncompared_keys(at: &TopicPartition) -> String {
    format!("keys that were deleted here may be back in {at}, whose oldest records only the source has")
}

async fn name_revocations(admin: &Admin, source: &Source, filters: &MirrorConfig) -> Result<(), ClientError> {
    let Some(ours) = Source::from(admin.clone()).acls().await? else { return Ok(()) };
    let ours = BTreeSet::from_iter(ours);
    for acl in source.acls().await?.into_iter().flatten() {
        if !ours.contains(&acl) && filters.acl_exclusion(&acl).is_none() {
            note!("warning: ACL {acl} exists only at the source; remove it there if it was revoked here");
        }
    }
    Ok(())
}

fn to_json(Copied { at, written, found, deleted }: &Copied) -> Value {
    json!({"topic": at.topic, "partition": at.partition, "copied": written.end - written.start,
        "copied_earlier": found, "deleted_offsets": deleted, "source_end_offset": written.end})
}
