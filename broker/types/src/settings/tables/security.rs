//! Broker settings for authorization, SASL and delegation tokens.

use super::{ANY, NONE, at_least, between, row};
use crate::settings::Importance::{High, Low, Medium};
use crate::settings::UpdateMode::{PerBroker, ReadOnly};
use crate::settings::{Kind, Setting, Valid};

const TOKENS: &str = "Configures delegation tokens.";
const SASL: &str = "Configures SASL authentication.";
const KERBEROS: &str = "Configures Kerberos, which Ottla does not support.";
const LOGIN: &str = "Configures the broker's own SASL login, which Ottla does not need.";
const OAUTH: &str = "Configures OAuth bearer token authentication.";

pub const ROWS: &[Setting] = &[
    row("allow.everyone.if.no.acl.found", Kind::Boolean, "false", ANY, Medium, ReadOnly)
        .applied("Whether everyone may access a resource that has no ACLs."),
    row("authorizer.class.name", Kind::String, "", ANY, Low, ReadOnly).applied(
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs; empty allows everything.",
    ),
    row("delegation.token.expiry.check.interval.ms", Kind::Long, "3600000", at_least(1), Low, ReadOnly)
        .not_implemented(TOKENS),
    row("delegation.token.expiry.time.ms", Kind::Long, "86400000", at_least(1), Medium, ReadOnly)
        .not_implemented(TOKENS),
    row("delegation.token.max.lifetime.ms", Kind::Long, "604800000", at_least(1), Medium, ReadOnly)
        .not_implemented(TOKENS),
    row("delegation.token.secret.key", Kind::Password, NONE, ANY, Medium, ReadOnly).not_implemented(TOKENS),
    row("sasl.client.callback.handler.class", Kind::Class, NONE, ANY, Medium, ReadOnly).not_implemented(SASL),
    row("sasl.enabled.mechanisms", Kind::List, "GSSAPI", ANY, Medium, PerBroker)
        .not_implemented("SASL mechanisms that clients may use."),
    row("sasl.jaas.config", Kind::Password, NONE, ANY, Medium, PerBroker)
        .not_implemented("SASL login configuration in JAAS format."),
    row("sasl.kerberos.kinit.cmd", Kind::String, "/usr/bin/kinit", ANY, Medium, PerBroker).ignored(KERBEROS),
    row("sasl.kerberos.min.time.before.relogin", Kind::Long, "60000", ANY, Medium, PerBroker)
        .ignored(KERBEROS),
    row("sasl.kerberos.principal.to.local.rules", Kind::List, "DEFAULT", ANY, Medium, PerBroker)
        .ignored(KERBEROS),
    row("sasl.kerberos.service.name", Kind::String, NONE, ANY, Medium, PerBroker).ignored(KERBEROS),
    row("sasl.kerberos.ticket.renew.jitter", Kind::Double, "0.05", ANY, Medium, PerBroker).ignored(KERBEROS),
    row("sasl.kerberos.ticket.renew.window.factor", Kind::Double, "0.8", ANY, Medium, PerBroker)
        .ignored(KERBEROS),
    row("sasl.login.callback.handler.class", Kind::Class, NONE, ANY, Medium, ReadOnly).ignored(LOGIN),
    row("sasl.login.class", Kind::Class, NONE, ANY, Medium, ReadOnly).ignored(LOGIN),
    row("sasl.login.connect.timeout.ms", Kind::Int, NONE, ANY, Low, ReadOnly).ignored(LOGIN),
    row("sasl.login.read.timeout.ms", Kind::Int, NONE, ANY, Low, ReadOnly).ignored(LOGIN),
    row("sasl.login.refresh.buffer.seconds", Kind::Short, "300", ANY, Medium, PerBroker).ignored(LOGIN),
    row("sasl.login.refresh.min.period.seconds", Kind::Short, "60", ANY, Medium, PerBroker).ignored(LOGIN),
    row("sasl.login.refresh.window.factor", Kind::Double, "0.8", ANY, Medium, PerBroker).ignored(LOGIN),
    row("sasl.login.refresh.window.jitter", Kind::Double, "0.05", ANY, Medium, PerBroker).ignored(LOGIN),
    row("sasl.login.retry.backoff.max.ms", Kind::Long, "10000", ANY, Low, ReadOnly).ignored(LOGIN),
    row("sasl.login.retry.backoff.ms", Kind::Long, "100", ANY, Low, ReadOnly).ignored(LOGIN),
    row("sasl.mechanism.controller.protocol", Kind::String, "GSSAPI", ANY, High, ReadOnly)
        .not_implemented(SASL),
    row("sasl.mechanism.inter.broker.protocol", Kind::String, "GSSAPI", ANY, Medium, PerBroker)
        .not_implemented("SASL mechanism for inter-broker traffic."),
    row(
        "sasl.oauthbearer.assertion.algorithm",
        Kind::String,
        "RS256",
        Valid::OneOfAnyCase(&["ES256", "RS256"]),
        Medium,
        ReadOnly,
    )
    .not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.claim.aud", Kind::String, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.claim.exp.seconds", Kind::Int, "300", between(0, 86400), Low, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.claim.iss", Kind::String, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.claim.jti.include", Kind::Boolean, "false", ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.claim.nbf.seconds", Kind::Int, "60", between(0, 3600), Low, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.claim.sub", Kind::String, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.file", Kind::String, NONE, ANY, Medium, ReadOnly).not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.private.key.file", Kind::String, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.private.key.passphrase", Kind::Password, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.assertion.template.file", Kind::String, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.client.credentials.client.id", Kind::String, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.client.credentials.client.secret", Kind::Password, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.clock.skew.seconds", Kind::Int, "30", ANY, Low, ReadOnly).not_implemented(OAUTH),
    row("sasl.oauthbearer.expected.audience", Kind::List, "", ANY, High, ReadOnly).not_implemented(OAUTH),
    row("sasl.oauthbearer.expected.issuer", Kind::String, NONE, ANY, High, ReadOnly).not_implemented(OAUTH),
    row("sasl.oauthbearer.jwks.endpoint.refresh.ms", Kind::Long, "3600000", ANY, Low, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", Kind::Long, "10000", ANY, Low, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", Kind::Long, "100", ANY, Low, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.jwks.endpoint.url", Kind::String, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row(
        "sasl.oauthbearer.jwt.retriever.class",
        Kind::Class,
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
        ANY,
        Medium,
        ReadOnly,
    )
    .not_implemented(OAUTH),
    row(
        "sasl.oauthbearer.jwt.validator.class",
        Kind::Class,
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
        ANY,
        Medium,
        ReadOnly,
    )
    .not_implemented(OAUTH),
    row("sasl.oauthbearer.scope", Kind::String, NONE, ANY, Medium, ReadOnly).not_implemented(OAUTH),
    row("sasl.oauthbearer.scope.claim.name", Kind::String, "scope", ANY, Low, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.oauthbearer.sub.claim.name", Kind::String, "sub", ANY, Low, ReadOnly).not_implemented(OAUTH),
    row("sasl.oauthbearer.token.endpoint.url", Kind::String, NONE, ANY, Medium, ReadOnly)
        .not_implemented(OAUTH),
    row("sasl.server.callback.handler.class", Kind::Class, NONE, ANY, Medium, ReadOnly).not_implemented(SASL),
    row("sasl.server.max.receive.size", Kind::Int, "524288", ANY, Medium, ReadOnly).not_implemented(SASL),
    row("super.users", Kind::String, "", ANY, High, ReadOnly)
        .applied("Principals that no ACL restricts, separated by semicolons; it must include the brokers."),
];
