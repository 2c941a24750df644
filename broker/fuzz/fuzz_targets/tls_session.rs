//! Fuzzes the broker's TLS session against a real client, over a socket in memory.
//!
//! The first byte selects the TLS version, and each following triple is an action with an amount. Either side may
//! only receive a prefix of what the other has sent, and without damage it must receive everything.

#![no_main]

// The session takes its socket from this crate instead of the runtime.
extern crate self as ottla_runtime;

use libfuzzer_sys::fuzz_target;
use ottla_security::certificates::{CertificateAuthority, LeafRequest, Usage, Validity};
use ottla_security::tls::{ClientAuth, ClientTls, Stores, TlsSettings, client_verifier, server_config};
use rustls::{ClientConfig, ClientConnection, ServerConfig};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::mem::MaybeUninit;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

#[allow(dead_code)]
#[path = "../../node/src/network/tls/session.rs"]
mod session;

const ALL: usize = 1 << 16;

static CONFIGS: LazyLock<[(Arc<ServerConfig>, Arc<ClientConfig>); 2]> =
    LazyLock::new(|| ["TLSv1.2", "TLSv1.3"].map(configs));

fn configs(version: &str) -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let validity = Validity::starting(SystemTime::now(), Duration::from_secs(1 << 24));
    let ca = CertificateAuthority::generate("ca", validity).unwrap();
    let settings = |usage| {
        let request =
            LeafRequest { common_name: "a", organization: None, names: &["a".to_owned()], usage, validity };
        let own = ca.issue(&request).unwrap();
        let settings = TlsSettings::parse(&|key| match key {
            "ssl.enabled.protocols" => Some(version.to_owned()),
            "ssl.keystore.key" => Some(own.key_pem.clone()),
            "ssl.keystore.certificate.chain" => Some(own.certificate_pem.clone()),
            "ssl.truststore.certificates" => Some(ca.certificate_pem().to_owned()),
            _ => None,
        });
        settings.unwrap()
    };
    let server = settings(Usage::Server);
    let stores = Stores::decode(&server, &server.read().unwrap()).unwrap();
    let verifier = client_verifier(&server, &stores, ClientAuth::Required, None).unwrap();
    let server = server_config(&server, &stores, verifier).unwrap();
    (Arc::new(server), ClientTls::load(&settings(Usage::Client)).unwrap().config())
}

#[derive(Default)]
struct TcpStream {
    incoming: RefCell<VecDeque<u8>>,
    outgoing: RefCell<VecDeque<u8>>,
    /// The most bytes that one call transfers.
    window: Cell<usize>,
}

impl TcpStream {
    fn allow(&self, bytes: usize) -> io::Result<usize> {
        Some(bytes.min(self.window.get())).filter(|bytes| *bytes > 0).ok_or(ErrorKind::WouldBlock.into())
    }

    fn try_read(&self, buffer: &mut [MaybeUninit<u8>]) -> io::Result<usize> {
        let mut incoming = self.incoming.borrow_mut();
        let bytes = self.allow(buffer.len().min(incoming.len()))?;
        tokio::io::ReadBuf::uninit(buffer).put_slice(&incoming.make_contiguous()[..bytes]);
        incoming.drain(..bytes);
        Ok(bytes)
    }

    fn try_write(&self, slices: &[IoSlice<'_>], _has_more: bool) -> io::Result<usize> {
        self.outgoing.borrow_mut().write(&slices[0][..self.allow(slices[0].len())?])
    }
}

/// The plaintext of one direction.
#[derive(Default)]
struct Flow {
    sent: Vec<u8>,
    received: Vec<u8>,
}

impl Flow {
    fn next(&mut self, bytes: usize) -> &[u8] {
        let start = self.sent.len();
        self.sent.extend_from_slice(&format!("{start:06},").repeat(bytes / 7 + 1).as_bytes()[..bytes]);
        &self.sent[start..]
    }
}

struct Pair {
    client: ClientConnection,
    server: session::Session,
    socket: TcpStream,
    requests: Flow,
    responses: Flow,
    is_damaged: bool,
}

impl Pair {
    fn act(&mut self, action: u8, amount: usize) -> io::Result<()> {
        match action % 9 {
            0 => self.socket.window.set(amount),
            1 => self.run_client()?,
            2 => self.run_server(amount + 1)?,
            3 => self.client.writer().write_all(self.requests.next(amount))?,
            4 if !self.server.state().is_handshaking() => {
                self.server.write(&self.socket, self.responses.next(amount))?
            }
            5 => drop(self.client.refresh_traffic_keys()),
            6 => self.damage(amount, |bytes, at| bytes[at] ^= action),
            7 => self.damage(amount, |bytes, at| bytes.insert(at, action)),
            8 => self.damage(amount, VecDeque::truncate),
            _ => {}
        }
        Ok(())
    }

    fn damage(&mut self, position: usize, change: impl FnOnce(&mut VecDeque<u8>, usize)) {
        let bytes = self.socket.incoming.get_mut();
        if let Some(at) = position.checked_rem(bytes.len()) {
            change(bytes, at);
            self.is_damaged = true;
        }
    }

    fn run_client(&mut self) -> io::Result<()> {
        while !self.socket.outgoing.get_mut().is_empty() {
            self.client.read_tls(self.socket.outgoing.get_mut())?;
            self.client.process_new_packets().map_err(io::Error::other)?;
            let _ = self.client.reader().read_to_end(&mut self.responses.received);
        }
        while self.client.wants_write() {
            self.client.write_tls(self.socket.incoming.get_mut())?;
        }
        Ok(())
    }

    fn run_server(&mut self, bytes: usize) -> io::Result<()> {
        let received = &mut self.requests.received;
        received.reserve(bytes);
        match self.server.read(&self.socket, &mut received.spare_capacity_mut()[..bytes]) {
            // SAFETY: `read` has initialised this many bytes from the start of the spare capacity.
            Ok(bytes) => unsafe { received.set_len(received.len() + bytes) },
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        assert!(self.server.received_bytes() <= 2 * ALL);
        self.server.flush(&self.socket)
    }

    fn run(&mut self, actions: &[u8]) -> io::Result<()> {
        // rustls refuses more than 32 key updates in a row.
        for &[action, high, low] in actions.as_chunks().0.iter().take(32) {
            self.act(action, u16::from_be_bytes([high, low]).into())?;
        }
        self.socket.window.set(ALL);
        (0..100).try_for_each(|_| self.run_client().and_then(|()| self.run_server(ALL)))
    }
}

fuzz_target!(|data: &[u8]| {
    let Some((version, actions)) = data.split_first() else { return };
    let (server, client) = CONFIGS[usize::from(version % 2)].clone();
    let mut pair = Pair {
        client: ClientConnection::new(client, "a".try_into().unwrap()).unwrap(),
        server: session::Session::new(server).unwrap(),
        socket: TcpStream { window: ALL.into(), ..TcpStream::default() },
        requests: Flow::default(),
        responses: Flow::default(),
        is_damaged: false,
    };
    pair.client.set_buffer_limit(None);
    let outcome = pair.run(actions);
    pair.server.close(&pair.socket);
    assert!(pair.is_damaged || outcome.is_ok(), "{outcome:?}");
    for Flow { sent, received } in [pair.requests, pair.responses] {
        assert!(sent.starts_with(&received) && (pair.is_damaged || sent.len() == received.len()));
    }
});
