//! The sockets through which simulated processes use the network.

use super::{
    Backlog, Connection, Endpoint, HostId, NetworkFaults, Segment, SharedNetwork, WINDOW_BYTES, address,
};
use bytes::Buf;
use ottla_runtime::simulated::{Listener, Socket};
use std::future::poll_fn;
use std::io::{self, ErrorKind, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::io::ReadBuf;

pub async fn connect(network: SharedNetwork, from: HostId, to: SocketAddr) -> io::Result<Arc<dyn Socket>> {
    let IpAddr::V4(ip) = to.ip() else { return Err(ErrorKind::NetworkUnreachable.into()) };
    // Host 0 has no listener.
    let host = Some(ip.octets()[3].into()).filter(|host| address(*host) == to).unwrap_or(0);
    let ends = [from, host].map(|host| Endpoint { host, ..Endpoint::default() });
    let id = {
        let network = &mut *network.lock();
        network.next_id += 1;
        let latency_ms = network.latencies_ms.get(&(from, host)).copied().unwrap_or(0);
        network.connections.insert(network.next_id, Connection { ends, latency_ms, ..Connection::default() });
        network.next_id
    };
    let socket = SimSocket { network, id, side: 0 };
    socket.transmit(|connection, faults| connection.send(1, Segment::Syn, faults));
    poll_fn(|cx| {
        socket.with_ends(|end, _| ready_if(end.is_established || end.error.is_some(), &mut end.writer, cx))
    })
    .await;
    if socket.with_ends(|end, _| end.is_established) {
        Ok(Arc::new(socket))
    } else {
        Err(ErrorKind::ConnectionRefused.into())
    }
}

pub fn listen(network: SharedNetwork, host: HostId) -> Box<dyn Listener> {
    let previous = network.lock().listeners.insert(host, Backlog::default());
    assert!(previous.is_none(), "a simulated host has one listener");
    Box::new(SimListener { network, host })
}

fn ready_if(is_ready: bool, waker: &mut Option<Waker>, cx: &Context<'_>) -> Poll<()> {
    if is_ready {
        return Poll::Ready(());
    }
    *waker = Some(cx.waker().clone());
    Poll::Pending
}

#[derive(Debug)]
struct SimListener {
    network: SharedNetwork,
    host: HostId,
}

impl Listener for SimListener {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<Arc<dyn Socket>> {
        let mut network = self.network.lock();
        let backlog = network.listeners.entry(self.host).or_default();
        let Some(id) = backlog.connections.pop_front() else {
            backlog.acceptor = Some(cx.waker().clone());
            return Poll::Pending;
        };
        Poll::Ready(Arc::new(SimSocket { network: self.network.clone(), id, side: 1 }))
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        let backlog = self.network.lock().listeners.remove(&self.host).unwrap_or_default();
        for id in backlog.connections {
            drop(SimSocket { network: self.network.clone(), id, side: 1 });
        }
    }
}

#[derive(Debug)]
struct SimSocket {
    network: SharedNetwork,
    id: u64,
    side: usize,
}

impl SimSocket {
    /// Calls `action` with this endpoint and its peer.
    fn with_ends<R>(&self, action: impl FnOnce(&mut Endpoint, &mut Endpoint) -> R) -> R {
        let mut network = self.network.lock();
        let [first, second] = &mut network.connections.get_mut(&self.id).expect("the socket is open").ends;
        if self.side == 0 { action(first, second) } else { action(second, first) }
    }

    fn transmit<R>(&self, action: impl FnOnce(&mut Connection, &NetworkFaults) -> R) -> R {
        let network = &mut *self.network.lock();
        network.busy.push(self.id);
        action(network.connections.get_mut(&self.id).expect("the socket is open"), &network.faults)
    }
}

impl Socket for SimSocket {
    fn peer_addr(&self) -> SocketAddr {
        self.with_ends(|_, peer| address(peer.host))
    }

    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.with_ends(|end, _| {
            ready_if(!end.received.is_empty() || end.is_at_eof || end.error.is_some(), &mut end.reader, cx)
        })
    }

    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.with_ends(|end, peer| {
            ready_if(peer.unread_bytes < WINDOW_BYTES || end.error.is_some(), &mut end.writer, cx)
        })
    }

    fn queued_bytes(&self) -> usize {
        self.with_ends(|end, _| end.received.len())
    }

    fn try_read(&self, buffer: &mut ReadBuf<'_>) -> io::Result<()> {
        self.with_ends(|end, peer| {
            end.error.map_or(Ok(()), Err)?;
            if end.received.is_empty() && !end.is_at_eof {
                return Err(ErrorKind::WouldBlock.into());
            }
            let bytes = end.received.len().min(buffer.remaining());
            buffer.put_slice(&end.received[..bytes]);
            end.received.advance(bytes);
            end.unread_bytes -= bytes;
            peer.writer.take().into_iter().for_each(Waker::wake);
            Ok(())
        })
    }

    fn try_write(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.transmit(|connection, faults| {
            connection.ends[self.side].error.map_or(Ok(()), Err)?;
            let peer = &mut connection.ends[1 - self.side];
            let window = WINDOW_BYTES - peer.unread_bytes;
            if window == 0 {
                return Err(ErrorKind::WouldBlock.into());
            }
            let mut data = Vec::new();
            for slice in slices {
                data.extend_from_slice(&slice[..slice.len().min(window - data.len())]);
            }
            let bytes = data.len();
            peer.unread_bytes += bytes;
            // A request begins with its length and its API key.
            if let (0, [_, _, _, _, high, low, ..]) = (self.side, &data[..]) {
                connection.api_key = Some(i16::from_be_bytes([*high, *low]));
            }
            connection.send(1 - self.side, Segment::Data(data), faults);
            Ok(bytes)
        })
    }

    fn shutdown(&self) {
        self.transmit(|connection, faults| connection.send(1 - self.side, Segment::Fin, faults));
    }

    fn set_user_timeout(&self, timeout: Duration) {
        self.with_ends(|end, _| end.user_timeout_ms = Some(timeout.as_millis() as u64));
    }
}

impl Drop for SimSocket {
    fn drop(&mut self) {
        self.transmit(|connection, faults| connection.close(self.side, faults));
    }
}
