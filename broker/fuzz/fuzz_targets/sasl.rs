//! Fuzzes both sides of each SASL mechanism. The first byte selects the mechanism, and the byte 0xff separates
//! the tokens.

#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::sasl::oauth::KeySet;
use ottla_security::sasl::{ClientExchange, ClientStep, Login, Mechanism, Password};

mod credentials;

/// The public key of RFC 8037, appendix A.
const KEYS: &[u8] =
    br#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

fn client<'a>(mechanism: Mechanism, tokens: impl Iterator<Item = &'a [u8]>) {
    let mut step =
        Ok(ClientExchange::start(&Login { mechanism, user: "a".into(), password: Password::new("b") }));
    for token in tokens {
        let Ok(ClientStep::Send(_, exchange)) = step else { return };
        step = exchange.step(token);
    }
}

fuzz_target!(|data: &[u8]| {
    let Some((&selector, input)) = data.split_first() else { return };
    let mechanism = Mechanism::ALL[usize::from(selector) % Mechanism::ALL.len()];
    let keys = KeySet::parse(KEYS).unwrap();
    assert_eq!(credentials::log_in(keys, mechanism, input.split(|byte| *byte == 0xff)), None);
    client(mechanism, input.split(|byte| *byte == 0xff));
});
