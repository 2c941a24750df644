//! Performs the TLS handshake of a new connection, and derives its principal.
//!
//! A handshake is bounded in time, and a listener runs a bounded number at once. The others wait in order of
//! arrival. While the limit is reached, slow handshakes are closed early, so that they cannot hold every slot.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_runtime::TcpStream;
use ottla_security::certificates::{CertificateError, CertificateInfo};
use ottla_security::tls::{ClientVerifier, Fingerprint, Lineage, PrincipalMapper, explain};
use ottla_types::BrokerId;
use ottla_types::security::{AUDIT_TARGET, Principal};
use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use tokio::io::ReadBuf;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::node_certificates::{Chain, NodeCertificates};
use super::{HANDSHAKE_RECORD, Session};
use crate::network::registry::{MemoryUsage, Registration, Signal};
use crate::network::transport::Transport;
use crate::network::{CloseReason, ConnectionInfo, Handler, RepeatLimit};

/// The time that a handshake may keep its slot while all slots are taken.
const CONTENDED_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub struct HandshakeLimits {
    /// The time from accepting a connection to the end of its handshake.
    pub timeout: Duration,
    /// The number of concurrent handshakes on one listener.
    pub concurrent: usize,
}

/// The TLS state of one listener.
#[derive(Debug)]
pub struct TlsListener {
    config: ArcSwap<ServerConfig>,
    /// The verifier of `config`, for the handshakes that began before a reload and for open connections.
    verifier: ArcSwap<ClientVerifier>,
    /// `None` if SASL determines the principal.
    principals: Option<PrincipalMapper>,
    accepts_plaintext: bool,
    serves_brokers: bool,
    keeps_chains: bool,
    timeout: Duration,
    slots: Semaphore,
    pub nodes: Arc<NodeCertificates>,
}

/// The certificate with which a client has connected.
#[derive(Debug)]
pub struct ClientCertificate {
    fingerprint: Fingerprint,
    /// The certificate and its CAs; empty if the listener has no revocation lists.
    lineage: Lineage,
    /// `None` unless the listener keeps chains.
    chain: Option<Chain>,
    /// Those of the listener.
    nodes: Arc<NodeCertificates>,
}

impl ClientCertificate {
    pub(crate) fn note_as_node(&self) {
        self.nodes.note(self.fingerprint);
    }

    pub fn note_owner(&self, node: BrokerId, connection: u64) {
        if let Some(chain) = &self.chain {
            self.nodes.note_chain(node, connection, chain);
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The connection ended for a reason unrelated to TLS, as that of a TCP health check does.
    #[error("{}", .0.name())]
    Ended(CloseReason),
    #[error(
        "the client sent plaintext to a TLS listener; set security.protocol to SSL or SASL_SSL in the client"
    )]
    Plaintext,
    #[error("the handshake did not complete within ottla.tls.handshake.timeout.ms")]
    TimedOut,
    #[error("the handshake was too slow while ottla.tls.handshakes.max was reached")]
    Displaced,
    #[error("the client closed the connection; check that it trusts the broker's certificate")]
    Abandoned,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error("no rule in ssl.principal.mapping.rules matches {0}, or it yields an empty or ambiguous name")]
    NoPrincipal(String),
    #[error("the name {0} is reserved for Ottla")]
    Reserved(Principal),
}

impl TlsListener {
    pub fn new(
        config: ServerConfig,
        verifier: ClientVerifier,
        principals: Option<PrincipalMapper>,
        limits: HandshakeLimits,
    ) -> Self {
        Self {
            config: ArcSwap::from_pointee(config),
            verifier: ArcSwap::from_pointee(verifier),
            principals,
            accepts_plaintext: false,
            serves_brokers: false,
            keeps_chains: false,
            timeout: limits.timeout,
            slots: Semaphore::new(limits.concurrent),
            nodes: Arc::default(),
        }
    }

    /// Also serves connections that do not begin with a handshake, as `User:ANONYMOUS`.
    #[must_use]
    pub fn accepting_plaintext(self, accepts_plaintext: bool) -> Self {
        Self { accepts_plaintext, ..self }
    }

    /// Lets certificates map to the reserved principals.
    #[must_use]
    pub fn serving_brokers(self, serves_brokers: bool) -> Self {
        Self { serves_brokers, ..self }
    }

    /// Remembers the chain of each node that connects, so that a new trust store can be tried on it.
    #[must_use]
    pub fn keeping_chains(self, keeps_chains: bool) -> Self {
        Self { keeps_chains, ..self }
    }

    /// Uses `config` for new connections. Established ones are not affected.
    pub fn replace_config(&self, config: ServerConfig, verifier: ClientVerifier) {
        self.config.store(Arc::new(config));
        self.verifier.store(Arc::new(verifier));
    }

    /// Secures `transport`, unless the registry closes or drains the connection first.
    pub async fn accept(
        &self,
        transport: &mut Transport,
        info: &ConnectionInfo,
        registration: &Registration,
    ) -> Result<(), HandshakeError> {
        let signalled = poll_fn(|cx| {
            registration.entry.register(cx.waker());
            match registration.entry.signal() {
                Some(Signal::Close(reason)) => Poll::Ready(reason),
                Some(Signal::Drain) => Poll::Ready(CloseReason::Shutdown),
                None => Poll::Pending,
            }
        });
        let accepting = async {
            // A broker may open a plaintext connection long before it sends anything.
            if self.accepts_plaintext && !begins_with_handshake(transport.socket()).await? {
                return Ok(());
            }
            let before = self.verifier.load_full();
            let session = timeout(self.timeout, self.handshake(transport.socket(), registration));
            let session = transport.encrypt_with(session.await.map_err(|_| HandshakeError::TimedOut)??);
            // Certificate and principal are set first, so that a revocation either fails the check or finds the
            // connection.
            if let Some(certificate) = self.certificate_of(session.state())? {
                info.certificate.get_or_init(|| Box::new(certificate));
            }
            self.authenticate(session, info)?;
            self.verify_if_reloaded(session, &before)
        };
        tokio::select! {
            biased;
            reason = signalled => Err(HandshakeError::Ended(reason)),
            accepted = accepting => accepted,
        }
    }

    async fn handshake(
        &self,
        socket: &TcpStream,
        registration: &Registration,
    ) -> Result<Box<Session>, HandshakeError> {
        if !begins_with_handshake(socket).await? {
            return Err(HandshakeError::Plaintext);
        }
        let _slot = self.slots.acquire().await;
        let mut session = Box::new(Session::new(self.config.load_full())?);
        let displaced = async {
            sleep(CONTENDED_TIMEOUT).await;
            while self.slots.available_permits() > 0 {
                sleep(CONTENDED_TIMEOUT).await;
            }
        };
        let exchanged = tokio::select! {
            biased;
            exchanged = exchange(&mut session, socket, registration) => exchanged,
            () = displaced => Err(HandshakeError::Displaced),
        };
        if exchanged.is_err() && session.has_unsent() {
            // The alert tells the client why it was refused.
            let _ = session.flush(socket);
        }
        exchanged.map(|()| session)
    }

    fn verify_if_reloaded(
        &self,
        session: &Session,
        before: &Arc<ClientVerifier>,
    ) -> Result<(), HandshakeError> {
        let current = self.verifier.load_full();
        if !Arc::ptr_eq(before, &current)
            && let Some(verifier) = &*current
            && let Some([leaf, issuers @ ..]) = session.state().peer_certificates()
        {
            verifier.verify_client(leaf, issuers, UnixTime::now()).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// rustls keeps no result of its verification, so a listener with revocation lists finds the path once more.
    pub fn certificate_of(&self, state: &rustls::CommonState) -> io::Result<Option<ClientCertificate>> {
        let Some(sent @ [leaf, issuers @ ..]) = state.peer_certificates() else { return Ok(None) };
        let lineage = match &**self.verifier.load() {
            Some(verifier) if verifier.has_revocation_lists() => {
                verifier.verify_client(leaf, issuers, UnixTime::now()).map_err(io::Error::other)?
            }
            _ => Lineage::default(),
        };
        let chain = self.keeps_chains.then(|| Chain::from(sent));
        Ok(Some(ClientCertificate {
            fingerprint: Fingerprint::of(leaf),
            lineage,
            chain,
            nodes: self.nodes.clone(),
        }))
    }

    pub fn is_revoked(&self, certificate: &ClientCertificate) -> bool {
        let Some(verifier) = &**self.verifier.load() else { return false };
        verifier.is_revoked(&certificate.lineage, UnixTime::now())
    }

    /// The configuration for a new connection.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.config.load_full()
    }

    /// `None` unless a client certificate determines the principal.
    pub fn principal_of(&self, state: &rustls::CommonState) -> Result<Option<Principal>, HandshakeError> {
        let certificate = state.peer_certificates().and_then(<[_]>::first);
        let Some((certificate, principals)) = certificate.zip(self.principals.as_ref()) else {
            return Ok(None);
        };
        let subject = CertificateInfo::from_der(certificate)?.subject;
        let name = principals.user_name(&subject).ok_or(HandshakeError::NoPrincipal(subject))?;
        let principal = Principal::user(&name);
        if principal.is_reserved() && !self.serves_brokers {
            return Err(HandshakeError::Reserved(principal));
        }
        Ok(Some(principal))
    }

    fn authenticate(&self, session: &Session, info: &ConnectionInfo) -> Result<(), HandshakeError> {
        let Some(principal) = self.principal_of(session.state())? else { return Ok(()) };
        info.authenticate_as(&principal);
        tracing::debug!(
            target: AUDIT_TARGET,
            principal = info.principal().as_str(), host = %info.peer.ip(), listener = &*info.listener, mechanism = "SSL",
            "authentication succeeded"
        );
        Ok(())
    }
}

async fn begins_with_handshake(socket: &TcpStream) -> Result<bool, HandshakeError> {
    let first = socket.peek_byte().await.ok().flatten();
    Ok(first.ok_or(HandshakeError::Ended(CloseReason::Peer))? == HANDSHAKE_RECORD)
}

async fn exchange(
    session: &mut Session,
    socket: &TcpStream,
    registration: &Registration,
) -> Result<(), HandshakeError> {
    loop {
        if session.has_unsent() {
            poll_fn(|cx| socket.poll_write_ready(cx)).await?;
            session.flush(socket)?;
        } else if !session.state().is_handshaking() {
            return Ok(());
        } else if session.is_at_end() {
            return Err(HandshakeError::Abandoned);
        } else {
            registration.report_usage(MemoryUsage {
                backlog_bytes: session.memory_bytes(),
                ..MemoryUsage::default()
            });
            poll_fn(|cx| socket.poll_read_ready(cx)).await?;
            match session.receive(socket, &mut ReadBuf::new(&mut [])) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                received => received?,
            }
        }
    }
}

impl HandshakeError {
    pub fn reason(&self) -> CloseReason {
        if let Self::Ended(reason) = self { *reason } else { CloseReason::TlsHandshake }
    }

    /// The reason, if the handshake failed because of the client's certificate.
    fn refusal(&self) -> Option<String> {
        use rustls::Error::{InvalidCertificate, NoCertificatesPresented};
        match self {
            Self::Certificate(_) | Self::NoPrincipal(_) | Self::Reserved(_) => Some(self.to_string()),
            Self::Io(error) => match error.get_ref()?.downcast_ref()? {
                error @ (InvalidCertificate(_) | NoCertificatesPresented) => Some(explain(error)),
                _ => None,
            },
            _ => None,
        }
    }

    /// Writes the failure to the audit log. One that is no failed login appears once a minute for each host.
    pub fn audit(&self, info: &ConnectionInfo, handler: &dyn Handler) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        if let Some(reason) = self.refusal() {
            return handler.certificate_refused(info, &reason);
        }
        let (host, listener, reason) = (info.peer.ip(), &*info.listener, self.to_string());
        // Digits are left out, because some messages include the current time.
        let kind = reason.replace(|character: char| character.is_ascii_digit(), "");
        if let Some(suppressed) = LIMIT.pass((host, listener, kind)) {
            tracing::info!(
                target: AUDIT_TARGET,
                %host, listener, mechanism = "SSL", reason = reason.as_str(), suppressed,
                "authentication failed: TLS handshake failed"
            );
        }
    }
}
