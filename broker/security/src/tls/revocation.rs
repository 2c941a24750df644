//! Certificate revocation lists (RFC 5280, section 5), which the administrator provides in a file.
//!
//! The file is trusted like the trust store, so a list also applies if only clients send the certificate of its CA.
//! Invariant: a certificate stays revoked until a newer list of its CA omits it.

use super::names::Name;
use super::pem::{self, Pem};
use super::refusal::{Refusal, quote};
use super::settings::REVOCATION_LISTS;
use super::{TlsError, Trusted, signature, unix_time};
use crate::certificates;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry as oid;
use x509_parser::prelude::{
    ASN1Time, CertificateRevocationList, FromDer, ParsedExtension, ReasonCode, X509Certificate, X509Extension,
};

/// The facts by which a list names a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateId {
    issuer: Issuer,
    serial: BigUint,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Issuer {
    name: Name,
    /// Tells apart the CAs of one name.
    key_id: Option<Vec<u8>>,
}

/// A list replaces the earlier ones of its series.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Series {
    issuer: Issuer,
    /// The encoded issuing distribution point, if the CA divides its certificates among several lists.
    partition: Option<Vec<u8>>,
    is_delta: bool,
}

#[derive(Debug, PartialEq, Eq)]
struct List {
    /// The quoted name of the CA.
    issuer: String,
    /// The time of issue and the list's number, by which a later list is greater.
    version: (ASN1Time, Option<BigUint>),
    next_update: Option<ASN1Time>,
    /// The public key of the trusted certificate that has signed the list.
    signer: Option<Vec<u8>>,
    serials: BTreeSet<BigUint>,
}

/// The newest list of each series. The default revokes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RevocationLists {
    lists: BTreeMap<Series, Arc<List>>,
    /// The series that only faulty files have had. They are not missed when the right file returns.
    provisional: BTreeSet<Series>,
}

impl CertificateId {
    pub(super) fn of(certificate: &X509Certificate<'_>) -> Self {
        let issuer = Issuer {
            name: Name::of(certificate.issuer()),
            key_id: authority_key_id(certificate.extensions()),
        };
        Self { issuer, serial: certificate.serial.clone() }
    }
}

impl Issuer {
    fn may_be(&self, other: &Self) -> bool {
        let key_ids = self.key_id.as_ref().zip(other.key_id.as_ref());
        self.name == other.name && key_ids.is_none_or(|(own, others)| own == others)
    }
}

impl Series {
    /// A CA may begin to name its key in its lists.
    fn continues(&self, earlier: &Self) -> bool {
        self.issuer.may_be(&earlier.issuer)
            && self.partition == earlier.partition
            && self.is_delta == earlier.is_delta
    }
}

impl List {
    fn expiry(&self, now: SystemTime) -> Option<String> {
        let end = self.next_update.filter(|end| end.timestamp() < unix_time(now).as_secs().cast_signed())?;
        Some(format!("the revocation list of {} expired on {end}", self.issuer))
    }

    fn why_not_after(&self, previous: &Self, now: SystemTime) -> Option<String> {
        if self.version < previous.version {
            return Some(format!("the revocation list of {} is older than the one in force", self.issuer));
        }
        self.expiry(now).filter(|_| previous.expiry(now).is_none())
    }
}

impl RevocationLists {
    /// Decodes lists in PEM or DER format, and verifies the signatures of those whose CA is in `trusted`.
    pub fn decode(bytes: &[u8], trusted: Option<&Trusted>) -> Result<Self, TlsError> {
        let refuse = |reason: String| TlsError::new(REVOCATION_LISTS, reason);
        let encoded = if pem::is_pem(bytes) {
            Pem::parse(bytes).map_err(refuse)?.into_revocation_lists()
        } else {
            bytes.to_vec()
        };
        let mut lists: BTreeMap<Series, Arc<List>> = BTreeMap::new();
        let mut remaining = encoded.as_slice();
        while !remaining.is_empty() {
            let (rest, parsed) = CertificateRevocationList::from_der(remaining).map_err(|_| {
                refuse("the content is not a complete revocation list in PEM or DER format".to_owned())
            })?;
            remaining = rest;
            let (series, list) = read(&parsed, trusted).map_err(refuse)?;
            if lists.get(&series).is_none_or(|known| known.version <= list.version) {
                lists.insert(series, Arc::new(list));
            }
        }
        if lists.is_empty() {
            return Err(refuse("the file has no revocation list".to_owned()));
        }
        Ok(Self { lists, provisional: BTreeSet::new() })
    }

    /// The lists to enforce now that the file has `offered`, and the first reason why an earlier one stays in force.
    #[must_use]
    pub fn updated(
        &self,
        offered: &Self,
        trusted: Option<&Trusted>,
        now: SystemTime,
    ) -> (Self, Option<TlsError>) {
        let mut next = offered.clone();
        let mut first_reason = None;
        for (series, previous) in &self.lists {
            let is_distrusted = previous.signer.as_ref().zip(trusted).is_some_and(|(signer, trusted)| {
                trusted.named(&series.issuer.name).all(|known| known.public_key().raw != signer.as_slice())
            });
            let successor = offered.lists.get_key_value(series);
            let successor =
                successor.or_else(|| offered.lists.iter().find(|(other, _)| other.continues(series)));
            let reason = match successor {
                Some((_, list)) => list.why_not_after(previous, now),
                None if is_distrusted || series.is_delta || self.provisional.contains(series) => None,
                None => Some(format!("the file no longer has the revocation list of {}", previous.issuer)),
            };
            if reason.is_some() {
                next.lists.insert(series.clone(), previous.clone());
            }
            first_reason = first_reason.or(reason);
        }
        if first_reason.is_some() {
            let is_new =
                |series: &&Series| !self.lists.contains_key(series) || self.provisional.contains(series);
            next.provisional = offered.lists.keys().filter(is_new).cloned().collect();
        }
        (next, first_reason.map(|reason| TlsError::new(REVOCATION_LISTS, reason)))
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    #[must_use]
    pub fn contains(&self, id: &CertificateId) -> bool {
        self.lists
            .iter()
            .any(|(series, list)| list.serials.contains(&id.serial) && series.issuer.may_be(&id.issuer))
    }

    /// Describes the first list whose successor is overdue.
    #[must_use]
    pub fn expiry(&self, now: SystemTime) -> Option<TlsError> {
        self.lists
            .values()
            .find_map(|list| list.expiry(now))
            .map(|reason| TlsError::new(REVOCATION_LISTS, reason))
    }

    /// The Unix time at which the first list expires.
    #[must_use]
    pub fn next_update_seconds(&self) -> Option<i64> {
        self.lists.values().filter_map(|list| list.next_update).map(|time| time.timestamp()).min()
    }

    /// The quoted names of the trusted CAs that have no list.
    pub fn unlisted(&self, trusted: &Trusted) -> impl Iterator<Item = String> {
        let parsed = trusted.all().filter_map(|der| certificates::parse(der).ok());
        parsed.filter(|certificate| certificate.is_ca()).filter_map(|certificate| {
            let issuer =
                Issuer { name: Name::of(certificate.subject()), key_id: subject_key_id(&certificate) };
            let has_list = self.lists.keys().any(|series| series.issuer.may_be(&issuer));
            (!has_list).then(|| quote(certificate.subject()))
        })
    }

    pub(super) fn check(&self, certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
        if self.is_empty() || !self.contains(&CertificateId::of(certificate)) {
            return Ok(());
        }
        let issuer = quote(certificate.issuer());
        Err(Refusal::of(
            certificate,
            format!("was revoked by {issuer} (serial number {:X})", certificate.serial),
        ))
    }
}

fn read(parsed: &CertificateRevocationList<'_>, trusted: Option<&Trusted>) -> Result<(Series, List), String> {
    let quoted = quote(parsed.issuer());
    let extension = |oid| parsed.tbs_cert_list.find_extension(&oid);
    let partition = extension(oid::OID_X509_EXT_ISSUER_DISTRIBUTION_POINT);
    if let Some(ParsedExtension::IssuingDistributionPoint(point)) =
        partition.map(X509Extension::parsed_extension)
        && point.indirect_crl
    {
        return Err(format!(
            "the revocation list of {quoted} is indirect; use the lists of the CAs themselves"
        ));
    }
    let name = Name::of(parsed.issuer());
    let key_id = authority_key_id(parsed.extensions());
    let namesakes: Vec<_> = trusted.iter().flat_map(|trusted| trusted.named(&name)).collect();
    let signer = namesakes.iter().find(|issuer| signature::has_signed_list(issuer, parsed));
    // A list that names another key belongs to another CA of this name, such as one that was replaced.
    let is_meant = |issuer: &X509Certificate<'_>| key_id.is_none() || subject_key_id(issuer) == key_id;
    if signer.is_none() && namesakes.iter().any(is_meant) {
        return Err(format!(
            "the revocation list of {quoted} is damaged, or is not signed by that CA with SHA-2"
        ));
    }
    // A delta list lifts a suspension with this reason. The suspension lasts until the next complete list.
    let entries = parsed.iter_revoked_certificates();
    let entries =
        entries.filter(|entry| entry.reason_code().is_none_or(|(_, code)| code != ReasonCode::RemoveFromCRL));
    let list = List {
        issuer: quoted,
        version: (parsed.last_update(), parsed.crl_number().cloned()),
        next_update: parsed.next_update(),
        signer: signer.map(|signer| signer.public_key().raw.to_vec()),
        serials: entries.map(|entry| entry.serial().clone()).collect(),
    };
    let series = Series {
        issuer: Issuer { key_id: key_id.or_else(|| subject_key_id(signer?)), name },
        partition: partition.map(|extension| extension.value.to_vec()),
        is_delta: extension(oid::OID_X509_EXT_DELTA_CRL_INDICATOR).is_some(),
    };
    Ok((series, list))
}

fn authority_key_id(extensions: &[X509Extension<'_>]) -> Option<Vec<u8>> {
    extensions.iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0.to_vec()),
        _ => None,
    })
}

fn subject_key_id(certificate: &X509Certificate<'_>) -> Option<Vec<u8>> {
    certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
        _ => None,
    })
}
