//! The transport between nodes: system sockets, or simulated ones in tests.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use hypercache_tls::nodes::Connection;
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use crate::Endpoint;

/// Connects to other nodes.
#[async_trait::async_trait]
pub trait Connector: Send + Sync {
    async fn connect(&self, to: &Endpoint) -> io::Result<Box<dyn Connection>>;
}

/// Accepts connections from other nodes. Dropping it refuses further ones.
#[async_trait::async_trait]
pub trait Listener: Send {
    /// Returns the next connection and its peer address.
    async fn accept(&mut self) -> io::Result<(Box<dyn Connection>, SocketAddr)>;
}

/// Sends and receives datagrams, which may be lost.
#[async_trait::async_trait]
pub trait DatagramSocket: Send + Sync {
    /// The local address.
    fn address(&self) -> io::Result<SocketAddr>;

    async fn send(&mut self, datagram: &[u8], to: SocketAddr) -> io::Result<()>;

    /// Returns the length and the sender of the next datagram.
    async fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;
}

/// A node's connector, listener and gossip socket.
pub struct Network {
    pub connector: Arc<dyn Connector>,
    pub listener: Box<dyn Listener>,
    pub datagrams: Box<dyn DatagramSocket>,
}

impl Network {
    /// Wraps bound system sockets. Call it on the runtime that will serve them.
    pub fn new(listener: std::net::TcpListener, datagrams: std::net::UdpSocket) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        datagrams.set_nonblocking(true)?;
        Ok(Self {
            connector: Arc::new(Tcp),
            listener: Box::new(TcpListener::from_std(listener)?),
            datagrams: Box::new(UdpSocket::from_std(datagrams)?),
        })
    }
}

struct Tcp;

#[async_trait::async_trait]
impl Connector for Tcp {
    async fn connect(&self, to: &Endpoint) -> io::Result<Box<dyn Connection>> {
        let stream = TcpStream::connect((to.host.as_str(), to.port)).await?;
        stream.set_nodelay(true)?;
        // Otherwise the kernel keeps sending after the close, and the peer executes requests that were abandoned.
        stream.set_zero_linger()?;
        Ok(Box::new(stream))
    }
}

#[async_trait::async_trait]
impl Listener for TcpListener {
    async fn accept(&mut self) -> io::Result<(Box<dyn Connection>, SocketAddr)> {
        let (stream, from) = Self::accept(self).await?;
        // This fails only if the connection has closed, which the reader notices.
        drop(stream.set_nodelay(true));
        Ok((Box::new(stream), from))
    }
}

#[async_trait::async_trait]
impl DatagramSocket for UdpSocket {
    fn address(&self) -> io::Result<SocketAddr> {
        self.local_addr()
    }

    async fn send(&mut self, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
        self.send_to(datagram, to).await.map(drop)
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.recv_from(buffer).await
    }
}
