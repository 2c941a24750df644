//! Secures the HTTP connections through which users reach the console or the SQS listener.

use super::Entrance;
use ottla_http::server::{Ends, Server, Stream};
use ottla_types::security::Principal;
use std::net::{IpAddr, SocketAddr};
use tokio::net::TcpStream;

#[derive(Debug, Clone)]
pub struct HttpConnection {
    pub peer: SocketAddr,
    pub local: IpAddr,
    /// The principal of the client certificate.
    pub certified: Option<Principal>,
}

impl Entrance {
    /// Adds TLS if it is configured, and runs `respond` until it ends or the client's certificate is revoked. The
    /// age of the `server`'s connections decides how soon a certificate is otherwise checked again.
    pub async fn serve_http<F: Future<Output = ()>>(
        &self,
        server: Server,
        stream: TcpStream,
        Ends { peer, local }: Ends,
        respond: impl FnOnce(HttpConnection, Box<dyn Stream>) -> F,
    ) -> std::io::Result<()> {
        let Some(config) = self.tls_config() else {
            respond(HttpConnection { peer, local, certified: None }, Box::new(stream)).await;
            return Ok(());
        };
        let stream = server.handshake(stream, config).await.inspect_err(|error| {
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
            if let Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented) = cause
            {
                self.certificate_refused(peer, &error.to_string());
            }
        })?;
        let (_, session) = stream.get_ref();
        let revocation = self.revocation(session)?;
        let certified = self.principal_of_certificate(session, peer);
        tokio::select! {
            biased;
            () = revocation => self.certificate_refused(peer, "the certificate was revoked"),
            () = respond(HttpConnection { peer, local, certified }, Box::new(stream)) => {}
        }
        Ok(())
    }
}
