//! Fuzzes both sides of each SASL mechanism, key sets and JAAS values. The first byte selects the mechanism, and
//! the byte 0xff separates the tokens.

#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::sasl::jaas::JaasConfig;
use ottla_security::sasl::oauth::{ClaimRules, JwtValidator, KeySet};
use ottla_security::sasl::{
    ClientExchange, ClientStep, Credentials, Login, Mechanism, Password, ServerExchange, Step,
};
use ottla_types::scram::{ScramCredential, ScramMechanism};
use std::sync::Arc;

/// The public key of RFC 8037, appendix A.
const KEYS: &[u8] =
    br#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

/// Every user has a credential that no password matches, and that is cheap to check.
struct Unmatchable(ScramCredential);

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
        Some(JwtValidator { rules: Arc::new(rules), keys: Arc::new(KeySet::parse(KEYS).ok()?) })
    }
}

fn server<'a>(mechanism: Mechanism, tokens: impl Iterator<Item = &'a [u8]>) {
    let credentials = Unmatchable(ScramCredential { iterations: 1, ..ScramCredential::default() });
    let mut exchange = ServerExchange::new(mechanism);
    for token in tokens {
        let _ = exchange.signing_key_id(token);
        let mut step = exchange.step(token, &credentials, 0);
        if let Step::Expensive(check) = step {
            step = check();
        }
        match step {
            Step::Challenge(_, next) => exchange = next,
            Step::Authenticated(done) => panic!("{} authenticated without a credential", done.principal),
            _ => return,
        }
    }
}

fn client<'a>(mechanism: Mechanism, tokens: impl Iterator<Item = &'a [u8]>) {
    let mut step = Ok(ClientExchange::start(&Login { mechanism, user: "a".into(), password: Password::new("b") }));
    for token in tokens {
        let Ok(ClientStep::Send(_, exchange)) = step else { return };
        step = exchange.step(token);
    }
}

fuzz_target!(|data: &[u8]| {
    let Some((&selector, input)) = data.split_first() else { return };
    let mechanism = Mechanism::ALL[usize::from(selector) % Mechanism::ALL.len()];
    server(mechanism, input.split(|byte| *byte == 0xff));
    client(mechanism, input.split(|byte| *byte == 0xff));
    let _ = KeySet::parse(input);
    let _ = JaasConfig::parse(&String::from_utf8_lossy(input));
});
