//! Applies a CA's name constraints to a certificate below it (RFC 5280, section 4.2.1.10).
//!
//! Directory names, DNS names and addresses are compared. A constraint on another kind of name refuses every
//! certificate that has a name of that kind.

use crate::certificates::alternative_names;
use std::mem::discriminant;
use x509_parser::prelude::{GeneralName, GeneralSubtree, NameConstraints, X509Certificate, X509Name};

pub(super) fn permit(constraints: &NameConstraints<'_>, certificate: &X509Certificate<'_>) -> bool {
    let subject = certificate.subject();
    let emails =
        subject.iter_email().map(|email| GeneralName::RFC822Name(email.as_str().unwrap_or_default()));
    let of_subject: Vec<_> = emails.chain([GeneralName::DirectoryName(subject.clone())]).collect();
    of_subject.iter().chain(alternative_names(certificate)).all(|name| {
        let compare = |subtrees: &Option<Vec<GeneralSubtree<'_>>>| -> Vec<_> {
            let bases = subtrees.iter().flatten().map(|subtree| &subtree.base);
            bases
                .filter(|base| discriminant(*base) == discriminant(name))
                .map(|base| contains(base, name))
                .collect()
        };
        let permitted = compare(&constraints.permitted_subtrees);
        (permitted.is_empty() || permitted.contains(&Some(true)))
            && compare(&constraints.excluded_subtrees).iter().all(|is_within| *is_within == Some(false))
    })
}

/// `None` means that the name may be within the subtree, or partly so.
fn contains(base: &GeneralName<'_>, name: &GeneralName<'_>) -> Option<bool> {
    match (base, name) {
        (GeneralName::DirectoryName(base), GeneralName::DirectoryName(name)) => {
            Some(canonical(name)?.starts_with(&canonical(base)?))
        }
        (GeneralName::DNSName(base), GeneralName::DNSName(name)) => {
            let [base, name] = [base, name].map(|text| text.trim_end_matches('.').to_ascii_lowercase());
            let is_boundary = |head: &str| {
                head.is_empty() || head.ends_with('.') || base.is_empty() || base.starts_with('.')
            };
            let is_within = name.strip_suffix(&base).is_some_and(is_boundary);
            let overlaps = name.strip_prefix('*').is_some_and(|domain| base.ends_with(domain));
            (is_within || !overlaps).then_some(is_within)
        }
        (GeneralName::IPAddress(base), GeneralName::IPAddress(address)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let agrees = network.iter().zip(*address).zip(mask).all(|((a, b), mask)| (a ^ b) & mask == 0);
            Some(agrees && network.len() == address.len())
        }
        _ => None,
    }
}

/// The attributes of each part of a name, without the differences of case and spacing that comparisons ignore.
fn canonical(name: &X509Name<'_>) -> Option<Vec<Vec<(String, String)>>> {
    let parts = name.iter().map(|part| {
        let attributes = part.iter().map(|attribute| {
            let words: Vec<_> = attribute.as_str().ok()?.split_whitespace().collect();
            Some((attribute.attr_type().to_id_string(), words.join(" ").to_lowercase()))
        });
        let mut attributes = attributes.collect::<Option<Vec<_>>>()?;
        attributes.sort();
        Some(attributes)
    });
    parts.collect()
}
