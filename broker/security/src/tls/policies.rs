//! Checks the certificate policies of a path (RFC 5280, section 6.1).
//!
//! Any policy is acceptable, so the only question is whether some policy holds for the whole path where a CA demands
//! one. The leaves of the RFC's policy tree are enough to answer it.

use super::names::is_self_issued;
use super::refusal::Refusal;
use std::collections::BTreeSet;
use x509_parser::extensions::PolicyMapping;
use x509_parser::prelude::{ParsedExtension, X509Certificate};

/// The encoded OID 2.5.29.32.0.
const ANY_POLICY: &[u8] = &[0x55, 0x1d, 0x20, 0x00];

/// Each number counts the certificates that may follow before its restriction applies.
struct State<'a> {
    /// The policies of which the next certificate needs one.
    expected: BTreeSet<&'a [u8]>,
    until_required: u32,
    until_no_mapping: u32,
    until_no_any_policy: u32,
}

/// `path` begins with the leaf, and ends below the trusted certificate.
pub(super) fn check(path: &[&X509Certificate<'_>]) -> Result<(), Refusal> {
    let mut state = State {
        expected: BTreeSet::from([ANY_POLICY]),
        until_required: u32::MAX,
        until_no_mapping: u32::MAX,
        until_no_any_policy: u32::MAX,
    };
    for (depth, certificate) in path.iter().enumerate().rev() {
        let is_counted = depth == 0 || !is_self_issued(certificate);
        state.narrow(certificate, is_counted)?;
        if depth > 0
            && let Ok(Some(mappings)) = certificate.policy_mappings()
        {
            state.map(&mappings.value.mappings);
        }
        state.count(certificate, is_counted);
    }
    if state.until_required == 0 && state.expected.is_empty() {
        return Err(Refusal::of(path[0], "lacks a certificate policy that its CAs require"));
    }
    Ok(())
}

impl<'a> State<'a> {
    fn narrow(&mut self, certificate: &'a X509Certificate<'_>, is_counted: bool) -> Result<(), Refusal> {
        let before = std::mem::take(&mut self.expected);
        let allows_any_policy = self.until_no_any_policy > 0 || !is_counted;
        for extension in certificate.extensions().iter().filter(|_| !before.is_empty()) {
            let ParsedExtension::CertificatePolicies(policies) = extension.parsed_extension() else {
                continue;
            };
            if extension.critical && policies.iter().any(|policy| policy.policy_qualifiers.is_some()) {
                return Err(Refusal::of(certificate, "has qualifiers in its critical certificate policies"));
            }
            let asserted: BTreeSet<&[u8]> =
                policies.iter().map(|policy| policy.policy_id.as_bytes()).collect();
            for policy in asserted {
                if policy == ANY_POLICY {
                    self.expected.extend(before.iter().filter(|_| allows_any_policy));
                } else if before.contains(policy) || before.contains(ANY_POLICY) {
                    self.expected.insert(policy);
                }
            }
        }
        Ok(())
    }

    fn map(&mut self, mappings: &'a [PolicyMapping<'_>]) {
        let before = self.expected.clone();
        for mapping in mappings {
            self.expected.remove(mapping.issuer_domain_policy.as_bytes());
        }
        if self.until_no_mapping == 0 {
            return;
        }
        for mapping in mappings {
            let target = mapping.subject_domain_policy.as_bytes();
            let holds =
                before.contains(mapping.issuer_domain_policy.as_bytes()) || before.contains(ANY_POLICY);
            if holds && target != ANY_POLICY {
                self.expected.insert(target);
            }
        }
    }

    fn count(&mut self, certificate: &X509Certificate<'_>, is_counted: bool) {
        let constraints = certificate.policy_constraints().ok().flatten().map(|extension| extension.value);
        let inhibition = certificate.inhibit_anypolicy().ok().flatten().map(|extension| extension.value);
        for (remaining, limit) in [
            (&mut self.until_required, constraints.and_then(|limits| limits.require_explicit_policy)),
            (&mut self.until_no_mapping, constraints.and_then(|limits| limits.inhibit_policy_mapping)),
            (&mut self.until_no_any_policy, inhibition.map(|limit| limit.skip_certs)),
        ] {
            *remaining = remaining.saturating_sub(is_counted.into()).min(limit.unwrap_or(u32::MAX));
        }
    }
}
