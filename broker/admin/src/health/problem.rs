//! One finding of the health check. Its code, severity, text and remedy come from the table in `broker/admin/findings`.

use std::fmt::Display;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    Critical,
    Warning,
    /// A task for the administrator that does not fail the check.
    Notice,
}

pub struct Problem {
    /// The same for each finding of its kind. Its alert, if it has one, is called `Ottla` and this code.
    pub code: &'static str,
    pub severity: Severity,
    /// Excludes values that change between checks, so that `--watch` can compare summaries.
    pub summary: String,
    pub detail: String,
    pub next: String,
    pub subject: Subject,
}

/// The part of the cluster that shows more about a finding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    Brokers,
    Broker(i32),
    Topics,
    Groups,
    Group(String),
    Mirror(String),
    Transactions,
}

impl Problem {
    pub(super) fn new(
        code: &'static str,
        severity: Severity,
        summary: impl Into<String>,
        next: impl Into<String>,
    ) -> Self {
        Self {
            code,
            severity,
            summary: summary.into(),
            detail: String::new(),
            next: next.into(),
            subject: Subject::Brokers,
        }
    }

    pub(super) fn detail(self, detail: impl Display) -> Self {
        Self { detail: detail.to_string(), ..self }
    }

    pub(super) fn about(self, subject: Subject) -> Self {
        Self { subject, ..self }
    }

    /// For a finding whose circumstances decide whether it fails the check.
    pub(super) fn failing_if(self, fails: bool) -> Self {
        let severity = match self.severity {
            _ if !fails => Severity::Notice,
            Severity::Notice => Severity::Warning,
            failing => failing,
        };
        Self { severity, ..self }
    }
}

pub(super) fn all_about(
    problems: impl IntoIterator<Item = Problem>,
    subject: Subject,
) -> impl Iterator<Item = Problem> {
    problems.into_iter().map(move |problem| problem.about(subject.clone()))
}
