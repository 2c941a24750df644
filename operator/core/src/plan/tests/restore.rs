//! The requests that a restore sends, and those that it must never repeat.

use super::*;
use crate::cluster::RestoreMode;
use k8s_openapi::jiff::SignedDuration;
use ottla_types::settings::CLEANUP_PAUSED;
use ottla_types::tier::{RestorePlan, RestoreState, RestoredTopic};

fn new_cluster(mode: RestoreMode) -> Model {
    let tier = json!({"url": "s3://b", "restore": {"mode": mode, "resumeCleanup": true}});
    let mut model = Model::new(spec(json!({"image": "ottla:9", "tieredStorage": tier})));
    run_with_status(&mut model, 30);
    model
}

fn set_mode(model: &mut Model, mode: RestoreMode) {
    model.cluster.spec.tiered_storage.as_mut().unwrap().restore.as_mut().unwrap().mode = mode;
    *model.cluster.metadata.generation.get_or_insert(0) += 1;
    assert!(next(&model.observe()).restarts.is_empty());
}

fn step(observed: &Observed<'_>) -> Option<RestoreStep> {
    next(observed)
        .steps
        .into_iter()
        .find_map(|step| if let Step::Restore(step) = step { Some(*step) } else { None })
}

/// Reconciles several times with brokers that always give `response`, and returns the requests.
fn requests(model: &mut Model, response: &Result<RestoreState, String>) -> String {
    let mut sent = Vec::new();
    for _ in 0..5 {
        let now = model.observe().now;
        let Some(step) = step(&model.observe()) else { break };
        model.status().restore = match step {
            RestoreStep::Record(status) => status,
            RestoreStep::Run(status, request) => {
                sent.push(format!("{:?}", request.mode));
                Some(status.after_run(response.clone(), now))
            }
            RestoreStep::TakeOver(status) => {
                sent.push("claim".to_owned());
                Some(status.after_take_over(response.clone().map(drop)))
            }
        };
    }
    run_with_status(model, 1);
    sent.join(" ")
}

fn finished() -> RestoreState {
    let mut topics = vec![RestoredTopic::default(); 1000];
    topics.push(RestoredTopic { name: "events".to_owned(), is_tiered: true, ..RestoredTopic::default() });
    RestoreState::Finished(RestorePlan { topics, ..RestorePlan::default() })
}

fn already_restored() -> RestoreState {
    RestoreState::AlreadyRestored { source: "first".to_owned() }
}

#[test]
fn each_mode_sends_one_request_and_the_plan_is_bounded() {
    let mut model = new_cluster(RestoreMode::Preview);
    assert_eq!(requests(&mut model, &Ok(finished())), "Preview");
    assert_condition(&model, "Stalled", &["RestorePlanned"]);
    let plan = model.status().restore.clone().unwrap().plan.unwrap();
    assert_eq!((plan.topics.len(), plan.topics[0].name.as_str()), (50, "events"));
    for (mode, expected) in [
        (RestoreMode::Drill, "Drill"),
        (RestoreMode::TakeOver, "claim"),
        (RestoreMode::Drill, ""),
        (RestoreMode::TakeOver, ""),
    ] {
        set_mode(&mut model, mode);
        assert_eq!(requests(&mut model, &Ok(finished())), expected);
        assert_condition(&model, "Restored", &["True", "1 topics with their records"]);
    }
}

#[test]
fn a_cluster_that_has_lost_its_status_does_not_take_the_bucket_back() {
    let mut model = new_cluster(RestoreMode::TakeOver);
    assert_eq!(requests(&mut model, &Ok(already_restored())), "TakeOver");
}

#[test]
fn a_drill_that_finished_unnoticed_still_takes_over() {
    let mut model = new_cluster(RestoreMode::Drill);
    requests(&mut model, &Ok(RestoreState::Running {}));
    set_mode(&mut model, RestoreMode::TakeOver);
    assert_eq!(requests(&mut model, &Ok(already_restored())), "Drill claim");
}

#[test]
fn a_takeover_with_an_unknown_outcome_is_repeated_only_on_request() {
    let mut model = new_cluster(RestoreMode::Drill);
    requests(&mut model, &Ok(finished()));
    for (mode, expected) in [
        (RestoreMode::TakeOver, "claim"),
        (RestoreMode::TakeOver, ""),
        (RestoreMode::Drill, ""),
        (RestoreMode::TakeOver, "claim"),
    ] {
        set_mode(&mut model, mode);
        assert_eq!(requests(&mut model, &Err("timed out".to_owned())), expected);
    }
    assert_condition(&model, "Stalled", &["RestoreFailed", "timed out"]);
}

#[test]
fn a_failed_restore_is_repeated_after_a_while_if_all_brokers_are_active() {
    let mut model = new_cluster(RestoreMode::Drill);
    assert_eq!(requests(&mut model, &Err("no such bucket".to_owned())), "Drill");
    assert_condition(&model, "Stalled", &["RestoreFailed", "no such bucket"]);
    let mut observed = model.observe();
    observed.now += SignedDuration::from_secs(30);
    assert!(matches!(step(&observed), Some(RestoreStep::Run(..))));
    observed.brokers.as_mut().unwrap().brokers.remove(&2);
    assert_eq!(step(&observed), None);
}

#[test]
fn a_takeover_from_a_running_cluster_is_repeated_only_after_a_change_of_the_spec() {
    let mut model = new_cluster(RestoreMode::TakeOver);
    assert_eq!(requests(&mut model, &Ok(RestoreState::SourceIsRunning {})), "TakeOver");
    assert_condition(&model, "Stalled", &["RestoreFailed", "still running"]);
    let mut observed = model.observe();
    observed.now += SignedDuration::from_hours(24);
    assert_eq!(step(&observed), None);
    for (mode, expected) in [(RestoreMode::Preview, "Preview"), (RestoreMode::TakeOver, "TakeOver")] {
        set_mode(&mut model, mode);
        assert_eq!(requests(&mut model, &Ok(finished())), expected);
    }
    assert_condition(&model, "Restored", &["True"]);
}

#[test]
fn only_the_pause_of_a_finished_restore_is_ended() {
    let resumes = |model: &Model| {
        let mut observed = model.observe();
        observed.brokers.as_mut().unwrap().dynamic.insert(CLEANUP_PAUSED.to_owned(), "true".to_owned());
        next(&observed)
            .steps
            .iter()
            .any(|step| matches!(step, Step::AlterSettings { delete, .. } if !delete.is_empty()))
    };
    let mut model = new_cluster(RestoreMode::TakeOver);
    assert!(!resumes(&model));
    requests(&mut model, &Ok(finished()));
    assert!(!resumes(&model), "the brokers have been seen without the pause");
    model.status().restore.as_mut().unwrap().cleanup_resumed = false;
    assert!(resumes(&model));
}

#[test]
fn an_automatic_restore_asks_once_whether_or_not_the_bucket_has_a_backup() {
    for (response, reason) in [(finished(), "Restored"), (RestoreState::NotNeeded {}, "NotNeeded")] {
        let mut model = new_cluster(RestoreMode::Automatic);
        assert!(matches!(step(&model.observe()), Some(RestoreStep::Run(_, request)) if request.if_needed));
        assert_eq!(requests(&mut model, &Ok(response.clone())), "TakeOver");
        set_mode(&mut model, RestoreMode::Automatic);
        assert_eq!(requests(&mut model, &Ok(response)), "");
        let conditions = &model.status().conditions;
        assert_eq!(crate::conditions::find(conditions, "Restored").unwrap().reason, reason);
        assert!(crate::conditions::find(conditions, "Stalled").is_none());
    }
}
