//! The example exchange of RFC 7677, section 3, and deviations from it.

use super::message::{ServerFirst, decode, encode};
use super::*;
use crate::sasl::tests::{SHA_256, Users};
use crate::sasl::{ExchangeError, FailureReason, Password, ServerExchange, Step};
use ottla_types::scram::ScramMechanism::Sha256;

const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const CLIENT_FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const SERVER_FIRST: &str =
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
const CLIENT_FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SERVER_FINAL: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

fn salted() -> SaltedPassword {
    let salt = decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap();
    SaltedPassword::with_salt(Sha256, &Password::new("pencil"), salt, 4096)
}

fn users() -> Users {
    Users { scram: vec![("user", Sha256, salted().credential())], ..Users::default() }
}

fn client() -> AwaitingChallenge {
    let (first, client) =
        AwaitingChallenge::start(Sha256, "user", Password::new("pencil"), CLIENT_NONCE.into());
    assert_eq!(first, CLIENT_FIRST);
    client
}

fn finish(client_final: &str) -> Result<Vec<u8>, FailureReason> {
    let Ok(Step::Challenge(first, server)) = challenge(Sha256, CLIENT_FIRST, &users(), SERVER_NONCE) else {
        panic!("the first message is valid")
    };
    assert_eq!(first, SERVER_FIRST.as_bytes());
    match server.step(client_final.as_bytes(), &users(), 0) {
        Step::Authenticated(done) => Ok(done.token),
        Step::Failed(failure) => Err(failure.reason),
        _ => panic!("SCRAM has two steps"),
    }
}

/// Appends a proof that is valid for the given text.
fn proven(without_proof: &str) -> String {
    let signed = format!("n=user,r={CLIENT_NONCE},{SERVER_FIRST},{without_proof}");
    let proof = keys::mask(Sha256, &salted().credential(), &signed, &salted().client_key()).unwrap();
    format!("{without_proof},p={}", encode(proof))
}

#[test]
fn both_sides_reproduce_the_rfc() {
    assert_eq!(finish(CLIENT_FINAL), Ok(SERVER_FINAL.into()));
    let (last, client) = client().prove(SERVER_FIRST).unwrap();
    assert_eq!(last, CLIENT_FINAL);
    assert_eq!(client.verify(SERVER_FINAL), Ok(()));
}

#[test]
fn a_recorded_exchange_cannot_be_replayed() {
    let Step::Challenge(_, server) = ServerExchange::new(SHA_256).step(CLIENT_FIRST.as_bytes(), &users(), 0)
    else {
        panic!("the first message is valid")
    };
    assert!(matches!(server.step(CLIENT_FINAL.as_bytes(), &users(), 0), Step::Failed(_)));
}

#[test]
fn the_final_message_must_repeat_the_nonce_and_the_header() {
    let nonce = format!("{CLIENT_NONCE}{SERVER_NONCE}");
    for wrong in
        [format!("c=biws,r={CLIENT_NONCE}"), format!("c=biws,r=x{nonce}"), format!("c=eSws,r={nonce}")]
    {
        assert_eq!(finish(&proven(&wrong)), Err(FailureReason::Replayed), "{wrong}");
    }
    assert!(
        finish(&proven(&format!("c=biws,r={CLIENT_NONCE}{nonce}"))).is_ok(),
        "old librdkafka is accepted"
    );
    assert_eq!(finish(&format!("c=biws,r={nonce},p=")), Err(FailureReason::WrongPassword));
}

#[test]
fn an_unknown_user_gets_a_stable_salt_of_the_usual_form() {
    let salt = |user: &str| {
        let Ok(Step::Challenge(first, _)) = challenge(Sha256, &format!("n,,n={user},r=a"), &users(), "b")
        else {
            panic!("an unknown user is challenged too")
        };
        ServerFirst::parse(str::from_utf8(&first).unwrap()).unwrap().salt
    };
    assert_eq!(salt("eve"), salt("eve"));
    assert_ne!(salt("eve"), salt("mallory"));
    assert_eq!(salt("eve").len(), credential(Sha256, &Password::new("x")).salt.len());
}

#[test]
fn the_client_rejects_an_impostor() {
    let error = |challenge: String| client().prove(&challenge).err();
    assert_eq!(error(SERVER_FIRST.replace("4096", "1")), Some(ExchangeError::Iterations(1)));
    assert_eq!(error(SERVER_FIRST.replace("4096", "99999999")), Some(ExchangeError::Iterations(99_999_999)));
    assert_eq!(error(SERVER_FIRST.replace("rOpr", "")), Some(ExchangeError::Malformed));
    for last in ["", "v=", "e=other-error", &SERVER_FINAL.replace("6rri", "7rri")] {
        assert_eq!(client().prove(SERVER_FIRST).unwrap().1.verify(last), Err(ExchangeError::ServerSignature));
    }
}
