//! Applies a CA's name constraints to a certificate below it (RFC 5280, section 4.2.1.10).
//!
//! Directory names, DNS names, addresses, email addresses and URIs are compared. A constraint on another kind of
//! name refuses every certificate that has a name of that kind.

use super::names::{self, Name, matches_wildcards};
use crate::certificates::alternative_names;
use std::mem::discriminant;
use std::net::IpAddr;
use x509_parser::prelude::{GeneralName, GeneralSubtree, NameConstraints, X509Certificate};

pub(super) fn permit(constraints: &NameConstraints<'_>, certificate: &X509Certificate<'_>) -> bool {
    let subject = certificate.subject();
    let mut names = alternative_names(certificate).to_vec();
    if names.is_empty() {
        names.extend(
            subject.iter_email().map(|email| GeneralName::RFC822Name(email.as_str().unwrap_or_default())),
        );
    }
    if subject.iter().next().is_some() {
        names.push(GeneralName::DirectoryName(subject.clone()));
    }
    names.iter().all(|name| permit_name(constraints, name))
}

/// A common name that would be taken for a host name is constrained like one.
pub(super) fn permit_common_name(
    constraints: &NameConstraints<'_>,
    certificate: &X509Certificate<'_>,
) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-*".contains(&byte))
    };
    let is_host = |name: &String| name.split('.').all(is_label) && name.parse::<IpAddr>().is_err();
    let host = names::fallback_host(certificate).filter(is_host);
    host.is_none_or(|host| permit_name(constraints, &GeneralName::DNSName(&host)))
}

fn permit_name(constraints: &NameConstraints<'_>, name: &GeneralName<'_>) -> bool {
    let compare = |subtrees: &Option<Vec<GeneralSubtree<'_>>>| -> Vec<Option<bool>> {
        let bases = subtrees.iter().flatten().map(|subtree| &subtree.base);
        bases
            .filter(|base| discriminant(*base) == discriminant(name))
            .map(|base| contains(base, name))
            .collect()
    };
    let permitted = compare(&constraints.permitted_subtrees);
    let excluded = compare(&constraints.excluded_subtrees);
    (permitted.is_empty() || permitted.contains(&Some(true)))
        && excluded.iter().all(|is_within| *is_within == Some(false))
}

/// `None` means that the name may be within the subtree, or partly so.
fn contains(base: &GeneralName<'_>, name: &GeneralName<'_>) -> Option<bool> {
    match (base, name) {
        (GeneralName::DirectoryName(base), GeneralName::DirectoryName(name)) => {
            Name::of(name).is_within(&Name::of(base))
        }
        (GeneralName::DNSName(base), GeneralName::DNSName(name)) => contains_dns_name(base, name),
        (GeneralName::IPAddress(base), GeneralName::IPAddress(address)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let agrees = network.iter().zip(*address).zip(mask).all(|((a, b), mask)| (a ^ b) & mask == 0);
            Some(agrees && network.len() == address.len())
        }
        (GeneralName::RFC822Name(base), GeneralName::RFC822Name(address)) => {
            let (_, host) = address.rsplit_once('@')?;
            Some(base.eq_ignore_ascii_case(address) || contains_host(base, host))
        }
        (GeneralName::URI(base), GeneralName::URI(uri)) => {
            let authority = uri.split_once("://")?.1.split(['/', '?', '#']).next()?;
            let host = authority.rsplit('@').next()?.split(':').next()?;
            Some(contains_host(base, host))
        }
        _ => None,
    }
}

fn contains_dns_name(base: &str, name: &str) -> Option<bool> {
    let [base, name] = [base, name].map(|text| text.trim_end_matches('.').to_ascii_lowercase());
    let is_boundary =
        |head: &str| head.is_empty() || head.ends_with('.') || base.is_empty() || base.starts_with('.');
    if name.strip_suffix(&base).is_some_and(is_boundary) {
        return Some(true);
    }
    // The wildcards of the name may stand for labels of the base. A base that begins with a dot needs any label there.
    let mut patterns = name.rsplit('.');
    let overlaps = base.rsplit('.').all(|label| {
        patterns.next().is_some_and(|pattern| label.is_empty() || matches_wildcards(pattern, label))
    });
    (!overlaps).then_some(false)
}

/// A base that begins with a dot stands for the hosts below that domain, and any other for one host.
fn contains_host(base: &str, host: &str) -> bool {
    let [base, host] = [base, host].map(str::to_ascii_lowercase);
    if base.starts_with('.') { host.ends_with(&base) } else { host == base }
}
