//! Examines the chain of a key store on its own, because the trust stores of its peers are unknown.

use super::ancestry::is_root;
use super::path::{self, MAX_PATH_LENGTH};
use super::refusal::{Refusal, quote, require};
use super::signature;
use super::usage::{self, Role};
use crate::certificates;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::prelude::X509Certificate;

pub(super) fn leaf_of<'a>(chain: &'a [CertificateDer<'_>]) -> X509Certificate<'a> {
    certificates::parse(&chain[0]).expect("the chain was parsed when its key store was decoded")
}

fn authorities<'a>(chain: &'a [CertificateDer<'a>]) -> impl Iterator<Item = X509Certificate<'a>> {
    chain[1..].iter().filter_map(|der| certificates::parse(der).ok())
}

pub(super) fn intermediates<'a>(
    chain: &'a [CertificateDer<'a>],
) -> impl Iterator<Item = X509Certificate<'a>> {
    authorities(chain).filter(|authority| !is_root(authority))
}

/// True if an intermediate CA of `chain` has signed the certificate.
pub(super) fn is_issued_within(certificate: &X509Certificate<'_>, chain: &[CertificateDer<'_>]) -> bool {
    intermediates(chain).any(|issuer| signature::check(certificate, &issuer).is_ok())
}

/// The certificates that a peer can follow from the leaf upwards. Of several issuers, it takes a valid one.
fn ascend<'a>(
    chain: &'a [CertificateDer<'a>],
    is_valid: impl Fn(&X509Certificate<'_>) -> bool,
) -> Vec<X509Certificate<'a>> {
    let issuer_of = |certificate: &X509Certificate<'a>| {
        if is_root(certificate) {
            return None;
        }
        let issuers = authorities(chain).filter(|issuer| signature::check(certificate, issuer).is_ok());
        issuers.max_by_key(|issuer| (is_root(issuer), is_valid(issuer)))
    };
    std::iter::successors(Some(leaf_of(chain)), issuer_of).take(MAX_PATH_LENGTH).collect()
}

/// The highest certificate that the leaf leads to.
pub(super) fn top_of<'a>(chain: &'a [CertificateDer<'a>]) -> X509Certificate<'a> {
    ascend(chain, |_| true).pop().expect("the path begins with the leaf")
}

/// Checks every intermediate CA above the leaf. A chain of several certificates must have at least its issuer.
pub(super) fn check_issuers(chain: &[CertificateDer<'_>], role: Role, now: UnixTime) -> Result<(), Refusal> {
    let path = ascend(chain, |issuer| check_issuer(issuer, role, now).is_ok());
    if let [leaf] = &path[..]
        && chain.len() > 1
        && !is_root(leaf)
    {
        let reason =
            format!("has a chain without the intermediate CA {} that signed it", quote(leaf.issuer()));
        return Err(Refusal::of(leaf, reason));
    }
    path[1..].iter().try_for_each(|issuer| check_issuer(issuer, role, now))
}

fn check_issuer(issuer: &X509Certificate<'_>, role: Role, now: UnixTime) -> Result<(), Refusal> {
    // Peers use their own copy of a root.
    if is_root(issuer) {
        return Ok(());
    }
    require(issuer.is_ca() && usage::may_sign_certificates(issuer), issuer, "may not sign certificates")?;
    usage::check_extended(issuer, role)?;
    path::check_form(issuer)?;
    path::check_validity(issuer, now)
}
