//! A topic with one unflushed replica at the source, where a power loss destroys records that were copied.

use super::link::{Link, MIRROR};
use super::producer;
use crate::invariants::mirrors::copy::is_prefix;
use crate::workload::session::sleep_ms;
use ottla_types::mirror::MirrorAction;
use ottla_types::mirror::MirrorState::{Failed, Paused};
use rand::{random_bool, random_range};

pub const TOPIC: &str = "fragile";

pub async fn run(link: Link) {
    let (stage, site) = (&link.stage, link.site.other());
    let configs = [("min.insync.replicas", "1"), ("flush.messages", "1000000"), ("segment.ms", "1000000")];
    link.create_source_topic(1, 1, configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
        .await;
    let target = stage.targets(site, TOPIC).remove(0);
    let producer = tokio::spawn(producer::run_plain(stage.session(site), target));
    let losses = random_range(1..3);
    // A power loss may also leave the log intact.
    for _ in 0..3 {
        if link.all(|_, source| source.former.len() >= losses) {
            break;
        }
        sleep_ms(random_range(500..2_000)).await;
        converge(&link).await;
        // Once the source has refilled its log, the copy's next offset is valid again.
        let is_refilled = random_bool(0.6);
        if is_refilled {
            link.alter(MirrorAction::Pause { topics: link.topics() }, &[Paused, Failed]).await;
        }
        cut_power(&link).await;
        if is_refilled {
            stage
                .until("new records at the source", || link.all(|copy, source| source.end() > copy.end()))
                .await;
        }
    }
    converge(&link).await;
    producer.abort();
}

/// Returns when the source leads the partition again.
async fn cut_power(link: &Link) {
    let (stage, site) = (&link.stage, link.site.other());
    let image = stage.session(site).history.lock().image.clone();
    let broker = image.topic_by_name(TOPIC).expect("the topic is never deleted").partitions[0].replicas[0];
    stage.requests.lock().power_loss = Some((site, broker));
    stage.until("a power loss at the source", || stage.requests.lock().power_loss.is_none()).await;
    let elections = || link.map(|_, source| source.epoch_starts.len());
    let before = elections();
    stage.until("an election at the source", || elections() > before).await;
}

/// Resumes and recovers the copy until it equals the source.
async fn converge(link: &Link) {
    let work = async {
        while !link
            .all(|copy, source| copy.state.is_some() && copy.end() == source.end() && is_prefix(copy, source))
        {
            link.undo_late_pause().await;
            // After an early failover of the main topic, only a start makes the mirror copy new ones.
            if link.stage.session(link.site).history.lock().image.is_mirror_dormant(MIRROR) {
                link.start(&[TOPIC]).await;
            }
            if link.is_in(&[Failed]) {
                sleep_ms(random_range(100..500)).await;
                link.map(|copy, _| copy.may_truncate = true);
                link.send(MirrorAction::Recover { topics: link.topics(), truncate: true }).await;
            }
            sleep_ms(50).await;
        }
    };
    link.stage.step("the copy of a truncated source to fail and recover", work).await;
}
