//! TCP options for detecting dead peers.

use socket2::{SockRef, TcpKeepalive};
use std::time::Duration;
use tokio::net::TcpStream;

/// Closes the connection, busy or idle, once the peer's host has acknowledged nothing for `after`.
///
/// Otherwise a connection survives a network partition with ever longer retransmission delays. This does not
/// detect a hung process, whose kernel keeps acknowledging.
pub fn set_silence_timeout(stream: &TcpStream, after: Duration) -> std::io::Result<()> {
    let socket = SockRef::from(stream);
    let interval = (after / 3).max(Duration::from_secs(1));
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(interval).with_interval(interval))?;
    socket.set_tcp_user_timeout(Some(after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn keepalive_and_user_timeout_are_set() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        set_silence_timeout(&stream, Duration::from_secs(3)).unwrap();
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), Duration::from_secs(1));
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(Duration::from_secs(3)));
    }
}
