//! Builds the Secret of a User, keeping the password, the certificate and the access key that it already has.

use super::client_settings::{self, Credential};
use super::status::{Reason, UserState};
use super::{UsersView, access_key, pkcs12, secret_metadata, validate};
use crate::certificates::{self, text};
use crate::dependent::Dependent;
use crate::strimzi;
use crate::user::{Method, SecretKeyRef, User};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use ottla_security::certificates::{CertificateInfo, IssuedCertificate};
use ottla_security::sasl::Password;
use ottla_types::security::AccessSecret;
use std::collections::BTreeMap;

/// The annotation that changes with the password. Unlike a hash, it can be copied to the status safely.
const PASSWORD_REVISION: &str = "ottla.dev/password-revision";
/// The longest value that `passwordFrom` accepts.
pub const MAX_PASSWORD_BYTES: usize = 1024;

pub(super) struct ClientSecret {
    /// The Secret to write, unless the existing one is up to date.
    pub changed: Option<Secret>,
    pub password: Option<RevisedPassword>,
    pub certificate_not_after: Option<Time>,
    pub access_key: Option<AccessSecret>,
    /// Why the Secret lacks the settings of a listener.
    pub problem: Option<UserState>,
}

pub(super) struct RevisedPassword {
    pub password: Password,
    pub revision: String,
}

/// True if the operator has stored a password for this principal, so the brokers' credential stems from it.
pub(super) fn has_password(user: &User, view: &UsersView) -> bool {
    own_secret(user, view).ok().flatten().is_some_and(|secret| {
        text(secret, client_settings::JAAS_CONFIG).is_some()
            && text(secret, client_settings::USER_NAME) == Some(user.user_name())
    })
}

fn find<'a>(user: &User, name: &str, view: &'a UsersView) -> Result<Option<&'a Secret>, UserState> {
    let found = view.secrets.get(&(user.own_namespace().to_owned(), name.to_owned()));
    found.map(Result::as_ref).transpose().map_err(|error| Reason::Refused.because(error))
}

pub(super) fn build(user: &User, view: &UsersView) -> Result<ClientSecret, UserState> {
    let existing = own_secret(user, view)?;
    let credential = match (user.scram_mechanism(), user.method()) {
        (Some(mechanism), _) => Credential::Password(mechanism, password(user, existing, view)?),
        (None, Some(Method::Tls)) => Credential::Certificate(certificate(user, existing, view)?),
        (None, _) => Credential::External,
    };
    let listener = client_settings::listener(user, &view.cluster);
    let mut values = client_settings::values(user, &credential, listener.clone().ok().flatten(), view);
    let access_key = access_key::is_wanted(user, &view.cluster)
        .then(|| access_key::for_secret(user, &credential, existing));
    values.extend(access_key.iter().flat_map(|key| access_key::values(user, key, view)));
    let mut secret = with_values(user, existing, values);
    if user.spec.pkcs12 {
        pkcs12::add_stores(&mut secret, existing).map_err(|error| {
            Reason::CertificateUnavailable.because(format!("cannot create a PKCS #12 store: {error}"))
        })?;
    }
    let (password, certificate_not_after) = match credential {
        Credential::Password(_, password) => {
            let revision = revision(existing, &secret, view);
            secret.annotations_mut().insert(PASSWORD_REVISION.to_owned(), revision.clone());
            (Some(RevisedPassword { password, revision }), None)
        }
        Credential::Certificate(issued) => {
            let info = CertificateInfo::from_pem(issued.certificate_pem.as_bytes()).ok();
            (None, info.map(|info| Time(certificates::not_after(&info))))
        }
        Credential::External => (None, None),
    };
    let changed = (existing != Some(&secret)).then_some(secret);
    Ok(ClientSecret { changed, password, certificate_not_after, access_key, problem: listener.err() })
}

/// The existing Secret, which may stem from an earlier User of the same name.
fn own_secret<'a>(user: &User, view: &'a UsersView) -> Result<Option<&'a Secret>, UserState> {
    let name = user.secret_name();
    let why = match find(user, name, view)? {
        _ if validate::is_cluster_secret(name) => "has a name that is reserved for Clusters",
        Some(secret) if !secret_metadata::is_own(secret, user) => "exists and was not created for this User",
        existing => return Ok(existing),
    };
    let remedy = match user.labels().get(strimzi::COUNTERPART_LABEL) {
        Some(cluster) if !validate::is_cluster_secret(name) => format!(
            "to hand it over, label it strimzi.io/kind=KafkaUser {}={cluster} {}={}",
            strimzi::CLUSTER_LABEL,
            crate::names::INSTANCE_LABEL,
            user.name_any()
        ),
        _ => "create the User with another spec.secretName".to_owned(),
    };
    Err(Reason::SecretConflict.because(format!("Secret {name} {why}; {remedy}")))
}

fn with_values(user: &User, existing: Option<&Secret>, values: BTreeMap<&str, String>) -> Secret {
    let mut secret = existing.cloned().unwrap_or_default();
    let data = values.into_iter().map(|(key, value)| (key.to_owned(), ByteString(value.into_bytes())));
    secret.data = Some(data.collect());
    secret_metadata::update(&mut secret, user);
    secret
}

fn password(user: &User, existing: Option<&Secret>, view: &UsersView) -> Result<Password, UserState> {
    let (source, found) = match user.password_from() {
        Some(SecretKeyRef { name, key }) => {
            let secret = find(user, name, view)?;
            // The password is copied into the User's Secret, which must not reveal the operator's other secrets.
            if validate::is_cluster_secret(name) || secret.is_some_and(secret_metadata::is_managed) {
                let message = format!("Secret {name} belongs to the operator and cannot provide a password");
                return Err(Reason::PasswordUnavailable.because(message));
            }
            (format!("key {key} of Secret {name}"), secret.and_then(|secret| text(secret, key)))
        }
        None => match existing.and_then(|secret| text(secret, client_settings::PASSWORD)) {
            None => return Ok(Password::generate()),
            kept => (format!("the password in Secret {}", user.secret_name()), kept),
        },
    };
    let why = match found {
        None => "is missing, empty or not text",
        Some(text) if text.trim() != text || text.contains(char::is_control) => {
            "has a line break, a control character or surrounding spaces"
        }
        Some(text) if text.len() > MAX_PASSWORD_BYTES => "is too long",
        Some(text) => return Ok(Password::new(text)),
    };
    Err(Reason::PasswordUnavailable.because(format!("{source} {why}")))
}

/// The JAAS entry holds the password that the operator last wrote, even if the key `password` has been edited since.
fn revision(existing: Option<&Secret>, new: &Secret, view: &UsersView) -> String {
    let jaas = |secret| text(secret, client_settings::JAAS_CONFIG);
    let unchanged = existing.filter(|existing| jaas(existing) == jaas(new));
    let kept = unchanged.and_then(|existing| existing.annotations().get(PASSWORD_REVISION).cloned());
    kept.unwrap_or_else(|| view.now.to_string())
}

fn certificate(
    user: &User,
    existing: Option<&Secret>,
    view: &UsersView,
) -> Result<IssuedCertificate, UserState> {
    let unavailable = |why: &str| Reason::CertificateUnavailable.because(why);
    let ca = view
        .clients_ca
        .as_ref()
        .ok_or_else(|| unavailable("the Cluster has no clients CA; it needs a TLS listener"))?;
    let lifetime = view.cluster.spec.tls.clone().unwrap_or_default().certificate_validity_seconds;
    let value = |key| existing.and_then(|secret| text(secret, key));
    match (value(client_settings::CERTIFICATE), value(client_settings::PRIVATE_KEY)) {
        (Some(certificate), Some(key))
            if value(client_settings::USER_NAME) == Some(user.user_name())
                && !ca.needs_renewal(certificate.as_bytes(), lifetime, view.now) =>
        {
            Ok(IssuedCertificate { certificate_pem: certificate.to_owned(), key_pem: key.to_owned() })
        }
        _ => ca
            .issue_client(user.user_name(), lifetime, view.now)
            .map_err(|error| unavailable(&error.to_string())),
    }
}
