use super::{beat, group, harness, refused};
use crate::harness::{Beat, Harness, beats, joins, partitions};
use ottla_types::ErrorCode;
use ottla_types::random::mix;

fn regex<'a>(member: &'a str, regex: &'a str) -> Beat<'a> {
    Beat { regex: Some(regex), topics: None, ..joins(member, &[]) }
}

#[test]
fn an_expression_must_match_whole_names() {
    let mut harness = harness();
    harness.topics.set("topic-2", 1);
    harness.topics.set("other", 1);
    let reply = beat(&mut harness, &regex("a", "topic|oth.*"));
    assert_eq!(reply.assignment, Some(partitions(&[("other", &[0]), ("topic", &[0, 1, 2, 3, 4, 5])])));
}

#[test]
fn an_expression_matches_only_visible_topics_even_after_a_member_leaves() {
    let mut harness = harness();
    harness.topics.set("topic-secret", 1);
    beat(&mut harness, &regex("a", "top.*"));
    beat(&mut harness, &regex("b", "top.*"));
    harness.topics.set("other", 1);
    harness.advance(11_000);
    beat(&mut harness, &beats("b", -1));
    assert!(group(&harness).is_subscribed_to("topic"));
    assert!(!group(&harness).is_subscribed_to("topic-secret"));
}

#[test]
fn a_bad_expression_is_refused_with_its_reason() {
    let mut harness = harness();
    assert_eq!(refused(&mut harness, &regex("a", "(")), ErrorCode::InvalidRegularExpression);
    let huge = "(a{1000}){1000}";
    assert_eq!(refused(&mut harness, &regex("a", huge)), ErrorCode::InvalidRegularExpression);
    assert!(harness.log.is_empty());
}

#[test]
fn a_new_topic_that_matches_is_assigned_after_a_while() {
    let mut harness = harness();
    beat(&mut harness, &regex("a", "top.*"));
    harness.advance(1_000);
    harness.topics.set("topper", 1);
    assert_eq!(beat(&mut harness, &beats("a", 2)).assignment, None, "not more than once in ten seconds");
    harness.advance(9_000);
    let reply = beat(&mut harness, &beats("a", 2));
    assert_eq!(reply.member_epoch, 3);
    assert_eq!(reply.assignment, Some(partitions(&[("topic", &[0, 1, 2, 3, 4, 5]), ("topper", &[0])])));
    harness.reload();
    assert!(group(&harness).is_subscribed_to("topper"));
}

#[test]
fn an_unused_expression_is_deleted() {
    let mut harness = harness();
    beat(&mut harness, &regex("a", "top.*"));
    let changed = Beat { regex: Some(""), topics: Some(vec!["topic"]), ..beats("a", 2) };
    beat(&mut harness, &changed);
    assert!(group(&harness).regexes.is_empty());
    harness.reload();
    assert!(group(&harness).regexes.is_empty());
}

#[test]
fn adding_partitions_or_deleting_a_topic_changes_the_assignment() {
    let mut harness = harness();
    beat(&mut harness, &joins("a", &["topic", "later"]));
    harness.topics.set("topic", 7);
    let reply = beat(&mut harness, &beats("a", 2));
    assert_eq!(reply.assignment, Some(partitions(&[("topic", &[0, 1, 2, 3, 4, 5, 6])])));
    harness.topics.set("later", 1);
    let reply = beat(&mut harness, &beats("a", 3));
    assert_eq!(reply.member_epoch, 4);
    harness.topics.topics.remove("topic");
    harness.topics.version += 1;
    let reply = beat(&mut harness, &beats("a", 4));
    assert_eq!(reply.assignment, Some(partitions(&[("later", &[0])])), "what does not exist is not assigned");
    let reply = beat(&mut harness, &beats("a", 4).owning(&[("later", &[0])]));
    assert_eq!(reply.member_epoch, 5);
}

#[test]
fn members_may_subscribe_differently() {
    let mut harness = harness();
    harness.topics.set("other", 2);
    beat(&mut harness, &joins("a", &["topic"]));
    let b = beat(&mut harness, &joins("b", &["other", "missing"]));
    assert_eq!(b.assignment, Some(partitions(&[("other", &[0, 1])])));
}

#[test]
fn the_assignor_that_most_members_ask_for_is_used() {
    let mut harness = harness();
    harness.topics.set("other", 6);
    let with = |member, assignor| Beat { assignor, ..joins(member, &["topic", "other"]) };
    beat(&mut harness, &with("a", Some("range")));
    beat(&mut harness, &with("b", Some("range")));
    beat(&mut harness, &with("c", Some("uniform")));
    assert_eq!(harness.shard.describe_consumer_group("g").unwrap().assignor, "range");
    let target = group(&harness).target("a");
    assert_eq!(*target, partitions(&[("other", &[0, 1]), ("topic", &[0, 1])]));
}

/// An expression that is large, and needs a new transition for each byte of a long name.
fn expensive() -> String {
    format!("topic|x.*a.{{20}}|{}", "y{1000}".repeat(20))
}

fn add_long_names(harness: &mut Harness) {
    for number in 0..20 {
        let letter = |index: u64| if mix(number * 1_000 + index) & 1 == 0 { 'a' } else { 'b' };
        harness.topics.set(&format!("x{}", (1..249).map(letter).collect::<String>()), 1);
    }
}

#[test]
fn an_expression_that_is_too_expensive_for_the_topics_is_refused() {
    let mut harness = harness();
    add_long_names(&mut harness);
    assert_eq!(refused(&mut harness, &regex("a", &expensive())), ErrorCode::InvalidRegularExpression);
    assert!(harness.log.is_empty());
}

#[test]
fn an_expression_that_becomes_too_expensive_fails_only_its_own_member() {
    let mut harness = harness();
    beat(&mut harness, &regex("a", &expensive()));
    harness.advance(11_000);
    add_long_names(&mut harness);
    beat(&mut harness, &regex("b", "other"));
    assert!(group(&harness).is_subscribed_to("topic"));
    assert_eq!(refused(&mut harness, &beats("a", 2)), ErrorCode::InvalidRegularExpression);
}

#[test]
fn a_heartbeat_refreshes_only_the_expression_of_its_member() {
    let mut harness = harness();
    for member in ["a", "b"] {
        beat(&mut harness, &regex(member, &format!("{member}-.*")));
    }
    harness.advance(11_000);
    harness.topics.set("b-1", 1);
    beat(&mut harness, &regex("a", "a-.*"));
    assert!(!group(&harness).is_subscribed_to("b-1"));
    beat(&mut harness, &regex("b", "b-.*"));
    assert!(group(&harness).is_subscribed_to("b-1"));
}
