//! Checks the Secrets that brokers mount, with the code that brokers and clients use in a handshake.

use super::signer::certificates;
use super::{SecretView, not_after};
use k8s_openapi::jiff::Timestamp;
use ottla_security::certificates::{CertificateInfo, IssuedCertificate};
use ottla_security::tls::{ClientAuth, RevocationLists, Stores, TlsError, TlsSettings, Trusted};

/// A certificate chain with its key, and the CAs that its clients trust.
pub(crate) struct Server {
    settings: TlsSettings,
    stores: Stores,
}

impl Server {
    /// Fails if a broker could not load the certificate and its key.
    pub(super) fn new(identity: &IssuedCertificate, trusted: &str) -> Result<Self, String> {
        let identity = (identity.certificate_pem.as_bytes(), identity.key_pem.as_bytes());
        let load = || {
            let settings = TlsSettings::from_pem(trusted.as_bytes(), Some(identity))?;
            Ok(Self { stores: Stores::decode(&settings, &settings.read()?)?, settings })
        };
        load().map_err(|error: TlsError| error.reason)
    }

    /// Fails if a client would refuse the chain, or the name if it connects to `host`.
    pub(crate) fn verify(&self, host: Option<&str>, now: Timestamp) -> Result<(), String> {
        let any_name =
            TlsSettings::parse(&|key| (key == "ssl.endpoint.identification.algorithm").then(String::new));
        let any_name = any_name.map_err(|error| error.reason)?;
        let (settings, host) = host.map_or((&any_name, "any"), |host| (&self.settings, host));
        self.stores.verify_for_inter_broker(settings, ClientAuth::None, host, now.into()).map_err(|error| {
            // The message is written for a broker's settings, and only its cause applies here.
            let cause = error.reason.split_once(": ").map_or(&*error.reason, |(_, cause)| cause);
            cause.replace("the trust store (ssl.truststore.location)", "ca.crt or tls.crt")
        })
    }
}

impl SecretView {
    /// Checks everything but the names of a listener's certificate.
    pub(crate) fn server(&self, now: Timestamp) -> Result<Server, String> {
        let (identity, leaf) = self
            .identity
            .as_ref()
            .zip(self.certificate.as_ref())
            .ok_or("tls.crt is not a PEM certificate")?;
        check_dates(leaf, now)?;
        if leaf.issuer.is_empty() {
            return Err("the certificate has an empty issuer name, which Java refuses".to_owned());
        }
        let trusted = if self.ca_pem.trim().is_empty() {
            // The operator does not know the public CAs, so it checks as much of the chain as the Secret has.
            let chain: Vec<String> = certificates(&identity.certificate_pem).collect();
            chain.iter().skip(usize::from(chain.len() > 1)).cloned().collect()
        } else {
            self.check_trusted(now)?;
            self.ca_pem.clone()
        };
        let server = Server::new(identity, &trusted)?;
        server.verify(None, now).map(|()| server)
    }

    /// Fails unless `ca.crt` is well-formed and has a certificate that is valid now.
    pub(crate) fn check_trusted(&self, now: Timestamp) -> Result<(), String> {
        let all = CertificateInfo::all_from_pem(self.ca_pem.as_bytes()).map_err(|error| error.to_string());
        let checked = all
            .and_then(|all| all.iter().map(|ca| check_dates(ca, now)).reduce(Result::or).unwrap_or(Ok(())));
        checked.map_err(|cause| format!("ca.crt: {cause}"))
    }

    /// Fails if a broker that trusts `trusted_pem` could not start with `ca.crl`. One can with an expired list.
    pub(crate) fn check_revocation_lists(&self, trusted_pem: &str) -> Result<(), String> {
        // An unusable trust store is a fault of its own.
        let settings = TlsSettings::from_pem(trusted_pem.as_bytes(), None);
        let trusted = settings.and_then(|settings| Trusted::decode(&settings, trusted_pem.as_bytes())).ok();
        let lists = RevocationLists::decode(&self.revocation_lists, trusted.as_ref());
        lists.map(drop).map_err(|error| format!("ca.crl: {}", error.reason))
    }

    /// True if `tls.key` belongs to `tls.crt`.
    pub(crate) fn has_matching_key(&self) -> bool {
        self.identity.as_ref().is_some_and(|it| Server::new(it, &it.certificate_pem).is_ok())
    }
}

/// The message does not contain `now`, so that a condition with it stays the same.
pub(super) fn check_dates(certificate: &CertificateInfo, now: Timestamp) -> Result<(), String> {
    let (subject, end) = (&certificate.subject, not_after(certificate));
    let start = Timestamp::try_from(certificate.validity.not_before).unwrap_or(Timestamp::MAX);
    if now > end {
        Err(format!("the certificate {subject:?} expired at {end}"))
    } else if now < start {
        Err(format!("the certificate {subject:?} is not valid before {start}"))
    } else {
        Ok(())
    }
}
