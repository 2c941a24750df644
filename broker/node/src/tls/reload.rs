//! Decides whether changed stores replace the ones in use. This module reads neither files nor clocks.
//!
//! Invariants:
//! - A key store that one of its uses refuses is taken by none.
//! - A readable trust store or revocation list applies to clients, whatever is wrong with the other files.
//! - The connections between nodes keep their trust store while the new one would break them.
//! - Those connections change their stores only after a trial on the other nodes.

use super::trial::{Trial, Verdict};
use super::watched::{Files, Watched};
use ottla_security::tls::{Demands, Keys, RevocationLists, Stores, TlsError, Trusted};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const TRUSTSTORE: &str = "ssl.truststore.location";
/// Leaves time for several trials before clients would see an expired certificate.
const EXPIRY_MARGIN: Duration = Duration::from_mins(1);

/// The stores of one use: a listener, the connections to that listener of other nodes, or both.
pub(super) struct Reloader {
    pub name: String,
    demands: Demands,
    keystore: Watched<Arc<Keys>>,
    truststore: Watched<Trusted>,
    revocation_lists: Watched<RevocationLists>,
    /// The stores in use for clients.
    pub stores: Stores,
    /// The trust store in use between nodes; `None` if this node connects to no other.
    pub peer_trust: Option<Trusted>,
    key_trial: Trial,
    trust_trial: Trial,
    refusals: Refusals,
    pub reloads: u64,
}

/// The reasons why well-formed files are not in use.
#[derive(Default)]
struct Refusals {
    keys: Option<TlsError>,
    peer_trust: Option<TlsError>,
    revocation_lists: Option<TlsError>,
}

/// Takes one poll of the files of each use. The uses whose stores change count a reload.
pub(super) fn observe(uses: &mut [Reloader], files: Vec<Files>, now: SystemTime) {
    assert_eq!(uses.len(), files.len(), "each use has its files");
    let mut changes: Vec<bool> =
        uses.iter_mut().zip(files).map(|(one, files)| one.take_files(files, now)).collect();
    let verdicts: Vec<Verdict> = uses.iter_mut().map(|one| one.decide_on_keys(now)).collect();
    for index in 0..uses.len() {
        let shares_file = |other: &usize| uses[*other].keystore.has_content_of(&uses[index].keystore);
        let sharing: Vec<usize> = (0..uses.len()).filter(shares_file).collect();
        // The file may have changed between the reads of two uses, of which one has then not judged it yet.
        if sharing
            .iter()
            .all(|other| uses[*other].keystore.is_settled() && verdicts[*other] != Verdict::Pending)
        {
            let of_other_use = sharing.iter().find_map(|other| {
                let TlsError { key, reason } = verdicts[*other].refusal()?;
                Some(TlsError { key, reason: format!("on listener {}, {reason}", uses[*other].name) })
            });
            changes[index] |= uses[index].take_keys(verdicts[index].refusal().or(of_other_use));
        }
        changes[index] |= uses[index].take_peer_trust(now);
        uses[index].reloads += u64::from(changes[index]);
    }
}

impl Reloader {
    /// Fails if a file is unusable.
    pub fn start(name: &str, demands: Demands, files: Files) -> Result<Self, TlsError> {
        let keystore = Watched::new(files.keystore, |bytes| Keys::decode(&demands.settings, bytes));
        let keys = keystore.value()?.cloned();
        let truststore = Watched::new(files.truststore, |bytes| Trusted::decode(&demands.settings, bytes));
        let trusted = truststore.value()?.cloned();
        let revocation_lists =
            Watched::new(files.revocation_lists, |bytes| RevocationLists::decode(bytes, trusted.as_ref()));
        let revoked = revocation_lists.value()?.cloned().unwrap_or_default();
        let stores = Stores { keys, trusted, revoked };
        Ok(Self {
            name: name.to_owned(),
            peer_trust: demands.link.as_ref().map(|_| stores.trusted_or_system()).transpose()?,
            demands,
            keystore,
            truststore,
            revocation_lists,
            stores,
            key_trial: Trial::new("ssl.keystore.location"),
            trust_trial: Trial::new(TRUSTSTORE),
            refusals: Refusals::default(),
            reloads: 0,
        })
    }

    /// The stores with which this node connects. While it keeps a former trust store, it also trusts the new one, so
    /// that it can follow the nodes that have already changed their CA.
    pub fn connecting_stores(&self) -> Stores {
        let both = self.peer_trust.as_ref().zip(self.stores.trusted.as_ref());
        let trusted = both.map(|(former, newest)| former.joined(newest)).or_else(|| self.peer_trust.clone());
        Stores { trusted, ..self.stores.clone() }
    }

    pub const fn trials(&mut self) -> [&mut Trial; 2] {
        [&mut self.key_trial, &mut self.trust_trial]
    }

    /// The own keys, and the trust store that the other nodes are assumed to have.
    pub fn peer_stores(&self) -> Stores {
        Stores { trusted: self.peer_trust.clone(), ..self.stores.clone() }
    }

    /// The stores that the connections between nodes would have with the clients' trust store.
    fn with_newest_trust(&self) -> Stores {
        Stores {
            trusted: self.stores.trusted.clone().or_else(|| self.peer_trust.clone()),
            ..self.stores.clone()
        }
    }

    /// Applies the trust store and the revocation lists to clients. Returns true if either has changed.
    fn take_files(&mut self, files: Files, now: SystemTime) -> bool {
        // The settings of a broker need not say that the controllers ask for its certificate.
        if let Some(link) = &mut self.demands.link {
            link.asks_for_certificate |= self.stores.keys.as_ref().is_some_and(|keys| keys.was_requested());
        }
        let settings = &self.demands.settings;
        self.keystore.observe(files.keystore, |bytes| Keys::decode(settings, bytes));
        self.truststore.observe(files.truststore, |bytes| Trusted::decode_renewed(settings, bytes));
        let offered = self.truststore.value().ok().flatten();
        let has_new_trust = offered.is_some() && offered != self.stores.trusted.as_ref();
        if has_new_trust {
            self.stores.trusted = offered.cloned();
        }
        let trusted = self.stores.trusted.as_ref();
        let decode = |bytes: &[u8]| RevocationLists::decode(bytes, trusted);
        let is_decoded = self.revocation_lists.observe(files.revocation_lists, decode);
        if has_new_trust && !is_decoded {
            self.revocation_lists.decode_again(decode);
        }
        let Ok(Some(offered)) = self.revocation_lists.value() else { return has_new_trust };
        let (revoked, refusal) = self.stores.revoked.updated(offered, trusted, now);
        let has_new_lists = revoked != self.stores.revoked;
        self.stores.revoked = revoked;
        self.refusals.revocation_lists = refusal;
        has_new_trust || has_new_lists
    }

    fn new_keys(&self) -> Option<Arc<Keys>> {
        self.keystore.value().ok()?.filter(|keys| Some(*keys) != self.stores.keys.as_ref()).cloned()
    }

    /// New keys are judged with the newest trust store. Only if that suits neither them nor the keys in use are they
    /// judged with the former one.
    fn judge_keys(&self, now: SystemTime) -> Result<(), TlsError> {
        let keys @ Some(_) = self.new_keys() else { return Ok(()) };
        let current = self.peer_stores();
        let judge = |renewed: Stores| self.demands.judge(&current, &renewed, now);
        let as_pair = judge(Stores { keys: keys.clone(), ..self.with_newest_trust() });
        if as_pair.is_ok() || judge(self.with_newest_trust()).is_ok() {
            return as_pair;
        }
        judge(Stores { keys, ..current.clone() }).or(as_pair)
    }

    pub fn presents_certificate(&self) -> bool {
        self.demands.link.as_ref().is_some_and(|link| link.asks_for_certificate)
    }

    /// True if `renewed` replaces a certificate that is revoked or about to expire, and so cannot wait for a silent node.
    pub fn is_urgent(&self, renewed: &Stores, now: SystemTime) -> bool {
        renewed.keys != self.stores.keys
            && self.demands.certain_fault(&self.peer_stores(), now + EXPIRY_MARGIN).is_some()
    }

    fn decide_on_keys(&mut self, now: SystemTime) -> Verdict {
        let keys = self.new_keys().filter(|_| self.presents_certificate());
        let checked = self
            .judge_keys(now)
            .map(|()| keys.is_some().then(|| Stores { keys, ..self.connecting_stores() }));
        self.key_trial.decide(checked)
    }

    fn take_keys(&mut self, refusal: Option<TlsError>) -> bool {
        let keys = self.new_keys();
        self.refusals.keys = refusal.filter(|_| keys.is_some());
        let is_taken = keys.is_some() && self.refusals.keys.is_none();
        if is_taken {
            self.stores.keys = keys;
        }
        is_taken
    }

    fn take_peer_trust(&mut self, now: SystemTime) -> bool {
        let renewed = self.with_newest_trust();
        let is_new = self.has_former_peer_trust();
        let mut checked = Ok(None);
        if is_new {
            checked = self.demands.judge(&self.peer_stores(), &renewed, now).map(|()| Some(renewed.clone()));
        }
        let verdict = self.trust_trial.decide(checked);
        self.refusals.peer_trust = verdict.refusal().map(|TlsError { reason, .. }| TlsError {
            key: TRUSTSTORE,
            reason: format!("the new content applies only to clients, because {reason}"),
        });
        let is_taken = is_new && verdict == Verdict::Accepted;
        if is_taken {
            self.peer_trust = renewed.trusted;
        }
        is_taken
    }

    /// The reasons why the files differ from what is in use.
    pub fn failures(&self) -> Vec<TlsError> {
        let Refusals { keys, peer_trust, revocation_lists } = &self.refusals;
        let each = [
            self.keystore.value().err().or_else(|| keys.clone()),
            self.truststore.value().err().or_else(|| peer_trust.clone()),
            self.revocation_lists.value().err().or_else(|| revocation_lists.clone()),
        ];
        each.into_iter().flatten().collect()
    }

    /// The faults of what is in use.
    pub fn faults(&self, now: SystemTime) -> Vec<TlsError> {
        let is_empty = self.stores.trusted.as_ref().is_some_and(|trusted| trusted.describe().is_empty());
        let empty =
            is_empty.then(|| TlsError { key: TRUSTSTORE, reason: "the store has no certificate".to_owned() });
        let each =
            [empty, self.demands.certain_fault(&self.peer_stores(), now), self.stores.revoked.expiry(now)];
        each.into_iter().flatten().collect()
    }

    /// The reasons for which a running broker would not take the files in use.
    pub fn failed_checks(&self, now: SystemTime) -> Vec<TlsError> {
        let mut failed = self.demands.failed_checks(&self.peer_stores(), now);
        failed.extend(self.stores.revoked.expiry(now));
        failed
    }

    /// True while the certificates of nodes still pass with the former trust store, and no failure says so.
    pub fn awaits_trust_trial(&self) -> bool {
        self.has_former_peer_trust() && self.refusals.peer_trust.is_none()
    }

    pub fn has_former_peer_trust(&self) -> bool {
        self.peer_trust.is_some() && self.peer_trust != self.with_newest_trust().trusted
    }

    pub fn is_revoked_for_nodes(&self, now: SystemTime) -> bool {
        self.demands.is_revoked_for_nodes(&self.peer_stores(), now)
    }

    /// False if clients are verified with another trust store or other lists than the last poll has seen.
    pub fn has_current_trust(&self) -> bool {
        let has_truststore = self.truststore.is_settled() && self.truststore.value().is_ok();
        let has_lists = self.revocation_lists.is_settled() && self.revocation_lists.value().is_ok();
        has_truststore && has_lists && self.refusals.revocation_lists.is_none()
    }
}
