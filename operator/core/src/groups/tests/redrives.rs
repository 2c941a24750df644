use super::queues::{LETTERS, cluster, queue_with, reconcile};
use super::*;
use crate::group::{RedrivePhase, RedriveStatus};

const COUNTS: RedriveCounts = RedriveCounts { redriven: 3, skipped: 1 };

fn progress(resource: &mut Group) -> &mut RedriveStatus {
    resource.status.as_mut().unwrap().redrive.as_mut().unwrap()
}

fn running() -> (Group, GroupsView) {
    let mut resource = queue_with(json!({"topics": ["shop.jobs", "bank.rates"], "redrive": "a"}));
    let mut view = cluster(&[LETTERS, "shop.jobs", "bank.rates"]);
    let step = reconcile(&mut resource, &mut view).redrive.unwrap();
    assert!(step.end_offsets.is_empty());
    progress(&mut resource).record(&step, RedriveOutcome::Started { end_offsets: vec![8] });
    (resource, view)
}

#[test]
fn a_redrive_keeps_its_end_through_all_steps_and_runs_once() {
    let (mut resource, mut view) = running();
    let [first, last] =
        [false, true].map(|is_complete| RedriveOutcome::Advanced { counts: COUNTS, is_complete });
    for result in [first, RedriveOutcome::Postponed("no leader".to_owned()), last] {
        let step = reconcile(&mut resource, &mut view).redrive.unwrap();
        assert_eq!(step.end_offsets, [8]);
        progress(&mut resource).record(&step, result);
    }
    assert_eq!(reconcile(&mut resource, &mut view).redrive, None);
    let ended = progress(&mut resource);
    assert_eq!((ended.phase, ended.redriven, ended.skipped), (RedrivePhase::Completed, 6, 2));
    assert_eq!(ended.message, None);
}

#[test]
fn only_a_new_token_starts_a_redrive() {
    let (mut resource, mut view) = running();
    for (token, runs) in [(None, false), (Some("a"), false), (Some("b"), true), (Some("a"), false)] {
        resource.spec = queue_with(json!({"redrive": token})).spec;
        assert_eq!(reconcile(&mut resource, &mut view).redrive.is_some(), runs);
        let phase = if runs { RedrivePhase::Pending } else { RedrivePhase::Cancelled };
        assert_eq!(progress(&mut resource).phase, phase);
    }
}

#[test]
fn a_redrive_waits_for_its_group_and_fails_without_its_letters() {
    let phase_after = |change: fn(&mut GroupsView)| {
        let (mut resource, mut view) = running();
        change(&mut view);
        assert_eq!(reconcile(&mut resource, &mut view).redrive, None);
        progress(&mut resource).phase
    };
    assert_eq!(phase_after(|view| view.teams[0].grants.clear()), RedrivePhase::Running);
    assert_eq!(phase_after(|view| view.queues.clear()), RedrivePhase::Running);
    assert_eq!(phase_after(|view| view.topics.ids.get_mut(LETTERS).unwrap().push('2')), RedrivePhase::Failed);
}
