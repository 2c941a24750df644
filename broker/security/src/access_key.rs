//! The access keys with which users sign SQS requests. A user has at most one, whose id is the user's name.

use crate::sasl::Password;
use aws_lc_rs::digest::{SHA256, digest};
use ottla_types::security::AccessSecret;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// An Authorization header cannot carry the spaces, commas and slashes of a certificate's subject.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'@');

#[must_use]
pub fn generate() -> AccessSecret {
    AccessSecret(Password::generate().expose().to_owned())
}

#[must_use]
pub fn id_of(user: &str) -> String {
    utf8_percent_encode(user, ESCAPED).to_string()
}

#[must_use]
pub fn user_of(id: &str) -> String {
    percent_decode_str(id).decode_utf8_lossy().into_owned()
}

/// Tells a random secret from another without disclosing it.
#[must_use]
pub fn fingerprint(secret: &AccessSecret) -> String {
    hex::encode(&digest(&SHA256, secret.0.as_bytes()).as_ref()[..8])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_names_its_user_without_the_separators_of_a_signature() {
        assert_eq!(id_of("shop-1@example.com"), "shop-1@example.com");
        assert_eq!(id_of("CN=a/b, O=ü"), "CN%3Da%2Fb%2C%20O%3D%C3%BC");
        assert_eq!(user_of(&id_of("CN=a/b, O=ü%41")), "CN=a/b, O=ü%41");
    }
}
