use super::{BrokerConfig, Sources};
use ottla_security::sasl::Mechanism;
use ottla_types::scram::ScramMechanism;
use std::time::Duration;

const SCRAM_LOGIN: &str = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
                           username=broker password=hunter2;";
const CLUSTER: &str = "controller.quorum.voters=1@a:1,2@b:1";
const OAUTH: &str = "sasl.enabled.mechanisms=OAUTHBEARER";
const JWKS: &str = "sasl.oauthbearer.jwks.endpoint.url=https://idp/jwks";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience=kafka";

fn load(flags: &[&str]) -> Result<BrokerConfig, String> {
    let common = ["listeners=SASL_PLAINTEXT://127.0.0.1:1", "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512"];
    let flags = common.iter().chain(flags).map(|flag| (*flag).to_owned()).collect();
    BrokerConfig::load(&Sources { flags, ..Sources::default() }).map_err(|error| error.to_string())
}

#[test]
fn each_mechanism_has_its_own_settings() {
    let config = load(&[
        CLUSTER,
        SCRAM_LOGIN,
        "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512",
        "connections.max.reauth.ms=5",
        "listener.name.sasl_plaintext.plain.connections.max.reauth.ms=0",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=hunter2;",
    ]);
    let sasl = config.unwrap().sasl;
    let listener = &sasl.listeners["SASL_PLAINTEXT"];
    let scram = (Mechanism::Scram(ScramMechanism::Sha512), Some(Duration::from_millis(5)));
    assert_eq!(listener.mechanisms, [(Mechanism::Plain, None), scram].into());
    assert!(listener.plain_users.keys().eq(["alice"]));
    assert!(!format!("{sasl:?}").contains("hunter2"));
    assert_eq!(sasl.inter_broker_login.unwrap().user, "broker");
}

#[test]
fn a_login_is_accepted_only_for_the_inter_broker_mechanism() {
    assert_eq!(load(&[SCRAM_LOGIN]).unwrap().sasl.inter_broker_login, None);
}

#[test]
fn an_empty_issuer_accepts_every_issuer() {
    let sasl = load(&[OAUTH, JWKS, AUDIENCE, "sasl.oauthbearer.expected.issuer="]).unwrap().sasl;
    assert_eq!(sasl.listeners["SASL_PLAINTEXT"].oauth.as_ref().unwrap().rules.issuer, None);
}

#[test]
fn settings_that_cannot_be_honoured_stop_the_start() {
    for (flags, reason) in [
        (&["sasl.enabled.mechanisms=PLAIN,GSSAPI"][..], "GSSAPI (Kerberos) is not supported"),
        (&["sasl.enabled.mechanisms="], "needs at least one SASL mechanism"),
        (&["delegation.token.secret.key=hunter2"], "delegation tokens are not supported"),
        (&["sasl.server.callback.handler.class=com.example.Ldap"], "cannot load Java classes"),
        (&["sasl.jaas.config=com.example.Module required a=hunter2;"], "login module is not supported"),
        (&["sasl.jaas.config=Module required a=\"hunter2"], "no closing quote"),
        (&["listener.name.sasl_plaintext.scram.connections.max.reauth.ms=1"], "is not a SASL mechanism"),
        (&["ottla.scram.bootstrap.users.file=/missing"], "cannot read the file"),
        (&[CLUSTER], "sasl.mechanism.inter.broker.protocol=GSSAPI"),
        (&[CLUSTER, "sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256"], "must be among"),
        (&[CLUSTER, SCRAM_LOGIN, "sasl.mechanism.inter.broker.protocol=PLAIN"], "needs a username"),
        (&[OAUTH], "unsigned tokens are not supported"),
        (&[OAUTH, "sasl.oauthbearer.jwks.endpoint.url=http://idp/jwks"], "only for localhost"),
        (&[OAUTH, JWKS], "ottla.oauthbearer.any.audience"),
        (&[OAUTH, JWKS, AUDIENCE], "sasl.oauthbearer.expected.issuer"),
    ] {
        let error = load(flags).unwrap_err();
        assert!(error.contains(reason) && !error.contains("hunter2"), "{flags:?}: {error}");
    }
}
