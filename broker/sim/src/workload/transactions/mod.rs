//! Transactional members. Each consumes a partition of the main topic with `read_committed`, and commits its
//! output together with its offset, as a Kafka Streams task with `exactly_once_v2` does.
//!
//! While faults are injected, a member's process is replaced now and then. The old instance either crashes or
//! lives on as a zombie.

mod instance;
mod late;
mod produce;
mod protocol;
mod requests;

use super::session::{Session, Target, sleep_ms};
use crate::scenario::is_before_recovery;
use instance::Instance;
use kafka_protocol::protocol::StrBytes;
use ottla_metadata::Image;
use rand::{random_bool, random_range};
use tokio::task::JoinSet;

pub const MEMBERS: usize = 3;

/// The transactional id of a member, which is also the id of the group that stores its offset.
pub fn name_of(member: usize) -> StrBytes {
    format!("transactional-{member}").into()
}

/// The main topic always has at least two partitions.
pub fn input_of(image: &Image, member: usize) -> Target {
    Target::main(image).swap_remove(member % 2)
}

/// Runs until the members have committed a transaction that began after the end of the workload.
pub async fn run(session: Session) {
    let members: JoinSet<()> = (0..MEMBERS).map(|member| run_member(member, session.fork())).collect();
    members.join_all().await;
}

async fn run_member(member: usize, session: Session) {
    loop {
        let mut instance = tokio::spawn(Instance::initialize(member, session.fork()).await.run());
        let replacement = async {
            sleep_ms(random_range(100..6_000)).await;
            if !is_before_recovery() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            result = &mut instance => if matches!(result, Ok(Ok(()))) {
                return;
            },
            () = replacement => if random_bool(0.4) {
                instance.abort();
                // Without a successor, only the coordinator's timeout can end the open transaction.
                if member == 0 && random_bool(0.3) {
                    return;
                }
            },
        }
    }
}
