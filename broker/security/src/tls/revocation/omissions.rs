//! Keeps the revocations that have left the lists without proof that their CA has lifted them.
//!
//! Which list replaces which is partly a guess, because lists may lack numbers, key identifiers or a known signer.
//! A wrong guess must admit no one, so only a list that is verified, and later by every measure, lifts a revocation.
//! CAs also drop expired certificates, so an omission is a problem only once it has refused a valid one.

use super::{CertificateId, List, Series};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The updates whose omissions are remembered. Hourly lists take more than a year to reach this.
const MAX_OMISSIONS: usize = 10_000;

type Lists = BTreeMap<Series, Arc<List>>;

/// The oldest comes first.
#[derive(Debug, Clone, Default)]
pub(super) struct Omissions(Vec<Arc<Omission>>);

#[derive(Debug)]
struct Omission {
    series: Series,
    /// A former list, with only the serial numbers that its successors lack.
    list: List,
    has_refused: AtomicBool,
}

impl PartialEq for Omissions {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().map(Arc::as_ptr).eq(other.0.iter().map(Arc::as_ptr))
    }
}

impl Omissions {
    /// The omissions once the lists in force have changed from `before` to `after`.
    pub fn updated(&self, before: &Lists, after: &Lists) -> Self {
        if before == after {
            return self.clone();
        }
        let known = self.0.iter().map(|omission| (&omission.series, &omission.list));
        let former = known.chain(before.iter().map(|(series, list)| (series, &**list)));
        let mut all: Vec<Arc<Omission>> =
            former.filter_map(|(series, list)| Omission::find(series, list, after)).map(Arc::new).collect();
        all.drain(..all.len().saturating_sub(MAX_OMISSIONS));
        Self(all)
    }

    /// Returns true if the certificate is among the omitted ones, which then become a [`Self::problem`].
    pub fn refuse(&self, id: &CertificateId) -> bool {
        let names_it = |omission: &&Arc<Omission>| {
            omission.list.serials.contains(&id.serial) && omission.series.issuer.may_be(&id.issuer)
        };
        let Some(omission) = self.0.iter().find(names_it) else { return false };
        omission.has_refused.store(true, Relaxed);
        true
    }

    pub fn problem(&self) -> Option<String> {
        let omission = self.0.iter().find(|omission| omission.has_refused.load(Relaxed))?;
        Some(format!(
            "a certificate of {} stays revoked although the file omits it; only a later list that the trust \
             store verifies, or a restart, admits it again",
            omission.list.issuer
        ))
    }
}

impl Omission {
    fn find(series: &Series, former: &List, lists: &Lists) -> Option<Self> {
        let complete = Series { is_delta: false, ..series.clone() };
        if lists.iter().any(|(other, list)| other.continues(&complete) && list.supersedes(former)) {
            return None;
        }
        let mut omitted = former.clone();
        for (_, list) in lists.iter().filter(|(other, _)| other.issuer.may_be(&series.issuer)) {
            omitted.serials.retain(|serial| !list.serials.contains(serial));
        }
        if omitted.serials.is_empty() {
            return None;
        }
        Some(Self { series: series.clone(), list: omitted, has_refused: AtomicBool::new(false) })
    }
}

impl List {
    fn supersedes(&self, former: &Self) -> bool {
        let has_same_signer =
            self.signer.is_some() && (former.signer.is_none() || former.signer == self.signer);
        has_same_signer && self.this_update >= former.this_update && self.number >= former.number
    }
}
