use super::*;
use ottla_types::scram::{ScramCredential, ScramMechanism};

fn set(user: &str, mechanism: i8, iterations: u32) -> ScramAlteration {
    let credential =
        ScramCredential { salt: vec![1], stored_key: vec![222], server_key: vec![222], iterations };
    ScramAlteration { user: user.into(), mechanism, credential: Some(credential) }
}

fn delete(user: &str, mechanism: i8) -> ScramAlteration {
    ScramAlteration { user: user.into(), mechanism, credential: None }
}

fn alter(controller: &mut Controller, alterations: Vec<ScramAlteration>) -> Vec<ErrorCode> {
    let outcome = controller.handle(0, Request::AlterScramCredentials(alterations));
    assert!(
        !format!("{outcome:?} {:?}", controller.image().scram_users()).contains("222"),
        "keys are hidden"
    );
    let Reply::AlterScramCredentials(results) = outcome.reply else { panic!() };
    assert_eq!(outcome.records.len(), results.iter().filter(|(_, result)| result.is_ok()).count());
    results
        .into_iter()
        .map(|(_, result)| result.map_or_else(|error| error.code, |()| ErrorCode::None))
        .collect()
}

#[test]
fn credentials_are_kept_per_mechanism_and_survive_a_snapshot() {
    let mut controller = cluster(1);
    for alteration in
        [set("a", 1, 4096), set("a", 2, 4096), set("a", 2, 16384), set("b", 1, 4096), delete("b", 1)]
    {
        assert_eq!(alter(&mut controller, vec![alteration]), [ErrorCode::None]);
    }
    let image = Image::from_snapshot(controller.image().to_snapshot()).unwrap();
    assert_eq!(image.scram_users(), controller.image().scram_users());
    assert_eq!(image.scram_users().len(), 1);
    let iterations =
        ScramMechanism::ALL.map(|mechanism| image.scram_credential("a", mechanism).unwrap().iterations);
    assert_eq!(iterations, [4096, 16384]);
}

#[test]
fn each_user_gets_one_result() {
    let alterations = vec![
        set("twice", 1, 4096),
        set("", 1, 4096),
        set("few", 1, 4095),
        set("many", 1, 16385),
        set(&"long".repeat(1000), 1, 4096),
        set("unknown", 0, 4096),
        delete("absent", 1),
        set("fine", 2, 4096),
        set("twice", 2, 4096),
    ];
    let unacceptable = [ErrorCode::UnacceptableCredential; 4];
    let others = [ErrorCode::UnsupportedSaslMechanism, ErrorCode::ResourceNotFound, ErrorCode::None];
    let expected = [&[ErrorCode::DuplicateResource][..], &unacceptable, &others].concat();
    assert_eq!(alter(&mut cluster(1), alterations), expected);
}

#[test]
fn an_access_key_survives_a_snapshot_and_ends_with_the_last_credential_of_its_user() {
    let mut controller = cluster(1);
    let mut set_key = |user: &str, secret: &str| {
        let secret = Some(ottla_types::security::AccessSecret(secret.into()));
        let outcome = controller.handle(0, Request::SetAccessKey { user: user.into(), secret });
        assert!(!format!("{outcome:?} {:?}", controller.image().access_keys()).contains("sesame"));
        let Reply::SetAccessKey(result) = outcome.reply else { panic!() };
        result.map_err(|error| error.code)
    };
    let secret = "sesame".repeat(4);
    for (user, secret) in [("", &*secret), ("ANONYMOUS", &secret), ("a", "sesame")] {
        assert_eq!(set_key(user, secret), Err(ErrorCode::UnacceptableCredential));
    }
    assert_eq!(set_key("a", &secret), Ok(()));
    for alteration in [set("a", 1, 4096), set("a", 2, 4096), delete("a", 1)] {
        controller.handle(0, Request::AlterScramCredentials(vec![alteration]));
    }
    let image = Image::from_snapshot(controller.image().to_snapshot()).unwrap();
    assert_eq!(image.access_keys().get("a").map(|found| &found.0), Some(&secret));
    controller.handle(0, Request::AlterScramCredentials(vec![delete("a", 2)]));
    assert!(controller.image().access_keys().is_empty());
}
