//! Rejects Users that are malformed or would gain a privileged identity.

use super::secret_metadata;
use super::status::{Reason, UserState};
use crate::cluster::Cluster;
use crate::user::{AclRule, Method, User};
use crate::{decoding, names};
use ottla_types::acl::{HostPattern, Operation, WILDCARD_PRINCIPAL};
use ottla_types::security::Principal;

/// The longest common name that X.509 allows.
const COMMON_NAME_BYTES: usize = 64;

/// Checks the fields on which the credential and the Secret depend.
pub(super) fn check_identity(user: &User, cluster: &Cluster) -> Result<(), UserState> {
    if let Some(error) = decoding::spec_error(user).filter(|error| !error.starts_with("spec.quotas")) {
        return Err(Reason::Invalid.because(error));
    }
    secret_metadata::check_template(user)
        .map_err(|why| Reason::Invalid.because(format!("spec.secretTemplate: {why}")))?;
    let principal = user.principal();
    check_principal(&principal, cluster).map_err(|why| Reason::ReservedPrincipal.because(why))?;
    check_name(user).map_err(|why| Reason::Invalid.because(format!("spec.userName: {why}")))
}

pub(super) fn check_access(user: &User) -> Result<(), UserState> {
    if let Some(error) = decoding::spec_error(user) {
        return Err(Reason::Invalid.because(error));
    }
    let principal = user.principal();
    user.spec.acls.iter().enumerate().try_for_each(|(index, rule)| {
        check_rule(rule, &principal)
            .map_err(|why| Reason::Invalid.because(format!("spec.acls[{index}]: {why}")))
    })
}

/// True for the Secrets of any Cluster, including one that does not exist yet. They hold the keys of the CAs.
pub(crate) fn is_cluster_secret(name: &str) -> bool {
    let kinds = [names::cluster_ca, names::clients_ca, names::broker_tls, names::listener_tls];
    kinds.iter().any(|of_cluster| name.ends_with(&of_cluster("")))
}

pub(super) fn check_principal(principal: &Principal, cluster: &Cluster) -> Result<(), String> {
    let mut super_users =
        cluster.spec.authorization.iter().flat_map(|authorization| &authorization.super_users);
    // Brokers trim the entries of `super.users`.
    if super_users.any(|name| name.trim() == principal.as_str()) {
        Err(format!(
            "{principal} is a super user of the Cluster; grant the User its rights with spec.acls instead"
        ))
    } else if principal.as_str().starts_with(names::RESERVED_PRINCIPAL_PREFIX) {
        Err(format!("{principal} is reserved for the brokers and the operator"))
    } else if principal.as_str() == WILDCARD_PRINCIPAL || principal == Principal::anonymous() {
        Err(format!("{principal} stands for other clients"))
    } else {
        Ok(())
    }
}

/// A name for which the operator issues credentials must not be able to spell another kind of principal.
fn check_name(user: &User) -> Result<(), String> {
    let name = user.user_name();
    let is_simple = name.chars().all(|c| c.is_ascii_alphanumeric() || "._@-".contains(c));
    match user.method() {
        _ if name.contains(char::is_control) => Err("control characters are not allowed".to_owned()),
        None | Some(Method::TlsExternal) => Ok(()),
        Some(_) if !is_simple => Err("only letters, digits and ._@- are allowed".to_owned()),
        Some(Method::Tls) if name.len() > COMMON_NAME_BYTES => {
            Err(format!("the name in a certificate has at most {COMMON_NAME_BYTES} characters"))
        }
        Some(_) => Ok(()),
    }
}

fn check_rule(rule: &AclRule, principal: &Principal) -> Result<(), String> {
    rule.host.parse::<HostPattern>().map_err(|error| format!("host {error}"))?;
    rule.acls(principal).try_for_each(|acl| {
        if acl.operation != Operation::All && !acl.resource_type.operations().contains(&acl.operation) {
            return Err(format!("{} is not an operation on a {}", acl.operation, acl.resource_type));
        }
        acl.validate().map_err(|error| error.to_string())
    })
}
