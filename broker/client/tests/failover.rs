//! An admin client whose controller hangs.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use bytes::Bytes;
use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
use kafka_protocol::messages::{MetadataResponse, UnregisterBrokerResponse};
use ottla_client::{Admin, Client, ClientOptions};
use ottla_protocol::{ApiKey, RequestHeader, api_versions_response, encode_response};
use ottla_types::ErrorCode;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Broker 0 is the controller until it receives `hangs_at`. Broker 1 then succeeds it.
struct Cluster {
    ports: [u16; 2],
    hangs_at: ApiKey,
    has_hung: bool,
    executed_by: Vec<i32>,
}

impl Cluster {
    fn respond(&mut self, broker: i32, header: &RequestHeader) -> Option<Bytes> {
        let (key, version, id) = (header.api_key, header.api_version, header.correlation_id);
        self.has_hung |= broker == 0 && key == self.hangs_at;
        let response = match key {
            _ if broker == 0 && self.has_hung => return None,
            ApiKey::ApiVersions => encode_response(key, version, id, &api_versions_response(ErrorCode::None)),
            ApiKey::Metadata => encode_response(key, version, id, &self.metadata()),
            _ => {
                self.executed_by.push(broker);
                encode_response(key, version, id, &UnregisterBrokerResponse::default())
            }
        };
        Some(response.unwrap())
    }

    fn metadata(&self) -> MetadataResponse {
        let brokers = (0..).zip(self.ports).map(|(id, port): (i32, _)| {
            MetadataResponseBroker::default()
                .with_node_id(id.into())
                .with_host("127.0.0.1".into())
                .with_port(port.into())
        });
        MetadataResponse::default()
            .with_brokers(brokers.collect())
            .with_controller_id(i32::from(self.has_hung).into())
    }
}

async fn serve(mut stream: TcpStream, broker: i32, cluster: Arc<Mutex<Cluster>>) -> std::io::Result<()> {
    loop {
        let mut frame = vec![0; stream.read_u32().await? as usize];
        stream.read_exact(&mut frame).await?;
        let response =
            cluster.lock().unwrap().respond(broker, &RequestHeader::decode(frame.into()).unwrap().0);
        stream.write_all(&response.unwrap_or_default()).await?;
    }
}

async fn executed_by(hangs_at: ApiKey, bootstrap: &[usize]) -> Vec<i32> {
    let listeners =
        [TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap()];
    let ports = listeners.each_ref().map(|listener| listener.local_addr().unwrap().port());
    let cluster = Arc::new(Mutex::new(Cluster { ports, hangs_at, has_hung: false, executed_by: Vec::new() }));
    for (broker, listener) in (0..).zip(listeners) {
        let cluster = cluster.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, broker, cluster.clone()));
            }
        });
    }
    let addresses: Vec<_> = bootstrap.iter().map(|broker| format!("127.0.0.1:{}", ports[*broker])).collect();
    let client = Client::connect(&addresses.join(","), ClientOptions::default()).await.unwrap();
    Admin::new(client).force_unregister(7).await.unwrap();
    cluster.lock().unwrap().executed_by.clone()
}

#[tokio::test]
async fn a_request_reaches_the_successor_at_whichever_step_the_controller_hangs() {
    let results = tokio::join!(
        executed_by(ApiKey::ApiVersions, &[1]),
        executed_by(ApiKey::Metadata, &[0, 1]),
        executed_by(ApiKey::UnregisterBroker, &[0]),
    );
    assert_eq!(results, (vec![1], vec![1], vec![1]));
}
