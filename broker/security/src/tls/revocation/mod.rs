//! Certificate revocation lists (RFC 5280, section 5), which the administrator provides in a file.
//!
//! The file is trusted like the trust store, so a list also applies if only clients send the certificate of its CA.
//! Invariant: a certificate stays revoked until a newer list of its CA omits it; [`omissions`] enforces this.

mod omissions;

use super::ancestry::is_root;
use super::names::Name;
use super::pem::{self, Pem};
use super::refusal::{Refusal, quote};
use super::settings::REVOCATION_LISTS;
use super::{TlsError, Trusted, signature, unix_time};
use crate::certificates;
use omissions::Omissions;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::SystemTime;
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry as oid;
use x509_parser::prelude::{
    ASN1Time, CertificateRevocationList, FromDer, ParsedExtension, ReasonCode, X509Certificate, X509Extension,
};

/// Every list in DER format has this byte, and no text does.
const OBJECT_IDENTIFIER_TAG: u8 = 6;

/// The facts by which a list names a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CertificateId {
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

#[derive(Debug, Clone, PartialEq, Eq)]
struct List {
    /// The quoted name of the CA.
    issuer: String,
    this_update: ASN1Time,
    number: Option<BigUint>,
    next_update: Option<ASN1Time>,
    /// The public key of the trusted certificate that has signed the list.
    signer: Option<Vec<u8>>,
    /// The signer is a root. An intermediate CA can leave the trust store and stay trusted through its root.
    is_of_root: bool,
    serials: BTreeSet<BigUint>,
}

/// The newest list of each series. The default revokes nothing.
#[derive(Debug, Clone, Default)]
pub struct RevocationLists {
    lists: BTreeMap<Series, Arc<List>>,
    /// Those of `lists` that have left the file and have no trusted signer. Their CA may be retired, so each is
    /// missed only after a peer has presented one of its certificates, which sets the flag.
    retired: BTreeMap<Series, Arc<AtomicBool>>,
    omissions: Omissions,
}

impl PartialEq for RevocationLists {
    fn eq(&self, other: &Self) -> bool {
        self.lists == other.lists
            && self.omissions == other.omissions
            && self.retired.keys().eq(other.retired.keys())
    }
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
    /// A list that names another key belongs to another CA of this name, such as one that was replaced.
    fn may_be_in(&self, trusted: &Trusted) -> bool {
        trusted.named(&self.name).any(|known| self.key_id.is_none() || subject_key_id(&known) == self.key_id)
    }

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

    /// A CA may have corrected its clock or restarted its numbers, so neither decides against the other.
    fn is_older_than(&self, other: &Self) -> bool {
        let is_later = self.this_update > other.this_update || self.number > other.number;
        !is_later && (self.this_update < other.this_update || self.number < other.number)
    }

    fn why_not_after(&self, previous: &Self, now: SystemTime) -> Option<String> {
        let is_misdated = previous.this_update.timestamp() > unix_time(now).as_secs().cast_signed();
        if self.is_older_than(previous) && !is_misdated {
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
            if bytes.contains(&OBJECT_IDENTIFIER_TAG) {
                return Err(refuse("the file mixes the formats PEM and DER".to_owned()));
            }
            Pem::parse(bytes).map_err(refuse)?.into_revocation_lists()
        } else {
            bytes.to_vec()
        };
        let mut lists: BTreeMap<Series, List> = BTreeMap::new();
        let mut unverified = Vec::new();
        let mut remaining = encoded.as_slice();
        while !remaining.is_empty() {
            let (rest, parsed) = CertificateRevocationList::from_der(remaining).map_err(|_| {
                refuse("the content is not a complete revocation list in PEM or DER format".to_owned())
            })?;
            remaining = rest;
            let (series, mut list) = read(&parsed, trusted).map_err(refuse)?;
            if list.signer.is_none() && trusted.is_some_and(|trusted| series.issuer.may_be_in(trusted)) {
                unverified.push((series, list.issuer));
                continue;
            }
            if let Some(mut other) = lists.remove(&series) {
                if list.is_older_than(&other) {
                    std::mem::swap(&mut list, &mut other);
                }
                // Nothing tells whether these are two lists of one CA, or the lists of two CAs of one name.
                if series.issuer.key_id.is_none() {
                    list.serials.append(&mut other.serials);
                }
            }
            lists.insert(series, list);
        }
        // Beside a verified list, one that names no key is taken for that of a former CA of the same name.
        let is_of_former_ca = |series: &Series| {
            series.issuer.key_id.is_none()
                && lists.iter().any(|(other, list)| list.signer.is_some() && other.continues(series))
        };
        if let Some((_, issuer)) = unverified.iter().find(|(series, _)| !is_of_former_ca(series)) {
            return Err(refuse(format!(
                "the revocation list of {issuer} is damaged, or is not signed by that CA with SHA-2"
            )));
        }
        if lists.is_empty() {
            return Err(refuse("the file has no revocation list".to_owned()));
        }
        let lists = lists.into_iter().map(|(series, list)| (series, Arc::new(list))).collect();
        Ok(Self { lists, ..Self::default() })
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
                None if is_distrusted && previous.is_of_root => None,
                None if offered.absorbs(series, previous) => None,
                None => Some(format!("the file no longer has the revocation list of {}", previous.issuer)),
            };
            if reason.is_some() {
                next.lists.insert(series.clone(), previous.clone());
            }
            let mut is_missed = true;
            if reason.is_some() && successor.is_none() && (previous.signer.is_none() || is_distrusted) {
                let was_needed = self.retired.get(series).cloned().unwrap_or_default();
                is_missed = was_needed.load(Relaxed);
                next.retired.insert(series.clone(), was_needed);
            }
            first_reason = first_reason.or(reason.filter(|_| is_missed));
        }
        next.omissions = self.omissions.updated(&self.lists, &next.lists);
        first_reason = first_reason.or_else(|| next.omissions.problem());
        (next, first_reason.map(|reason| TlsError::new(REVOCATION_LISTS, reason)))
    }

    /// True for a delta list that a later complete list has made unnecessary.
    fn absorbs(&self, series: &Series, delta: &List) -> bool {
        let complete = Series { is_delta: false, ..series.clone() };
        series.is_delta
            && self
                .lists
                .iter()
                .any(|(other, list)| other.continues(&complete) && list.this_update >= delta.this_update)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    /// True if the CA of the certificate has a list.
    pub(super) fn covers(&self, id: &CertificateId) -> bool {
        self.has_list_of(&id.issuer)
    }

    fn has_list_of(&self, issuer: &Issuer) -> bool {
        self.lists.keys().any(|series| series.issuer.may_be(issuer))
    }

    pub(super) fn contains(&self, id: &CertificateId) -> bool {
        let is_listed = self
            .lists
            .iter()
            .any(|(series, list)| list.serials.contains(&id.serial) && series.issuer.may_be(&id.issuer));
        is_listed || self.omissions.refuse(id)
    }

    /// The lists of which updates are expected.
    fn maintained(&self) -> impl Iterator<Item = &Arc<List>> {
        self.lists.iter().filter(|(series, _)| !self.retired.contains_key(series)).map(|(_, list)| list)
    }

    /// Describes the first list whose successor is overdue.
    #[must_use]
    pub fn expiry(&self, now: SystemTime) -> Option<TlsError> {
        self.maintained()
            .find_map(|list| list.expiry(now))
            .map(|reason| TlsError::new(REVOCATION_LISTS, reason))
    }

    /// The Unix time at which the first list expires.
    #[must_use]
    pub fn next_update_seconds(&self) -> Option<i64> {
        self.maintained().filter_map(|list| list.next_update).map(|time| time.timestamp()).min()
    }

    /// The quoted names of the trusted CAs that have no list.
    pub fn unlisted(&self, trusted: &Trusted) -> impl Iterator<Item = String> {
        let parsed = trusted.all().filter_map(|der| certificates::parse(der).ok());
        parsed.filter(|certificate| certificate.is_ca()).filter_map(|certificate| {
            let issuer =
                Issuer { name: Name::of(certificate.subject()), key_id: subject_key_id(&certificate) };
            (!self.has_list_of(&issuer)).then(|| quote(certificate.subject()))
        })
    }

    pub(super) fn check(&self, certificate: &X509Certificate<'_>) -> Result<(), Refusal> {
        let id = CertificateId::of(certificate);
        for (_, was_needed) in self.retired.iter().filter(|(series, _)| series.issuer.may_be(&id.issuer)) {
            was_needed.store(true, Relaxed);
        }
        if !self.contains(&id) {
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
    // A delta list lifts a suspension with this reason. The suspension lasts until the next complete list.
    let entries = parsed.iter_revoked_certificates();
    let entries =
        entries.filter(|entry| entry.reason_code().is_none_or(|(_, code)| code != ReasonCode::RemoveFromCRL));
    let list = List {
        issuer: quoted,
        this_update: parsed.last_update(),
        number: parsed.crl_number().cloned(),
        next_update: parsed.next_update(),
        signer: signer.map(|signer| signer.public_key().raw.to_vec()),
        is_of_root: signer.is_some_and(is_root),
        serials: entries.map(|entry| entry.serial().clone()).collect(),
    };
    let series = Series {
        issuer: Issuer { key_id: key_id.or_else(|| subject_key_id(signer?)), name },
        partition: partition.map(|extension| extension.value.to_vec()),
        is_delta: extension(oid::OID_X509_EXT_DELTA_CRL_INDICATOR).is_some(),
    };
    Ok((series, list))
}

pub(super) fn authority_key_id(extensions: &[X509Extension<'_>]) -> Option<Vec<u8>> {
    extensions.iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0.to_vec()),
        _ => None,
    })
}

pub(super) fn subject_key_id(certificate: &X509Certificate<'_>) -> Option<Vec<u8>> {
    certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
        _ => None,
    })
}
