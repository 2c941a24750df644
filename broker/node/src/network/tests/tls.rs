//! Frames, responses and limits on a TLS listener.

use super::*;
use ottla_security::certificates::{CertificateAuthority, LeafRequest, Usage, Validity};
use ottla_security::tls::{ClientTls, Stores, TlsSettings, server_config};
use rustls::{ClientConnection, StreamOwned};

type TlsClient = Client<StreamOwned<ClientConnection, TcpStream>>;

const LIMITS: HandshakeLimits = HandshakeLimits { timeout: Duration::from_secs(60), concurrent: 8 };

/// Adds TLS to `config`, and returns a client configuration that trusts it.
fn secure(config: NetConfig, limits: HandshakeLimits) -> (NetConfig, ClientTls) {
    let validity = Validity::starting(std::time::SystemTime::now(), Duration::from_secs(3600));
    let ca = CertificateAuthority::generate("ca", validity).unwrap();
    let request = LeafRequest {
        common_name: "localhost",
        organization: None,
        names: &[],
        usage: Usage::Server,
        validity,
    };
    let own = ca.issue(&request).unwrap();
    let identity = (own.certificate_pem.as_bytes(), own.key_pem.as_bytes());
    let settings = TlsSettings::from_pem(ca.certificate_pem().as_bytes(), Some(identity)).unwrap();
    let stores = Stores::decode(&settings, &settings.read().unwrap()).unwrap();
    let listener = TlsListener::new(server_config(&settings, &stores, None).unwrap(), None, None, limits);
    let tls = [("TEST".to_owned(), Arc::new(listener))].into();
    (NetConfig { tls, ..config }, ClientTls::new(&settings, &stores).unwrap())
}

fn connect(fixture: &Fixture, tls: &ClientTls) -> TlsClient {
    let mut config = Arc::unwrap_or_clone(tls.config());
    config.enable_secret_extraction = true;
    let connection = ClientConnection::new(config.into(), "localhost".try_into().unwrap()).unwrap();
    let mut client = Client { stream: StreamOwned::new(connection, fixture.connect().stream) };
    client.request(0, b"hello");
    assert_eq!(client.response(), (0, b"hello".to_vec()));
    client
}

/// Encrypts `plaintext` in records of `record_bytes`, without sending them.
fn encrypt(client: &mut TlsClient, plaintext: &[u8], record_bytes: usize) -> Vec<u8> {
    let mut records = Vec::new();
    for piece in plaintext.chunks(record_bytes) {
        client.stream.conn.writer().write_all(piece).unwrap();
        client.stream.conn.write_tls(&mut records).unwrap();
    }
    records
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_of_any_size_survive_record_boundaries_and_key_updates() {
    let (config, tls) = secure(NetConfig::default(), LIMITS);
    let fixture = Fixture::start(config);
    let mut client = connect(&fixture, &tls);
    for bytes in [1, 16_370, 16_371, 40_000, 300_000, 3_000_000, 5] {
        let body = [b"e", &pattern(bytes)[..]].concat();
        client.stream.conn.refresh_traffic_keys().unwrap();
        client.request(1, &body);
        assert!(client.response() == (1, body));
    }
    for byte in encrypt(&mut client, &frame(2, b"slowly"), 3) {
        client.stream.sock.write_all(&[byte]).unwrap();
    }
    assert_eq!(client.response(), (2, b"slowly".to_vec()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reading_resumes_after_a_response_whose_last_records_waited_for_the_socket() {
    let config = NetConfig { max_in_flight: 1, send_buffer_bytes: Some(4_096), ..NetConfig::default() };
    let (config, tls) = secure(config, LIMITS);
    let fixture = Fixture::start(config);
    let mut client = connect(&fixture, &tls);
    let body = [b"e", &pattern(120_000)[..]].concat();
    for id in 1..5 {
        client.request(id, &body);
        assert!(client.response() == (id, body.clone()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn decrypted_requests_are_served_without_further_input() {
    let (config, tls) = secure(NetConfig { max_in_flight: 1, ..NetConfig::default() }, LIMITS);
    let fixture = Fixture::start(config);
    let mut client = connect(&fixture, &tls);
    let body = |id| [&b"w\x01"[..], &pattern(if id == 0 { 100_000 } else { 700 })].concat();
    client.send(&(0..40).flat_map(|id| frame(id, &body(id))).collect::<Vec<_>>());
    for id in 0..40 {
        assert_eq!(client.response().0, id);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_slices_arrive_whole_through_a_small_socket_buffer_before_a_close() {
    const BYTES: usize = 3_000_001;
    let (config, tls) =
        secure(NetConfig { send_buffer_bytes: Some(100_000), ..NetConfig::default() }, LIMITS);
    let fixture = Fixture::with(config, responses::handler_with_file(BYTES, BYTES as u64, true));
    let mut client = connect(&fixture, &tls);
    client.send(&[frame(1, b"f"), frame(2, b"small"), frame(3, b"f"), frame(4, b"c")].concat());
    let content = pattern(BYTES);
    let expected = [&content[..BYTES / 2], b"--", &content[BYTES / 2..]].concat();
    assert!(client.response() == (1, expected.clone()));
    assert_eq!(client.response(), (2, b"small".to_vec()));
    assert!(client.response() == (3, expected));
    assert_eq!(client.stream.read(&mut [0]).unwrap(), 0, "the session ends with close_notify");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_record_or_handshake_times_out_and_a_forged_record_closes() {
    let config = NetConfig { slow_sender_timeout: Duration::from_millis(500), ..NetConfig::default() };
    let (config, tls) = secure(config, HandshakeLimits { timeout: Duration::from_secs(2), ..LIMITS });
    let fixture = Fixture::start(config);
    let (_silent, mut stalled, mut forged) =
        (fixture.connect(), connect(&fixture, &tls), connect(&fixture, &tls));
    let record = encrypt(&mut stalled, &frame(1, b"stalled"), 100);
    stalled.stream.sock.write_all(&record[..10]).unwrap();
    forged.stream.sock.write_all(&record).unwrap();
    for reason in [CloseReason::SlowSender, CloseReason::TlsHandshake, CloseReason::Peer] {
        fixture.closed_with(reason).await;
    }
    assert_eq!(fixture.handler.handled.load(SeqCst), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frame_that_only_seems_complete_counts_against_the_backlog() {
    let (config, tls) = secure(
        NetConfig { memory: ottla_metadata::memory::Ledger::new(640_000, 0).into(), ..NetConfig::default() },
        LIMITS,
    );
    let fixture = Fixture::start(config);
    let mut client = connect(&fixture, &tls);
    // The second record lacks its last byte, but the ciphertext is already longer than the frame.
    let records = encrypt(&mut client, &frame(1, &[0; 19_000]), 10_000);
    client.stream.sock.write_all(&records[..records.len() - 1]).unwrap();
    fixture.closed_with(CloseReason::Memory).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forged_record_after_a_handshake_fragment_is_answered_with_an_alert() {
    use rustls::crypto::cipher::OutboundPlainMessage;
    use rustls::{ConnectionTrafficSecrets, ContentType, ProtocolVersion};
    let (config, tls) = secure(NetConfig::default(), LIMITS);
    let fixture = Fixture::start(config);
    let StreamOwned { conn, mut sock } = connect(&fixture, &tls).stream;
    let suite = conn.negotiated_cipher_suite().unwrap().tls13().unwrap();
    let (sequence, ConnectionTrafficSecrets::Aes256Gcm { key, iv }) =
        conn.dangerous_extract_secrets().unwrap().tx
    else {
        panic!("AES-256 is the preferred cipher");
    };
    let start_of_key_update = OutboundPlainMessage {
        typ: ContentType::Handshake,
        version: ProtocolVersion::TLSv1_2,
        payload: [24, 0, 0, 1][..].into(),
    };
    let record = suite.aead_alg.encrypter(key, iv).encrypt(start_of_key_update, sequence).unwrap().encode();
    sock.write_all(&record.repeat(2)).unwrap();
    assert!(sock.read(&mut [0; 64]).unwrap() > 0);
}
