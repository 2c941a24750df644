use super::configs::{alter, overrides};
use super::tiers::with_bucket;
use super::*;
use ottla_metadata::ConfigResource;
use ottla_types::backup::ENABLE;

fn run(controller: &mut Controller, command: TierCommand) -> bool {
    matches!(controller.handle(0, Request::Tier(command)).reply, Reply::Tier(Ok(())))
}

fn set(controller: &mut Controller, value: &str) -> ErrorCode {
    alter(controller, ConfigResource::topic("t"), &[(ENABLE, AlterOp::Set, Some(value))]).1
}

/// Returns the id of a deleted topic `t` that was backed up.
fn deleted(controller: &mut Controller) -> ottla_types::TopicId {
    let id = create(controller, "t", &[&[1], &[1]], &[(ENABLE, "true"), ("retention.ms", "5")])[0].topic_id;
    controller.handle(0, Request::DeleteTopics { topics: vec![TopicRef::Id(id)] });
    assert!(controller.image().topic(id).is_none() && controller.image().retired_tiers().is_empty());
    id
}

#[test]
fn an_upgraded_cluster_backs_up_a_topic_only_on_request_and_at_the_new_level() {
    let earlier = at_levels(feature::BACKUPS - 1, feature::SHARE_VERSION_MAX);
    let mut controller = with_bucket(Controller::new(earlier, 0, config(7)));
    create(&mut controller, "t", &[&[1]], &[]);
    assert_eq!(set(&mut controller, "true"), ErrorCode::InvalidConfig);

    let mut controller = with_bucket(cluster(0));
    let id = create(&mut controller, "t", &[&[1]], &[])[0].topic_id;
    assert!(!controller.image().is_backed_up(id));
    assert_eq!(set(&mut controller, "true"), ErrorCode::None);
    assert!(controller.image().is_backed_up(id));
    let folder = controller.image().folder_of(id).unwrap().folder();
    assert_eq!(set(&mut controller, "false"), ErrorCode::None);
    assert!(!controller.image().is_backed_up(id) && controller.image().retired_tiers().contains(&folder));
}

#[test]
fn an_undeleted_topic_continues_its_folder_under_a_free_name() {
    let mut controller = with_bucket(cluster(0));
    let topic_id = deleted(&mut controller);
    create(&mut controller, "t", &[&[1]], &[]);
    let undelete = |name: &str| TierCommand::Undelete { topic_id, name: name.to_owned(), retention_ms: None };
    for taken in ["t", "__consumer_offsets", "not valid"] {
        assert!(!run(&mut controller, undelete(taken)), "{taken}");
    }
    assert!(run(&mut controller, undelete("u")) && run(&mut controller, undelete("u")));
    assert!(!run(&mut controller, undelete("v")), "two topics share a folder");
    let topic = controller.image().topic_by_name("u").unwrap();
    assert_eq!((topic.id, topic.partitions.len()), (topic_id.after_undeletion(), 2));
    assert_eq!(controller.image().folder_of(topic.id).unwrap().folder().0, topic_id);
    assert!(overrides(&controller, "u").contains(&("retention.ms", "5")));
    assert!(run(&mut controller, TierCommand::Erase { topic_id }));
    assert!(controller.image().retired_tiers().is_empty(), "a late purge has erased a live topic");
}

#[test]
fn an_erased_topic_cannot_be_undeleted() {
    let mut controller = with_bucket(cluster(0));
    let topic_id = deleted(&mut controller);
    assert!(run(&mut controller, TierCommand::Erase { topic_id }));
    assert_eq!(controller.image().retired_tiers().len(), 1);
    assert!(!run(
        &mut controller,
        TierCommand::Undelete { topic_id, name: "t".to_owned(), retention_ms: None }
    ));
}

#[test]
fn only_the_owner_begins_a_moment_once_and_the_published_one_never_goes_back() {
    let mut controller = with_bucket(cluster(0));
    run(&mut controller, TierCommand::Claim { number: 1, is_forced: false });
    let token = controller.image().valid_bucket_claim().unwrap().token;
    let begin = |token, number| TierCommand::BeginMoment { token, number };
    let commands = [begin(token + 1, 1), begin(token, 1), begin(token, 1), begin(token, 2)];
    assert_eq!(commands.map(|command| run(&mut controller, command)), [false, true, false, true]);
    for number in [2, 1, 3] {
        run(&mut controller, TierCommand::PublishMoment { token, number, time: 0, is_final: false });
        assert_eq!(controller.image().moments().published, 2);
    }
}

#[test]
fn opting_out_keeps_the_copy_of_a_compacted_topic_until_every_leader_has_downloaded_it() {
    let mut controller = with_bucket(cluster(0));
    let settings = [(ENABLE, "true"), ("cleanup.policy", "compact")];
    let topic_id = create(&mut controller, "t", &[&[1], &[1]], &settings)[0].topic_id;
    controller.handle(0, Request::DeleteTopics { topics: vec![TopicRef::Id(topic_id)] });
    assert!(run(
        &mut controller,
        TierCommand::Undelete { topic_id, name: "t".to_owned(), retention_ms: None }
    ));
    assert_eq!(set(&mut controller, "false"), ErrorCode::None);
    for partition in 0..2 {
        assert!(controller.image().retired_tiers().is_empty());
        let id = ottla_types::TopicIdPartition { topic_id: topic_id.after_undeletion(), partition };
        let leader_epoch = controller.image().partition(id).unwrap().leader_epoch;
        assert!(run(&mut controller, TierCommand::Resumed { id, leader_epoch }));
        assert_eq!(set(&mut controller, "false"), ErrorCode::None);
    }
    assert_eq!(controller.image().retired_tiers().len(), 1);
}
