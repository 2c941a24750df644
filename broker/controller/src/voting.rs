//! Handles AddRaftVoter and RemoveRaftVoter (KIP-853) by recording a vote preference.
//!
//! The number of voters follows the number of brokers. [`super::membership`] uses the preferences to choose
//! them.

use super::{Controller, ControllerResult, Reply};
use ottla_metadata::NodeId;
use ottla_metadata::record::{Preference, VotePreference};
use ottla_types::{ApiError, BrokerId, DirectoryId, ErrorCode};

impl Controller {
    pub(super) fn prefer_voter(
        &mut self,
        id: BrokerId,
        directory: DirectoryId,
        preference: Preference,
    ) -> ControllerResult {
        match self.check_preference(id, directory, preference) {
            Err(error) => ControllerResult::reply(Reply::PreferVoter(Err(error))),
            Ok(false) => ControllerResult::reply(Reply::PreferVoter(Ok(()))),
            Ok(true) => {
                let mut draft = self.draft();
                draft.push(VotePreference { broker_id: id.0, preference: preference as i32 });
                self.finish(draft, Reply::PreferVoter(Ok(())))
            }
        }
    }

    /// Validates the request and returns whether it changes the preference.
    fn check_preference(
        &self,
        id: BrokerId,
        directory: DirectoryId,
        preference: Preference,
    ) -> Result<bool, ApiError> {
        let voters = &self.image.membership().voters;
        let node = NodeId::new(id, directory);
        let is_voter = voters.contains(&node);
        let known = self.image.broker(id).filter(|known| known.node() == node);
        match (preference, known) {
            (Preference::Barred, _) if !is_voter => Err(ApiError::new(
                ErrorCode::VoterNotFound,
                format!("Broker {id} with directory {directory} is not a voter."),
            )),
            (Preference::Barred, _) if voters.len() == 1 => {
                Err(ApiError::new(ErrorCode::InvalidRequest, "The last voter cannot be removed."))
            }
            (Preference::Wanted, _) if is_voter => Err(ApiError::new(
                ErrorCode::DuplicateVoter,
                format!("Broker {id} with directory {directory} is already a voter."),
            )),
            (Preference::Wanted, Some(known)) if known.is_broker_only() => Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!("Broker {id} has no controller listener, so it cannot vote."),
            )),
            (_, None) => {
                let message =
                    format!("No broker {id} whose metadata is in directory {directory} is registered.");
                Err(ApiError::new(ErrorCode::VoterNotFound, message))
            }
            (wanted, Some(known)) => Ok(known.preference != wanted),
        }
    }
}
