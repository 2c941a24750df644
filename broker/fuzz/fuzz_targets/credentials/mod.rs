//! The broker's side of a SASL exchange.

use ottla_security::sasl::oauth::{ClaimRules, JwtValidator, KeySet};
use ottla_security::sasl::{Credentials, Mechanism, Password, ServerExchange, Step};
use ottla_types::scram::{ScramCredential, ScramMechanism};
use std::sync::Arc;

/// Every user has a credential that no password matches, and that is cheap to check.
struct Unmatchable(ScramCredential, Arc<KeySet>);

impl Credentials for Unmatchable {
    fn plain_password(&self, _: &str) -> Option<&Password> {
        None
    }

    fn scram_credential(&self, _: &str, _: ScramMechanism) -> Option<&ScramCredential> {
        Some(&self.0)
    }

    fn decoy_seed(&self) -> &[u8] {
        b"seed"
    }

    fn jwt_validator(&self) -> Option<JwtValidator> {
        let rules = ClaimRules {
            audiences: vec!["kafka".into()],
            issuer: None,
            clock_skew_ms: 0,
            subject_claim: "sub".into(),
            scope_claim: "scope".into(),
        };
        Some(JwtValidator { rules: Arc::new(rules), keys: self.1.clone() })
    }
}

/// Returns the name of the user if the tokens are accepted, one second after the start of 1970.
pub fn log_in<'a>(
    keys: KeySet,
    mechanism: Mechanism,
    tokens: impl IntoIterator<Item = &'a [u8]>,
) -> Option<String> {
    let credentials =
        Unmatchable(ScramCredential { iterations: 1, ..ScramCredential::default() }, Arc::new(keys));
    let mut exchange = ServerExchange::new(mechanism);
    for token in tokens {
        let _ = (exchange.signing_key_id(token), exchange.claimed_user(token));
        let mut step = exchange.step(token, &credentials, 1000);
        if let Step::Expensive(check) = step {
            step = check();
        }
        match step {
            Step::Challenge(_, next) => exchange = next,
            Step::Authenticated(done) => return Some(done.principal.name().to_owned()),
            _ => break,
        }
    }
    None
}
