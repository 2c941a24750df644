//! A connection against brokers that misbehave.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use ottla_client::{ClientError, ClientOptions, Connection};
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::{ApiKey, RequestHeader, api_versions_response, encode_response};
use ottla_types::ErrorCode;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

fn options() -> ClientOptions {
    let timeout = Duration::from_millis(300);
    ClientOptions {
        connect_timeout: Duration::from_secs(5),
        request_timeout: timeout,
        max_response_bytes: 1 << 20,
        ..ClientOptions::default()
    }
}

/// A listener whose one connection is handed to `serve`.
async fn broker<F>(serve: impl FnOnce(TcpStream) -> F + Send + 'static) -> String
where
    F: Future<Output = ()> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        serve(stream).await;
    });
    address
}

/// Reads one request; `None` once the client has disconnected.
async fn request(stream: &mut TcpStream) -> Option<RequestHeader> {
    let length = stream.read_i32().await.ok()?;
    let mut frame = vec![0; usize::try_from(length).unwrap()];
    stream.read_exact(&mut frame).await.ok()?;
    Some(RequestHeader::decode(frame.into()).unwrap().0)
}

async fn answer_api_versions(stream: &mut TcpStream) {
    let header = request(stream).await.unwrap();
    let body = api_versions_response(ErrorCode::None);
    let frame =
        encode_response(ApiKey::ApiVersions, header.api_version, header.correlation_id, &body).unwrap();
    stream.write_all(&frame).await.unwrap();
}

#[tokio::test]
async fn a_broker_that_hangs_up_is_an_error() {
    let address = broker(|stream| async move { drop(stream) }).await;
    assert!(matches!(Connection::open(&address, &options()).await, Err(ClientError::Closed { .. })));
}

#[tokio::test]
async fn an_oversized_response_is_refused_by_its_length() {
    let address = broker(|mut stream| async move {
        request(&mut stream).await;
        stream.write_all(&i32::MAX.to_be_bytes()).await.unwrap();
        request(&mut stream).await;
    })
    .await;
    let error = Connection::open(&address, &options()).await.unwrap_err();
    assert!(error.to_string().contains("above the limit"), "{error}");
}

#[tokio::test]
async fn an_unsolicited_response_closes_the_connection() {
    let address = broker(|mut stream| async move {
        request(&mut stream).await;
        stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 99]).await.unwrap();
        request(&mut stream).await;
    })
    .await;
    let error = Connection::open(&address, &options()).await.unwrap_err();
    assert!(error.to_string().contains("unknown correlation id"), "{error}");
}

#[tokio::test]
async fn a_silent_broker_times_out_and_the_connection_is_dead() {
    let address = broker(|mut stream| async move {
        answer_api_versions(&mut stream).await;
        while request(&mut stream).await.is_some() {}
    })
    .await;
    let connection = Connection::open(&address, &options()).await.unwrap();
    let asked = connection.send(MetadataRequest::default()).await;
    assert!(matches!(asked, Err(ClientError::TimedOut { .. })), "{asked:?}");
    assert!(connection.is_closed());
    assert!(connection.send(MetadataRequest::default()).await.is_err());
}

#[tokio::test]
async fn an_older_broker_is_asked_again_in_the_version_it_knows() {
    let address = broker(|mut stream| async move {
        let header = request(&mut stream).await.unwrap();
        assert_eq!(header.api_version, 4);
        let refused = api_versions_response(ErrorCode::UnsupportedVersion);
        let frame = encode_response(ApiKey::ApiVersions, 0, header.correlation_id, &refused).unwrap();
        stream.write_all(&frame).await.unwrap();
        answer_api_versions(&mut stream).await;
        request(&mut stream).await;
    })
    .await;
    let connection = Connection::open(&address, &options()).await.unwrap();
    assert_eq!(connection.version(ApiKey::ApiVersions, i16::MAX), Ok(4));
    assert_eq!(connection.version(ApiKey::ApiVersions, 2), Ok(2));
    let never = connection.version(ApiKey::StreamsGroupHeartbeat, i16::MAX);
    assert!(matches!(never, Err(ClientError::Unsupported { .. })));
}

#[tokio::test]
async fn a_broker_that_stops_reading_one_way_requests_is_disconnected() {
    let address = broker(|stream| async move {
        let _unread = stream;
        std::future::pending().await
    })
    .await;
    let options = ClientOptions { write_timeout: Some(Duration::from_millis(50)), ..options() };
    let connection = Connection::open_raw(&address, &options).await.unwrap();
    let body = vec![0; 1 << 20];
    while connection.enqueue_raw(ApiKey::PeerQuorum, 0, &body, None).await.is_ok() {}
    connection.closed().await;
}

#[tokio::test]
async fn one_way_and_abandoned_requests_do_not_disturb_later_responses() {
    let address = broker(|mut stream| async move {
        while let Some(RequestHeader { api_key, correlation_id, .. }) = request(&mut stream).await {
            if api_key != ApiKey::PeerWakeFetch {
                let frame =
                    ottla_protocol::encode_raw_response(api_key, correlation_id, api_key.name().as_bytes());
                stream.write_all(&frame.unwrap()).await.unwrap();
            }
        }
    })
    .await;
    let connection = Connection::open_raw(&address, &options()).await.unwrap();
    let (abandoned, _) = tokio::sync::oneshot::channel();
    connection.enqueue_raw(ApiKey::PeerForward, 0, b"", Some(abandoned)).await.unwrap();
    connection.enqueue_raw(ApiKey::PeerWakeFetch, 0, b"", None).await.unwrap();
    let response = connection.exchange_raw(ApiKey::PeerHandshake, 0, b"", Duration::from_secs(30)).await;
    assert_eq!(response.unwrap(), ApiKey::PeerHandshake.name());
}

/// A connection in lock step to a broker that answers every request but `PeerForward` with the name of its API.
async fn in_lock_step() -> Connection {
    let address = broker(|mut stream| async move {
        while let Some(RequestHeader { api_key, correlation_id, .. }) = request(&mut stream).await {
            if api_key != ApiKey::PeerForward {
                let frame =
                    ottla_protocol::encode_raw_response(api_key, correlation_id, api_key.name().as_bytes());
                stream.write_all(&frame.unwrap()).await.unwrap();
            }
        }
    })
    .await;
    Connection::open_raw(&address, &ClientOptions { is_lock_step: true, ..options() }).await.unwrap()
}

#[tokio::test]
async fn requests_in_lock_step_take_turns_and_each_has_its_own_timeout() {
    let connection = in_lock_step().await;
    let call = |key, ms| connection.exchange_raw(key, 0, b"", Duration::from_millis(ms));
    let (first, second) =
        tokio::join!(call(ApiKey::PeerHandshake, 3_600_000), call(ApiKey::PeerPoll, 3_600_000));
    assert_eq!([first.unwrap(), second.unwrap()], [ApiKey::PeerHandshake.name(), ApiKey::PeerPoll.name()]);
    assert!(matches!(call(ApiKey::PeerForward, 10).await, Err(ClientError::TimedOut { .. })));
    assert!(connection.is_closed());
}

#[tokio::test]
async fn a_cancelled_request_closes_a_connection_in_lock_step() {
    let connection = in_lock_step().await;
    let call = |key| connection.exchange_raw(key, 0, b"", Duration::from_secs(60));
    tokio::time::timeout(Duration::from_millis(10), call(ApiKey::PeerForward)).await.unwrap_err();
    assert!(matches!(call(ApiKey::PeerHandshake).await, Err(ClientError::Closed { .. })));
}
