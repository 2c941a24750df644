//! Whole exchanges between the client's and the broker's side.

use super::oauth::JwtValidator;
use super::oauth::tests::{Issuer, NOW_MS};
use super::*;
use ottla_types::scram::{ScramCredential, ScramMechanism};
use ottla_types::security::Principal;

pub(super) const SHA_256: Mechanism = Mechanism::Scram(ScramMechanism::Sha256);
const SHA_512: Mechanism = Mechanism::Scram(ScramMechanism::Sha512);

#[derive(Default)]
pub(super) struct Users {
    pub plain: Vec<(&'static str, Password)>,
    pub scram: Vec<(&'static str, ScramMechanism, ScramCredential)>,
    pub validator: Option<JwtValidator>,
}

impl Credentials for Users {
    fn plain_password(&self, user: &str) -> Option<&Password> {
        self.plain.iter().find(|known| known.0 == user).map(|known| &known.1)
    }

    fn scram_credential(&self, user: &str, mechanism: ScramMechanism) -> Option<&ScramCredential> {
        self.scram.iter().find(|known| (known.0, known.1) == (user, mechanism)).map(|known| &known.2)
    }

    fn decoy_seed(&self) -> &[u8] {
        b"seed"
    }

    fn jwt_validator(&self) -> Option<JwtValidator> {
        self.validator.clone()
    }
}

fn users() -> Users {
    let stored = |user, mechanism| (user, mechanism, scram::credential(mechanism, &Password::new("ü ª")));
    Users {
        plain: vec![("configured", Password::new("secret"))],
        scram: vec![stored("a=b,c", ScramMechanism::Sha256), stored("bob", ScramMechanism::Sha512)],
        validator: None,
    }
}

fn evaluate(exchange: ServerExchange, token: &[u8], users: &Users) -> Step {
    match exchange.step(token, users, NOW_MS) {
        Step::Expensive(check) => check(),
        step => step,
    }
}

fn log_in(users: &Users, mechanism: Mechanism, user: &str, password: &str) -> Result<Principal, Failure> {
    let login = Login { mechanism, user: user.to_owned(), password: Password::new(password) };
    let (mut client, mut server) = (ClientExchange::start(&login), ServerExchange::new(mechanism));
    loop {
        let ClientStep::Send(token, awaiting) = client else { panic!("the client finished first") };
        match evaluate(server, &token, users) {
            Step::Challenge(token, next) => (client, server) = (awaiting.step(&token).unwrap(), next),
            Step::Authenticated(done) => {
                assert!(matches!(awaiting.step(&done.token), Ok(ClientStep::Done)));
                return Ok(done.principal);
            }
            Step::Failed(failure) => return Err(failure),
            Step::Expensive(_) => panic!("a check returned another check"),
        }
    }
}

#[test]
fn the_right_password_yields_the_principal() {
    let users = users();
    for (mechanism, user, password) in [
        (Mechanism::Plain, "configured", "secret"),
        (Mechanism::Plain, "a=b,c", "ü ª"),
        (Mechanism::Plain, "bob", "ü ª"),
        (SHA_256, "a=b,c", "ü ª"),
        (SHA_512, "bob", "ü ª"),
    ] {
        assert_eq!(log_in(&users, mechanism, user, password), Ok(Principal::user(user)));
    }
}

#[test]
fn a_wrong_password_and_an_unknown_user_get_the_same_message() {
    let users = users();
    for (mechanism, user) in [(Mechanism::Plain, "configured"), (Mechanism::Plain, "bob"), (SHA_512, "bob")] {
        // SASLprep would map the stored password to this one.
        let wrong = log_in(&users, mechanism, user, "ü a").unwrap_err();
        let unknown = log_in(&users, mechanism, "eve", "ü ª").unwrap_err();
        assert_eq!(
            (&wrong.reason, &unknown.reason),
            (&FailureReason::WrongPassword, &FailureReason::UnknownUser)
        );
        assert_eq!(wrong.client_message(mechanism), unknown.client_message(mechanism));
    }
    assert_eq!(log_in(&users, SHA_256, "bob", "ü ª").unwrap_err().reason, FailureReason::UnknownUser);
}

#[test]
fn plain_hashes_unless_a_configured_password_matches() {
    let step = |token: &[u8]| ServerExchange::new(Mechanism::Plain).step(token, &users(), 0);
    assert!(matches!(step(b"configured\0configured\0secret"), Step::Authenticated(_)));
    assert!(matches!(step(b"\0configured\0wrong"), Step::Expensive(_)));
    assert!(matches!(step(b"\0eve\0wrong"), Step::Expensive(_)));
}

#[test]
fn invalid_first_messages_fail() {
    use FailureReason::{AuthorizationId, DelegationToken, Malformed};
    let users = users();
    let cases: [(Mechanism, &[u8], FailureReason); 14] = [
        (Mechanism::Plain, b"", Malformed),
        (Mechanism::Plain, b"\0configured\0", Malformed),
        (Mechanism::Plain, b"\0configured\0secret\0", Malformed),
        (Mechanism::Plain, b"\0\xff\0secret", Malformed),
        (Mechanism::Plain, b"admin\0configured\0secret", AuthorizationId),
        (SHA_512, b"n,a=admin,n=bob,r=x", AuthorizationId),
        (SHA_512, b"n,,n=bob,r=x,tokenauth=true", DelegationToken),
        (SHA_512, b"p=tls-unique,,n=bob,r=x", Malformed),
        (SHA_512, b"n,,m=required,n=bob,r=x", Malformed),
        (SHA_512, b"n,,n=b=ob,r=x", Malformed),
        (SHA_512, b"n,,n=,r=x", Malformed),
        (SHA_512, b"n,,n=bob,r=", Malformed),
        (Mechanism::OAuthBearer, b"n,,\x01auth=Basic abc\x01\x01", Malformed),
        (Mechanism::OAuthBearer, b"\x01", Malformed),
    ];
    for (mechanism, token, reason) in cases {
        let step = evaluate(ServerExchange::new(mechanism), token, &users);
        assert!(
            matches!(step, Step::Failed(failure) if failure.reason == reason),
            "{}",
            token.escape_ascii()
        );
    }
}

#[test]
fn a_bearer_token_authenticates_its_subject_only() {
    let issuer = Issuer::new();
    let users = Users { validator: Some(issuer.validator()), ..Users::default() };
    let token = issuer.token(|_, _| {});
    assert_eq!(log_in(&users, Mechanism::OAuthBearer, "", &token), Ok(Principal::user("alice")));
    let forged = log_in(&users, Mechanism::OAuthBearer, "", &Issuer::new().token(|_, _| {})).unwrap_err();
    assert_eq!(forged.client_message(Mechanism::OAuthBearer), r#"{"status":"invalid_token"}"#);

    let acting_as = |id| {
        let message = format!("n,a={id},\x01trace=1\x01auth=Bearer {token}\x01\x01");
        let exchange = ServerExchange::new(Mechanism::OAuthBearer);
        assert_eq!(exchange.signing_key_id(message.as_bytes()).as_deref(), Some("k1"));
        evaluate(exchange, message.as_bytes(), &users)
    };
    assert!(
        matches!(acting_as("alice"), Step::Authenticated(done) if done.expires_at_ms == Some(NOW_MS + 60_000))
    );
    assert!(matches!(acting_as("admin"), Step::Failed(_)));
}
