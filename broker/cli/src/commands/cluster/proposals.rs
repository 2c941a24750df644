//! `ottla cluster rebalance --by` and `--proposal` show and approve the controller's proposals.

use super::moves::{self, MoveArgs};
use super::plans;
use crate::output::{self, Table, note};
use anyhow::{anyhow, ensure};
use clap::{Args, ValueEnum};
use ottla_admin::{balance, text};
use ottla_client::balance::{Approval, Goal, Proposal};

#[derive(Debug, Args)]
pub(super) struct ProposalArgs {
    /// What to even out. The default is count.
    #[arg(long, value_name = "MEASURE")]
    by: Option<Measure>,
    /// Show this earlier proposal or, with --execute, run exactly its moves.
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["by", "topics"])]
    proposal: Option<u32>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Measure {
    /// The numbers of replicas and leaders.
    Count,
    /// The traffic of the brokers.
    Load,
    /// The traffic, without copying any replica.
    Leaders,
    /// The use of the volumes.
    Size,
}

pub(super) async fn rebalance(
    topics: Vec<String>,
    selection: ProposalArgs,
    args: MoveArgs,
) -> anyhow::Result<()> {
    let goal = match selection.by {
        None | Some(Measure::Count) if selection.proposal.is_none() => {
            return moves::rebalance(topics, args).await;
        }
        Some(Measure::Size) => Goal::Size,
        Some(Measure::Leaders) => Goal::Leaders,
        _ => Goal::Load,
    };
    ensure!(topics.is_empty(), "--topic works only with --by count; a proposal weighs all topics together");
    let admin = args.connect.admin_with_quorum().await?;
    let answer = match selection.proposal {
        Some(number) => admin.proposal(number).await?,
        None => admin.propose(goal).await?,
    };
    let proposal = answer.map_err(|reason| anyhow!("there is no proposal, because {reason}"))?;
    if args.output.is_json() {
        output::json(&serde_json::to_value(&proposal)?)?;
    } else {
        show(&proposal)?;
    }
    let number = proposal.summary.number;
    if proposal.summary.partitions == 0 {
        return Ok(());
    }
    if !args.execute {
        let throttle =
            args.limits().bytes_per_second.map_or(String::new(), |rate| format!(" --throttle {rate}"));
        note!(
            "dry run: nothing was changed; to apply this plan, run `ottla cluster rebalance --proposal {number}{throttle} --execute`"
        );
        return Ok(());
    }
    let plan =
        plans::await_completion(&admin, admin.approve(Approval::new(number, args.limits())).await?).await?;
    ensure!(
        plan.skipped == 0,
        "{} of {} moves no longer applied, and were skipped; ask for a new proposal",
        plan.skipped,
        plan.total
    );
    Ok(())
}

fn show(proposal: &Proposal) -> anyhow::Result<()> {
    let mut brokers = Table::new(&["BROKER", "TRAFFIC", "TRAFFIC AFTER", "SIZE", "SIZE AFTER"]);
    for broker in &proposal.brokers {
        let mut row = vec![broker.id.to_string()];
        row.extend(
            [broker.bytes_per_second.before, broker.bytes_per_second.after]
                .map(|rate| text::bytes(rate) + "/s"),
        );
        row.extend([broker.bytes.before, broker.bytes.after].map(text::bytes));
        brokers.row(row);
    }
    brokers.print()?;
    let mut moves = Table::new(&["TOPIC", "PARTITION", "FROM", "TO", "COPIES", "REASON"]);
    for proposed in &proposal.moves {
        moves.row(vec![
            proposed.topic.clone(),
            proposed.partition.to_string(),
            output::ids(&proposed.replicas.before),
            output::ids(&proposed.replicas.after),
            text::bytes(proposed.bytes),
            balance::reason(proposal.summary.goal, proposed),
        ]);
    }
    if !proposal.moves.is_empty() {
        output::line("")?;
        moves.print()?;
    }
    note!("{}", balance::summary(&proposal.summary));
    if proposal.moves.len() < proposal.summary.partitions {
        note!("warning: the proposal also moves topics that you may not describe");
    }
    if let Some(obstacle) = &proposal.obstacle {
        note!("warning: {obstacle}");
    }
    Ok(())
}
