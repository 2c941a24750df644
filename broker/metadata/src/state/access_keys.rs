//! The access keys with which users sign SQS requests, and their record.
//!
//! Unlike a SCRAM credential, a stored key is enough to log in, so no backup has them.

use super::footprint::access_key_bytes;
use super::image::Image;
use super::record::MetadataRecord;
use imbl::OrdMap;
use ottla_types::security::AccessSecret;
use std::fmt;
use std::sync::Arc;

/// Sets or deletes the access key of a user. Requires metadata version 10.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct AccessKey {
    #[prost(string, tag = "1")]
    pub user: String,
    /// `None` deletes the key.
    #[prost(string, optional, tag = "2")]
    pub secret: Option<String>,
}

impl fmt::Debug for AccessKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("AccessKey").field("user", &self.user).finish_non_exhaustive()
    }
}

impl Image {
    /// The secrets by the names of their users.
    #[must_use]
    pub const fn access_keys(&self) -> &OrdMap<Arc<str>, AccessSecret> {
        &self.access_keys
    }

    #[must_use]
    pub fn without_access_keys(&self) -> Self {
        let mut image = self.clone();
        for user in self.access_keys.keys() {
            image.set_access_key(&AccessKey { user: user.to_string(), secret: None });
        }
        image
    }

    pub(super) fn set_access_key(&mut self, AccessKey { user, secret }: &AccessKey) {
        if self.access_keys.remove(user.as_str()).is_some() {
            self.footprint.credential_bytes -= access_key_bytes(user);
        }
        if let Some(secret) = secret {
            self.access_keys.insert(user.as_str().into(), AccessSecret(secret.clone()));
            self.footprint.credential_bytes += access_key_bytes(user);
        }
    }

    pub(super) fn access_key_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let keys = self.access_keys.iter();
        keys.map(|(user, secret)| AccessKey { user: user.to_string(), secret: Some(secret.0.clone()) }.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    #[test]
    fn a_key_keeps_its_bytes_survives_a_snapshot_and_stays_out_of_logs_and_backups() {
        let record = MetadataRecord::from(AccessKey { user: "a".into(), secret: Some("hush".into()) });
        assert_eq!(record.encode_to_vec(), b"\x82\x02\x09\x0a\x01a\x12\x04hush");
        let mut image = Image::default();
        image.replay(&record).unwrap();
        assert_eq!(Image::from_snapshot(image.to_snapshot()).unwrap().access_keys()["a"].0, "hush");
        assert!(!format!("{image:?} {record:?}").contains("hush"));
        assert_eq!(image.without_access_keys(), Image::default());
    }
}
