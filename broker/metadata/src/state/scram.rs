//! The SCRAM credentials of users, and their records (Kafka's `ScramImage`).

use super::error::ReplayError;
use super::footprint::credential_bytes;
use super::image::Image;
use super::record::MetadataRecord;
use imbl::OrdMap;
use ottla_types::scram::{ScramCredential, ScramMechanism};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Creates or replaces a user's credential for one mechanism. Requires metadata version 3.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct UserScramCredential {
    #[prost(string, tag = "1")]
    pub user: String,
    /// The id of a [`ScramMechanism`].
    #[prost(int32, tag = "2")]
    pub mechanism: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub salt: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    pub stored_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    pub server_key: Vec<u8>,
    #[prost(uint32, tag = "6")]
    pub iterations: u32,
}

/// Deletes a user's credential for one mechanism. Requires metadata version 3.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RemoveUserScramCredential {
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(int32, tag = "2")]
    pub mechanism: i32,
}

impl UserScramCredential {
    #[must_use]
    pub fn new(user: &str, mechanism: ScramMechanism, credential: ScramCredential) -> Self {
        let ScramCredential { salt, stored_key, server_key, iterations } = credential;
        Self {
            user: user.to_owned(),
            mechanism: mechanism.id().into(),
            salt,
            stored_key,
            server_key,
            iterations,
        }
    }
}

impl fmt::Debug for UserScramCredential {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut record = formatter.debug_struct("UserScramCredential");
        record.field("user", &self.user).field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}

/// The credentials of one user; never empty.
pub type ScramUser = BTreeMap<ScramMechanism, ScramCredential>;

impl Image {
    #[must_use]
    pub const fn scram_users(&self) -> &OrdMap<Arc<str>, Arc<ScramUser>> {
        &self.scram_users
    }

    /// True if a credential was ever stored, even if all have been deleted since.
    #[must_use]
    pub const fn has_had_scram_users(&self) -> bool {
        self.has_had_scram_users
    }

    #[must_use]
    pub fn scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.scram_users.get(user)?.get(&mechanism)
    }

    pub(super) fn set_scram_credential(&mut self, record: &UserScramCredential) -> Result<(), ReplayError> {
        let UserScramCredential { user, mechanism, salt, stored_key, server_key, iterations } =
            record.clone();
        let mechanism = parse_mechanism(mechanism)?;
        let credentials = Arc::make_mut(self.scram_users.entry(user.into()).or_default());
        let credential = ScramCredential { salt, stored_key, server_key, iterations };
        self.footprint.credential_bytes += credential_bytes(&record.user, &credential);
        if let Some(replaced) = credentials.insert(mechanism, credential) {
            self.footprint.credential_bytes -= credential_bytes(&record.user, &replaced);
        }
        self.has_had_scram_users = true;
        Ok(())
    }

    pub(super) fn remove_scram_credential(
        &mut self,
        record: &RemoveUserScramCredential,
    ) -> Result<(), ReplayError> {
        let mechanism = parse_mechanism(record.mechanism)?;
        if let Some(credentials) = self.scram_users.get_mut(record.user.as_str()) {
            if let Some(removed) = Arc::make_mut(credentials).remove(&mechanism) {
                self.footprint.credential_bytes -= credential_bytes(&record.user, &removed);
            }
            if credentials.is_empty() {
                self.scram_users.remove(record.user.as_str());
            }
        }
        self.has_had_scram_users = true;
        Ok(())
    }

    pub(super) fn scram_records(&self) -> impl Iterator<Item = MetadataRecord> {
        // The deletion of a user that cannot exist preserves `has_had_scram_users`, and is valid in every format.
        let deletion =
            RemoveUserScramCredential { user: String::new(), mechanism: ScramMechanism::Sha512.id().into() };
        let trace = (self.has_had_scram_users && self.scram_users.is_empty()).then(|| deletion.into());
        let stored = self.scram_users.iter().flat_map(|(user, credentials)| {
            credentials.iter().map(|(mechanism, credential)| {
                UserScramCredential::new(user, *mechanism, credential.clone()).into()
            })
        });
        stored.chain(trace)
    }
}

fn parse_mechanism(id: i32) -> Result<ScramMechanism, ReplayError> {
    ScramMechanism::from_id(id).ok_or(ReplayError::UnknownScramMechanism(id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_remembers_that_the_last_user_was_deleted() {
        let remembers =
            |image: &Image| Image::from_snapshot(image.to_snapshot()).unwrap().has_had_scram_users();
        let (mut image, mechanism) = (Image::default(), ScramMechanism::Sha256);
        assert!(!remembers(&image));
        image
            .set_scram_credential(&UserScramCredential::new("a", mechanism, ScramCredential::default()))
            .unwrap();
        let deletion = RemoveUserScramCredential { user: "a".to_owned(), mechanism: mechanism.id().into() };
        image.remove_scram_credential(&deletion).unwrap();
        assert!(image.scram_users().is_empty() && remembers(&image));
    }
}
