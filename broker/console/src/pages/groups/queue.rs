//! The parts of a group's page that only a queue has: its jobs by state, and what keeps them from its workers.

use crate::view::format::{count, number, or_dash};
use crate::view::{Tone, notice};
use maud::{Markup, html};
use ottla_admin::time;
use ottla_types::share::{DueJobs, QueueStatus, RecordCounts};
use std::collections::BTreeMap;

const SHOWN_OBSTACLES: usize = 5;

/// What the leader of one partition reports.
#[derive(Default)]
pub struct Jobs {
    pub counts: Option<RecordCounts>,
    pub due: Option<DueJobs>,
}

impl Jobs {
    pub fn due(&self) -> Option<i64> {
        Some(self.due.as_ref()?.due)
    }

    pub fn behind_key(&self) -> Option<i64> {
        Some(self.due.as_ref()?.behind_key)
    }

    pub fn oldest_age_ms(&self) -> Option<i64> {
        self.due.as_ref()?.oldest_age_ms
    }

    pub fn in_flight(&self) -> Option<i64> {
        Some(self.counts?.in_flight)
    }

    pub fn delayed(&self) -> Option<i64> {
        Some(self.counts?.delayed)
    }

    pub fn dead(&self) -> Option<i64> {
        self.due.as_ref()?.dead
    }

    fn is_estimate(&self) -> bool {
        self.due.as_ref().is_some_and(|due| due.is_estimate)
    }

    pub fn cells(&self) -> Markup {
        html! {
            td.number { (due_text(self.due(), self.is_estimate())) }
            td.number { (age_text(self.oldest_age_ms(), self.due())) }
            @for value in [self.behind_key(), self.in_flight(), self.delayed(), self.dead()] {
                td.number { (or_dash(value.map(number))) }
            }
        }
    }
}

/// The partitions of a queue, as far as the user may describe their topics.
pub struct Queue<'a> {
    pub partitions: Vec<&'a Jobs>,
    /// An older coordinator reports no status.
    pub status: Option<&'a QueueStatus>,
    pub is_lag_known: bool,
    pub has_hidden_topics: bool,
}

impl Queue<'_> {
    /// Like the lag, a total of only some partitions is shown unless it is zero.
    fn total(&self, read: fn(&Jobs) -> Option<i64>, combine: fn(i64, i64) -> i64) -> Option<i64> {
        let known = Vec::from_iter(self.partitions.iter().copied().filter_map(read));
        let is_complete = !self.has_hidden_topics && known.len() == self.partitions.len();
        let total = known.into_iter().fold(0, combine);
        (self.is_lag_known && (is_complete || total > 0)).then_some(total)
    }

    fn sum(&self, read: fn(&Jobs) -> Option<i64>) -> Option<i64> {
        self.total(read, i64::saturating_add)
    }

    fn due(&self) -> Option<i64> {
        let status = self.status?;
        let in_partitions = self.sum(Jobs::due)?;
        match status.max_in_flight {
            Some(_) => Some(status.due(in_partitions, self.sum(Jobs::in_flight)?)),
            None => Some(in_partitions),
        }
    }

    pub fn filtered(&self) -> Option<i64> {
        self.sum(|jobs| jobs.due.as_ref()?.filtered)
    }

    pub fn figures(&self) -> [(&'static str, String); 6] {
        let is_estimate = self.partitions.iter().any(|jobs| jobs.is_estimate());
        [
            ("Due", due_text(self.due(), is_estimate)),
            ("Oldest due", age_text(self.total(Jobs::oldest_age_ms, i64::max), self.due())),
            ("Behind key", or_dash(self.sum(Jobs::behind_key).map(number))),
            ("In flight", or_dash(self.sum(Jobs::in_flight).map(number))),
            ("Delayed", or_dash(self.sum(Jobs::delayed).map(number))),
            ("Dead", or_dash(self.sum(Jobs::dead).map(number))),
        ]
    }

    pub fn notices(&self) -> Markup {
        let mut notices = self.status.map(notices_of_status).unwrap_or_default();
        let mut obstacles = BTreeMap::<&str, usize>::new();
        for obstacle in self.partitions.iter().filter_map(|jobs| jobs.due.as_ref()?.obstacle.as_deref()) {
            *obstacles.entry(obstacle.trim_end_matches('.')).or_default() += 1;
        }
        for (obstacle, partitions) in obstacles.into_iter().take(SHOWN_OBSTACLES) {
            let partitions = count(partitions, "partition");
            notices.push((Tone::Bad, format!("The queue is blocked in {partitions}: {obstacle}.")));
        }
        if self.due().is_some_and(|due| Some(due) < self.sum(Jobs::due)) {
            let text = "The limit holds back some of the jobs that the partitions below count as due.";
            notices.push((Tone::Neutral, text.to_owned()));
        }
        let estimated = self.partitions.iter().filter(|jobs| jobs.is_estimate()).count();
        if estimated > 0 {
            let text = format!(
                "The counts of {} are estimates: each record that the leader has not read yet counts as due.",
                count(estimated, "partition")
            );
            notices.push((Tone::Neutral, text));
        }
        let lacks_due_jobs = self.partitions.iter().any(|jobs| jobs.counts.is_some() && jobs.due.is_none());
        if self.status.is_none() || lacks_due_jobs {
            let text = "Some due jobs are unknown.";
            notices.push((Tone::Neutral, text.to_owned()));
        }
        html! { @for (tone, text) in notices { (notice(tone, &text)) } }
    }
}

fn notices_of_status(status: &QueueStatus) -> Vec<(Tone, String)> {
    let mut notices = Vec::new();
    if let Some(problem) = &status.dead_letter_problem {
        let topic =
            status.dead_letter_topic.as_ref().map(|topic| format!(" to `{topic}`")).unwrap_or_default();
        notices.push((
            Tone::Bad,
            format!("Dead letters cannot be written{topic}: {}.", problem.trim_end_matches('.')),
        ));
    }
    for topic in &status.missing_topics {
        notices.push((Tone::Warning, format!("The declared topic `{topic}` does not exist.")));
    }
    if status.is_paused {
        notices.push((Tone::Warning, "The queue is paused, so its workers get no further jobs.".to_owned()));
    }
    notices
}

fn due_text(due: Option<i64>, is_estimate: bool) -> String {
    match due {
        Some(due) if is_estimate && due > 0 => format!("About {}", number(due)),
        _ => or_dash(due.map(number)),
    }
}

fn age_text(age_ms: Option<i64>, due: Option<i64>) -> String {
    match due {
        Some(0) => "None".to_owned(),
        _ => or_dash(age_ms.map(|ms| time::format_duration(ms.max(0).unsigned_abs()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn jobs(due: Option<&str>) -> Jobs {
        Jobs {
            counts: Some(RecordCounts::default()),
            due: due.map(|json| serde_json::from_str(json).unwrap()),
        }
    }

    /// The due jobs, their age, and the notices.
    fn shown(partitions: &[Jobs]) -> [String; 3] {
        let status = QueueStatus::default();
        let partitions = partitions.iter().collect();
        let queue = Queue { partitions, status: Some(&status), is_lag_known: true, has_hidden_topics: false };
        let [(_, due), (_, age), ..] = queue.figures();
        [due, age, queue.notices().into_string()]
    }

    #[test]
    fn due_jobs_that_a_leader_does_not_report_are_unknown_and_not_zero() {
        let [due, age, notices] = shown(&[jobs(Some(r#"{"oldest_age_ms": 0}"#)), jobs(None)]);
        assert_eq!([due, age], ["–", "–"]);
        assert!(notices.contains("are unknown"));
    }

    #[test]
    fn estimates_and_obstacles_are_named() {
        let report =
            Some(r#"{"due": 600, "oldest_age_ms": 2000, "is_estimate": true, "obstacle": "no memory"}"#);
        let [due, age, notices] = shown(&[jobs(report), jobs(report)]);
        assert_eq!([due, age], ["About 1,200", "2 s"]);
        assert!(notices.contains("blocked in 2 partitions: no memory."));
        assert!(notices.contains("2 partitions are estimates"));
    }
}
