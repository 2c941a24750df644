//! `ottla topic` creates, inspects, changes and deletes topics.

mod alter;
mod create;
mod delete;
mod describe;
mod list;
mod undelete;

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub(crate) struct TopicArgs {
    #[command(subcommand)]
    command: TopicCommand,
}

#[derive(Debug, Subcommand)]
enum TopicCommand {
    /// Create one or more topics.
    Create(create::CreateArgs),
    /// List topics with their partition counts and health.
    #[command(visible_alias = "ls")]
    List(list::ListArgs),
    /// Show the partitions, leaders, replicas and settings of topics.
    Describe(describe::DescribeArgs),
    /// Add partitions, or change the replication factor or settings.
    Alter(alter::AlterArgs),
    /// Delete topics and all their records.
    #[command(visible_alias = "rm")]
    Delete(delete::DeleteArgs),
    /// Bring back a deleted topic from the backup. Without a name, list those that the bucket keeps.
    Undelete(undelete::UndeleteArgs),
    /// Delete the records before an offset.
    Trim(delete::TrimArgs),
}

pub(crate) async fn run(args: TopicArgs) -> anyhow::Result<()> {
    match args.command {
        TopicCommand::Create(args) => create::run(args).await,
        TopicCommand::List(args) => list::run(args).await,
        TopicCommand::Describe(args) => describe::run(args).await,
        TopicCommand::Alter(args) => alter::run(args).await,
        TopicCommand::Delete(args) => delete::run(args).await,
        TopicCommand::Undelete(args) => undelete::run(args).await,
        TopicCommand::Trim(args) => delete::trim(args).await,
    }
}

/// Parses a replica assignment such as `1,2;2,3`, where semicolons separate the partitions.
fn assignments(text: &str) -> Result<Vec<Vec<i32>>, String> {
    let broker = |id: &str| id.trim().parse::<i32>().map_err(|_| format!("{id:?} is not a broker id"));
    let partition = |brokers: &str| brokers.split(',').map(broker).collect::<Result<Vec<_>, _>>();
    text.split(';').map(partition).collect()
}

#[cfg(test)]
mod tests {
    use super::assignments;

    #[test]
    fn assignments_name_the_brokers_of_each_partition() {
        assert_eq!(assignments("1,2; 2,3"), Ok(vec![vec![1, 2], vec![2, 3]]));
        assert_eq!(assignments("1,a"), Err("\"a\" is not a broker id".to_owned()));
    }
}
