//! A caller of handovers that may die at any step. Its successor knows nothing of what it has done.

use super::link::{Link, MIRROR};
use crate::coverage::Path;
use crate::workload::session::sleep_ms;
use ottla_admin::handover::perform;
use ottla_client::ClientError;
use ottla_client::mirror::{MirrorConfig, Source};
use ottla_types::mirror::{HandoverMode, HandoverRequest, Intent, SourceTask, Step};
use rand::{random_bool, random_range};

impl Link {
    pub fn request(&self, intent: Intent) -> HandoverRequest {
        HandoverRequest {
            mode: HandoverMode::Run,
            intent: Some(intent),
            topics: self.topics(),
            quiet_period_ms: random_range(0..600),
            ..HandoverRequest::default()
        }
    }

    /// Returns once the brokers report `goal`.
    pub async fn hand_over(&self, first: HandoverRequest, goal: Step) {
        let work = async {
            let mut request = first.clone();
            loop {
                self.undo_late_pause().await;
                let result = self.take_step(&mut request).await;
                tracing::info!(site = ?self.site, ?request, ?result, "administrator");
                if result == Ok(Some(goal)) {
                    return;
                }
                if request != first && random_bool(0.2) {
                    request = first.clone();
                    self.stage.count(Path::MirrorCallerReplaced);
                }
                sleep_ms(300).await;
            }
        };
        self.stage.step(&format!("{first:?} at {:?}", self.site), work).await;
    }

    /// Returns the step if the brokers ask for nothing.
    async fn take_step(&self, request: &mut HandoverRequest) -> Result<Option<Step>, ClientError> {
        let report = self.stage.admin(self.site).await.hand_over(MIRROR, request).await?;
        tracing::info!(?report);
        match &report.source_task {
            None => return Ok(report.blockers.is_empty().then_some(report.handover.step)),
            Some(SourceTask::CreateMirror { .. }) => self.opposite().create_mirror().await,
            Some(task) => {
                let config = MirrorConfig::parse(&self.settings()).expect("the brokers have accepted them");
                let source = Source::connect(&config).await?;
                perform(&source, task, request).await?;
            }
        }
        Ok(None)
    }
}
