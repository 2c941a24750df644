//! The access key with which a User signs SQS requests, and the variables from which AWS's SDKs read it.

use super::UsersView;
use super::client_settings::{Credential, JAAS_CONFIG, Values};
use super::status::{Reason, UserState};
use crate::certificates::text;
use crate::cluster::Cluster;
use crate::listeners::web;
use crate::objects;
use crate::topic::AdoptionPolicy;
use crate::user::{Managed, Method, User};
use k8s_openapi::api::core::v1::Secret;
use ottla_metadata::feature::{ACCESS_KEYS, METADATA_VERSION};
use ottla_security::access_key::{fingerprint, generate, id_of};
use ottla_security::sasl::{Login, Mechanism};
use ottla_types::security::AccessSecret;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
/// The CA may differ from that of the User's Kafka listener.
const CA_CERTIFICATE: &str = "sqs.ca.crt";
/// SDKs demand a region, and brokers accept any.
const REGION: &str = "us-east-1";

/// What happens to the key of a principal.
#[derive(Debug, Default)]
pub(super) enum DesiredKey {
    /// A managed key is deleted.
    #[default]
    Absent,
    Unchanged,
    Present(AccessSecret),
}

/// True if the brokers are to be asked for their keys. Others might not understand the request.
#[must_use]
pub fn uses_access_keys(cluster: &Cluster) -> bool {
    let features = cluster.status.iter().flat_map(|status| &status.features);
    let mut levels = features.flat_map(|features| &features.levels);
    needs_keys(cluster) && levels.any(|it| it.name == METADATA_VERSION && it.level >= ACCESS_KEYS)
}

fn needs_keys(cluster: &Cluster) -> bool {
    cluster.spec.sqs.is_some() && cluster.spec.has_logins()
}

pub(super) fn is_wanted(user: &User, cluster: &Cluster) -> bool {
    needs_keys(cluster) && (user.scram_mechanism().is_some() || user.method() == Some(Method::Tls))
}

/// The key for the User's Secret. It is replaced with the password, but not by the renewal of a certificate,
/// because a running process never reads its variables again.
pub(super) fn for_secret(user: &User, credential: &Credential, existing: Option<&Secret>) -> AccessSecret {
    let value = |key| existing.and_then(|secret| text(secret, key));
    let keeps_password = match credential {
        // The JAAS entry holds the password that the operator last wrote, in the form of the listener at that time.
        Credential::Password(scram, password) => {
            [Mechanism::Scram(*scram), Mechanism::Plain].into_iter().any(|mechanism| {
                let login =
                    Login { mechanism, user: user.user_name().to_owned(), password: password.clone() };
                value(JAAS_CONFIG) == Some(login.jaas_config().as_str())
            })
        }
        Credential::Certificate(_) | Credential::External => true,
    };
    let keeps_principal = value(KEY_ID) == Some(id_of(user.principal().name()).as_str());
    let kept = value(SECRET_KEY).filter(|_| keeps_password && keeps_principal);
    kept.map_or_else(generate, |kept| AccessSecret(kept.to_owned()))
}

pub(super) fn values(user: &User, key: &AccessSecret, view: &UsersView) -> Values {
    let Some(port) = view.cluster.spec.sqs_port() else { return Values::new() };
    let mut values = Values::from([
        (KEY_ID, id_of(user.principal().name())),
        (SECRET_KEY, key.0.clone()),
        ("AWS_ENDPOINT_URL_SQS", web::url(&view.cluster, port)),
        ("AWS_REGION", REGION.to_owned()),
        // Boto3 reads only this one.
        ("AWS_DEFAULT_REGION", REGION.to_owned()),
    ]);
    let bundle = objects::listener_bundle(&view.ca_bundles, port.name).filter(|_| port.uses_tls);
    values.extend(bundle.map(|bundle| (CA_CERTIFICATE, bundle.to_owned())));
    values
}

/// `stored` is the key in the User's Secret, unless that has a problem. After an error, the key stays unchanged.
pub(super) fn desired(
    user: &User,
    stored: Option<&AccessSecret>,
    managed: &Managed,
    view: &UsersView,
) -> Result<DesiredKey, UserState> {
    if !is_wanted(user, &view.cluster) {
        return Ok(DesiredKey::Absent);
    }
    let Some(stored) = stored else { return Ok(DesiredKey::Unchanged) };
    let Some(keys) = &view.access.access_keys else {
        return Err(Reason::AccessKeyUnavailable.because(format!(
            "spec.sqs needs {METADATA_VERSION} {ACCESS_KEYS} for access keys; raise it with the Cluster's spec.features"
        )));
    };
    let principal = user.principal();
    let is_foreign =
        !managed.has_access_key() && keys.get(principal.name()).is_some_and(|it| *it != fingerprint(stored));
    if is_foreign && user.spec.adoption_policy != Some(AdoptionPolicy::Adopt) {
        return Err(Reason::AccessKeyUnavailable.because(format!(
            "{principal} already has an access key; set spec.adoptionPolicy to Adopt to replace it"
        )));
    }
    Ok(DesiredKey::Present(stored.clone()))
}
