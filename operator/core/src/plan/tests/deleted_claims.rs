//! Claims that are deleted while their pods run.

use super::storage::{single_replica, volumes};
use super::*;
use crate::observed::PartitionView;

fn pruned(spec: serde_json::Value, brokers: &[i32]) -> Model {
    let mut model = settled(spec);
    brokers.iter().for_each(|id| model.prune_claim(*id));
    model
}

#[test]
fn hibernation_waits_while_a_claim_is_deleted() {
    for brokers in [&[0, 1, 2][..], &[1]] {
        let mut model = pruned(json!({}), brokers);
        let before = uids(&model);
        run_with_status(&mut model, 1);
        assert_condition(&model, "VolumesAtRisk", &["True/ClaimDeleted", "data-prod-1"]);
        assert_condition(&model, "Healthy", &["False"]);
        model.cluster.spec.hibernate = true;
        run_with_status(&mut model, 20);
        assert_eq!(uids(&model), before);
        assert_condition(&model, "Stalled", &["True/ClaimDeleted", "updateStrategy"]);
        assert_condition(&model, "Ready", &["True"]);
        assert_condition(&model, "Quiesced", &["absent"]);
    }
}

#[test]
fn a_roll_leaves_out_the_pod_of_a_deleted_claim_even_if_its_broker_is_down() {
    let mut model = pruned(json!({}), &[1]);
    model.cluster.spec.image = Some("ottla:2".to_owned());
    run_with_status(&mut model, 40);
    let images: Vec<&str> = (0..3).map(|id| model.pod(id).image.as_str()).collect();
    assert_eq!(images, ["ottla:2", "ottla:1", "ottla:2"]);
    assert_condition(&model, "Progressing", &["True/Stalled"]);
    let mut observed = model.observe();
    observed.pods.get_mut(&1).unwrap().is_running = false;
    assert_eq!(next(&observed).disruption, None);
}

#[test]
fn on_request_deleted_claims_are_replaced_in_turn_and_then_the_cluster_hibernates() {
    let mut model = pruned(json!({}), &[0, 1, 2]);
    model.partitions.push(PartitionView { leader: 1, ..single_replica(1) });
    let before = volumes(&model);
    model.cluster.spec.hibernate = true;
    model.cluster.spec.storage.update_strategy = UpdateStrategy::Replace;
    run_with_status(&mut model, 60);
    assert_eq!((model.pods(), model.claims()), (vec![], vec![0, 1, 2]));
    assert!(volumes(&model).iter().all(|uid| !before.contains(uid)));
    assert_condition(&model, "VolumesAtRisk", &["absent"]);
}

#[test]
fn hibernation_waits_until_the_last_new_volume_is_filled() {
    for image in [None, Some("ottla:2".to_owned())] {
        let mut model = pruned(json!({"storage": {"updateStrategy": "Replace"}}), &[0, 1, 2]);
        model.cluster.spec.hibernate = true;
        model.cluster.spec.image = image;
        let is_stopping = (0..100).any(|_| {
            run_with_status(&mut model, 1);
            next(&model.observe()).disruption == Some(Disruption::Hibernate)
        });
        assert!(is_stopping);
        assert_eq!([0, 1, 2].map(|broker| model.observe().is_available(broker)), [true; 3]);
    }
}

#[test]
fn the_volumes_of_fewer_than_three_brokers_are_kept() {
    let mut model = pruned(json!({"replicas": 1, "storage": {"updateStrategy": "Replace"}}), &[0]);
    let before = uids(&model);
    model.cluster.spec.hibernate = true;
    run_with_status(&mut model, 10);
    assert_eq!(uids(&model), before);
    assert_condition(&model, "Stalled", &["StorageBlocked", "3 brokers"]);
}

#[test]
fn the_finalizer_keeps_a_deleted_claim_that_may_hold_a_last_replica() {
    let changes: [fn(&mut Model); 2] =
        [|model| model.partitions.push(single_replica(1)), |model| model.is_unreachable = true];
    for change in changes {
        let mut model = pruned(json!({"storage": {"updateStrategy": "Replace"}}), &[1]);
        let before = volumes(&model);
        model.run(1);
        change(&mut model);
        model.cluster.spec.paused = true;
        run_with_status(&mut model, 5);
        assert!(model.pod(1).has_volume_finalizer);
        assert_eq!(volumes(&model), before);
        assert_condition(&model, "Stalled", &["ClaimDeleted", "pod prod-1 has stopped"]);
        model.partitions.retain(|partition| partition.topic != "single");
        model.is_unreachable = false;
        model.run(5);
        assert!(model.pod(1).is_ready);
    }
}

#[test]
fn a_scale_down_drains_the_broker_of_a_deleted_claim_before_it_stops() {
    let mut model = pruned(json!({"replicas": 4}), &[3]);
    model.cluster.spec.replicas = 3;
    model.settle();
    assert_eq!((model.pods(), model.claims()), (vec![0, 1, 2], vec![0, 1, 2]));
}
