//! `spec.placement` and the topic setting that stores it.

use super::*;
use ottla_types::settings::PLACEMENT_RACKS;

fn pinned(name: &str) -> Topic {
    topic(name, json!({"replicationFactor": 2, "placement": {"racks": ["z0", "z2"]}}))
}

fn setting() -> Properties {
    [(PLACEMENT_RACKS.to_owned(), "z0,z2".to_owned())].into()
}

#[test]
fn the_controller_places_a_new_topic_by_its_setting() {
    let (actions, _, status) = Metadata::new().plan_one(&pinned("t"));
    let expected = Action::Create { partitions: 2, replication_factor: Some(2), config: setting() };
    assert_eq!(actions, [expected]);
    assert_eq!(status.config_keys, [PLACEMENT_RACKS]);
}

#[test]
fn the_setting_is_stored_and_removed_with_the_field() {
    let mut resource = known(pinned("t"), "A", &[]);
    assert_eq!(configs_needed(&[&resource], false), ["t"]);
    let (actions, _, status) = Metadata::new().with("t", "A", 2, &[0, 2]).plan_one(&resource);
    assert_eq!(actions, [Action::AlterConfig { set: setting(), delete: vec![] }]);
    resource.status = Some(status);
    let stored = Metadata::new().with("t", "A", 2, &[0, 2]).configured("t", &[(PLACEMENT_RACKS, "z0,z2")]);
    assert_eq!(stored.plan_one(&resource).0, []);
    resource.spec.placement = None;
    let removal = Action::AlterConfig { set: Properties::new(), delete: vec![PLACEMENT_RACKS.to_owned()] };
    assert_eq!(stored.plan_one(&resource).0, [removal]);
}

#[test]
fn the_controller_places_added_partitions_only_if_it_has_the_current_racks() {
    for (stored, is_explicit) in [("z0,z2", false), ("z1", true)] {
        let metadata =
            Metadata::new().with("t", "A", 1, &[0, 2]).configured("t", &[(PLACEMENT_RACKS, stored)]);
        let (actions, ..) = metadata.plan_one(&known(pinned("t"), "A", &[PLACEMENT_RACKS]));
        assert!(
            matches!(&actions[0], Action::CreatePartitions { assignments, .. } if assignments.is_some() == is_explicit)
        );
    }
}

#[test]
fn added_replicas_stay_in_the_racks_that_an_administrator_set() {
    let metadata = Metadata::new().with("t", "A", 2, &[0]).configured("t", &[(PLACEMENT_RACKS, "z0, z2")]);
    let (actions, ..) = metadata.plan_one(&known(topic("t", json!({"replicationFactor": 2})), "A", &[]));
    let [Action::SubmitMoves(NewMovePlan { moves, .. })] = &actions[..] else { panic!("{actions:?}") };
    assert!(moves.len() == 2 && moves.iter().all(|to| !to.replicas.contains(&1)), "{moves:?}");
}

#[test]
fn racks_that_the_setting_cannot_express_are_refused() {
    for spec in [
        json!({"placement": {"racks": ["z0,z1"]}}),
        json!({"placement": {"racks": [""]}}),
        json!({"placement": {"racks": ["z0"]}, "config": {PLACEMENT_RACKS: "z1"}}),
    ] {
        let (actions, state, _) = Metadata::new().plan_one(&topic("t", spec));
        assert_eq!((actions, state.as_str()), (vec![], "InvalidConfig"));
    }
}

#[test]
fn only_the_resource_that_manages_a_topic_declares_its_racks() {
    let owner = known(topic("owner", json!({"topicName": "shared"})), "A", &[]);
    let rival = topic("rival", json!({"topicName": "shared", "placement": {"racks": ["z1"]}}));
    let refusing = topic("other", json!({"adoptionPolicy": "Refuse", "placement": {"racks": ["z1"]}}));
    let declared = declared_racks(&[&owner, &rival, &refusing, &pinned("t")], &[]);
    assert_eq!(Vec::from_iter(declared), [("t".to_owned(), vec!["z0".to_owned(), "z2".to_owned()])]);
}

#[test]
fn a_topic_without_a_factor_gets_replicas_on_all_brokers_of_its_racks() {
    let resource = topic("t", json!({"placement": {"racks": ["z0", "z2"]}}));
    let (actions, ..) = Metadata::new().plan_one(&resource);
    assert!(matches!(&actions[..], [Action::Create { replication_factor: None, .. }]), "{actions:?}");
}
