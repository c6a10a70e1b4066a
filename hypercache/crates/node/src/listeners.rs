//! Binds the sockets on which clients connect.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use hypercache_config::{Addresses, Listen, Network};
use hypercache_server_resp::listener;
use hypercache_server_resp::unix_socket::{self, UnixSocket};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use hypercache_telemetry::events::lifecycle::ListenerBound;
use rustix::io::Errno;
use tokio::net::TcpListener;

use crate::NodeError;

/// The client sockets of a node, except those of the cluster port. A listener that is off has none.
pub struct Sockets {
    pub resp: Vec<TcpListener>,
    pub http: Vec<TcpListener>,
    pub sentinel: Vec<TcpListener>,
    /// RESP over a Unix socket.
    pub unix: Option<UnixSocket>,
}

/// Binds every address of `network`, and updates it to the addresses that were bound.
pub fn bind(network: &mut Network) -> Result<Sockets, NodeError> {
    let ([(_, Listen(resp_addrs)), (_, Listen(http_addrs)), (_, Listen(sentinel_addrs))], backlog) =
        (network.listeners(), network.tcp_backlog);
    let (mut resp, mut http, mut sentinel) = (Vec::new(), Vec::new(), Vec::new());
    if let Some(wanted) = resp_addrs {
        let bound = bind_all(wanted, backlog, ("RESP", "--resp-addr"), &mut resp)?;
        (network.resp_addr, network.extra_resp_addrs) = (bound.first, bound.extra);
    }
    if let Some(wanted) = http_addrs {
        let bound = bind_all(wanted, backlog, ("HTTP", "--http-addr"), &mut http)?;
        (network.http_addr, network.extra_http_addrs) = (bound.first, bound.extra);
    }
    if let Some(wanted) = sentinel_addrs {
        network.sentinel_addrs =
            Some(bind_all(wanted, backlog, ("Sentinel", "--sentinel-addr"), &mut sentinel)?);
    }
    // After all configured addresses, so that none of them loses its port to these.
    for (sockets, (_, Listen(bound))) in
        [&mut resp, &mut http, &mut sentinel].into_iter().zip(network.listeners())
    {
        sockets.extend(bound.iter().flat_map(|bound| ipv6_loopback(bound, network)));
    }
    let unix = network.unix_socket.as_ref().map(|path| {
        unix_socket::bind(path, network.unix_socket_permissions, network.tcp_backlog)
            .map_err(|error| NodeError::UnixSocket { path: path.clone(), error })
    });
    let unix = unix.transpose()?;
    for (protocol, sockets) in [("resp", &resp), ("http", &http), ("sentinel", &sentinel)] {
        report(protocol, sockets.iter());
    }
    Ok(Sockets { resp, http, sentinel, unix })
}

/// The socket of the cluster port, if there is one, and its counterpart on `::1`.
pub fn cluster_port(socket: Option<TcpListener>, network: &Network) -> Vec<TcpListener> {
    let address = socket.as_ref().and_then(|socket| socket.local_addr().ok());
    let others =
        address.map(|address| ipv6_loopback(&Addresses::new(address, &[]), network)).unwrap_or_default();
    report("cluster", others.iter());
    socket.into_iter().chain(others).collect()
}

fn report<'a>(protocol: &str, sockets: impl Iterator<Item = &'a TcpListener>) {
    for address in sockets.filter_map(|socket| socket.local_addr().ok()) {
        ListenerBound { protocol, address }.emit();
    }
}

/// Binds the addresses of one protocol. Appends the sockets to `sockets`, and returns their addresses.
fn bind_all(
    wanted: Addresses,
    backlog: u32,
    (protocol, flag): (&'static str, &'static str),
    sockets: &mut Vec<TcpListener>,
) -> Result<Addresses, NodeError> {
    let open = |address: SocketAddr, as_given: SocketAddr| {
        let only_v6 = wanted.iter().any(|other| other.is_ipv4() && other.port() == as_given.port());
        let socket = listener::bind_with(address, backlog, only_v6)?;
        io::Result::Ok((socket.local_addr()?, socket))
    };
    let failed = |address, error| NodeError::Bind { protocol, address, flag, error };
    let (address, first) = open(wanted.first, wanted.first).map_err(|error| failed(wanted.first, error))?;
    sockets.push(first);
    let mut bound = Addresses::new(address, &[]);
    for mut extra in wanted.extra.iter().copied() {
        let as_given = extra.address;
        if as_given.port() == 0 {
            extra.address.set_port(address.port());
        }
        match open(extra.address, as_given) {
            Ok((_, socket)) => {
                sockets.push(socket);
                bound.extra.push(extra);
            }
            Err(error) if extra.optional && is_unavailable(&error) => {}
            Err(error) => return Err(failed(extra.address, error)),
        }
    }
    Ok(bound)
}

/// Binds `::1` for each port that `localhost` reaches over IPv4 only.
fn ipv6_loopback(bound: &Addresses, network: &Network) -> Vec<TcpListener> {
    let ports = |ips: [IpAddr; 2]| -> Vec<u16> {
        bound.iter().filter(|address| ips.contains(&address.ip())).map(|address| address.port()).collect()
    };
    let served = ports([Ipv6Addr::LOCALHOST.into(), Ipv6Addr::UNSPECIFIED.into()]);
    let mut wanted = ports([Ipv4Addr::LOCALHOST.into(), Ipv4Addr::UNSPECIFIED.into()]);
    wanted.retain(|port| network.ipv6_loopback && !served.contains(port));
    let mut sockets = Vec::new();
    for address in wanted.into_iter().map(|port| SocketAddr::from((Ipv6Addr::LOCALHOST, port))) {
        match listener::bind(address, network.tcp_backlog) {
            Ok(socket) => sockets.push(socket),
            Err(error) if is_unavailable(&error) => {}
            Err(error) => {
                let message = format!(
                    "cannot listen on {address}: {error}; clients that resolve localhost to ::1 will not reach this node"
                );
                ConfigWarned { name: "network.ipv6_loopback", message: &message }.emit();
            }
        }
    }
    sockets
}

/// Whether the machine lacks the address, or its whole family.
fn is_unavailable(error: &io::Error) -> bool {
    let lacking = [Errno::ADDRNOTAVAIL, Errno::AFNOSUPPORT, Errno::PROTONOSUPPORT];
    Errno::from_io_error(error).is_some_and(|errno| lacking.contains(&errno))
}
