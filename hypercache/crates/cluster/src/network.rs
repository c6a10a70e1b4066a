//! What carries the words of nodes: the sockets of the system, or what tests put in their place.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use hypercache_tls::nodes::Connection;
use tokio::net::TcpListener;
use tokio::net::TcpStream;
use tokio::net::UdpSocket;

use crate::map::Endpoint;

/// Connects to other nodes.
#[async_trait::async_trait]
pub trait Connector: Send + Sync {
    /// Connects to one.
    async fn connect(&self, to: &Endpoint) -> io::Result<Box<dyn Connection>>;
}

/// Where other nodes connect. They are refused once it is dropped.
#[async_trait::async_trait]
pub trait Listener: Send {
    /// Waits for the next connection; where it comes from.
    async fn accept(&mut self) -> io::Result<(Box<dyn Connection>, SocketAddr)>;
}

/// Sends and receives datagrams, each of which may get lost.
#[async_trait::async_trait]
pub trait DatagramSocket: Send + Sync {
    /// Where they arrive.
    fn address(&self) -> io::Result<SocketAddr>;

    /// Sends one.
    async fn send(&mut self, datagram: &[u8], to: SocketAddr) -> io::Result<()>;

    /// Waits for the next one; its length, and where it comes from.
    async fn receive(&mut self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;
}

/// The ways from a node to others, and from them to it.
pub struct Network {
    /// To ask them.
    pub connector: Arc<dyn Connector>,
    /// To be asked.
    pub listener: Box<dyn Listener>,
    /// For gossip.
    pub datagrams: Box<dyn DatagramSocket>,
}

impl Network {
    /// That of the system, with sockets that are bound. To be called on the runtime that serves them.
    ///
    /// # Errors
    /// What the system says.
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

/// Connects by TCP.
struct Tcp;

#[async_trait::async_trait]
impl Connector for Tcp {
    async fn connect(&self, to: &Endpoint) -> io::Result<Box<dyn Connection>> {
        let stream = TcpStream::connect((to.host.as_str(), to.port)).await?;
        stream.set_nodelay(true)?;
        // Else the system goes on sending what it has when the connection is closed, and the other node does what nobody expects any more.
        stream.set_zero_linger()?;
        Ok(Box::new(stream))
    }
}

#[async_trait::async_trait]
impl Listener for TcpListener {
    async fn accept(&mut self) -> io::Result<(Box<dyn Connection>, SocketAddr)> {
        let (stream, from) = Self::accept(self).await?;
        // It fails only where the connection has ended, which its reader finds.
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
