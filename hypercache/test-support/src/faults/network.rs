//! TCP proxies between nodes, which hold data back while a link is cut or impaired.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// How long TCP on Linux waits at least before it sends a lost packet again.
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);

/// A fault of everything that a node sends to its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impairment {
    /// Data on connections arrives 100 to 200 ms late.
    Slow,
    /// One datagram in ten is lost, and every tenth piece of data on a connection waits for its retransmission.
    Lossy,
}

/// One proxy for each ordered pair of nodes, so that a proxy knows both ends of its connections.
#[derive(Default)]
pub struct Network {
    links: Arc<Links>,
    proxies: BTreeMap<(usize, SocketAddr), SocketAddr>,
}

#[derive(Default)]
struct Links {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    cuts: BTreeSet<(usize, usize)>,
    impairments: BTreeMap<usize, Option<Impairment>>,
    is_closed: bool,
}

impl Network {
    /// The address through which node `from` reaches node `to`, which listens on `target`.
    pub fn proxy(&mut self, from: usize, to: usize, target: SocketAddr) -> SocketAddr {
        *self.proxies.entry((from, target)).or_insert_with(|| {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let (address, links) = (listener.local_addr().unwrap(), Arc::clone(&self.links));
            thread::spawn(move || {
                for caller in listener.incoming().take_while(|_| !links.state.lock().is_closed).flatten() {
                    let links = Arc::clone(&links);
                    thread::spawn(move || links.connect(&caller, from, to, target));
                }
            });
            address
        })
    }

    pub fn set_cut(&self, from: usize, to: usize, is_cut: bool) {
        let mut state = self.links.state.lock();
        if is_cut {
            state.cuts.insert((from, to));
        } else {
            state.cuts.remove(&(from, to));
        }
        self.links.changed.notify_all();
    }

    pub fn impair(&self, from: usize, impairment: Option<Impairment>) {
        self.links.state.lock().impairments.insert(from, impairment);
    }

    /// The share of the datagrams that a link loses.
    pub fn dropped_percent(&self, from: usize, to: usize) -> u8 {
        let state = self.links.state.lock();
        match state.impairments.get(&from) {
            _ if state.cuts.contains(&(from, to)) => 100,
            Some(Some(Impairment::Lossy)) => 10,
            _ => 0,
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // The lock keeps each listener open until its wake-up connection has arrived.
        let mut state = self.links.state.lock();
        state.is_closed = true;
        self.proxies.values().for_each(|address| drop(TcpStream::connect(address)));
        self.links.changed.notify_all();
    }
}

impl Links {
    /// Blocks while a direction is cut. Returns false if the network has been dropped.
    fn wait_until_open(&self, from: usize, to: usize) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| !state.is_closed && state.cuts.contains(&(from, to)));
        !state.is_closed
    }

    fn connect(&self, caller: &TcpStream, from: usize, to: usize, target: SocketAddr) {
        // A TCP handshake needs both directions.
        if self.wait_until_open(from, to)
            && self.wait_until_open(to, from)
            && let Ok(callee) = TcpStream::connect(target)
        {
            thread::scope(|scope| {
                scope.spawn(|| self.copy(&callee, caller, to, from));
                self.copy(caller, &callee, from, to);
            });
        }
    }

    fn copy(&self, mut input: &TcpStream, mut output: &TcpStream, from: usize, to: usize) {
        drop(output.set_nodelay(true));
        let mut buffer = vec![0; 64 << 10];
        for piece in 0_u64.. {
            let length = input.read(&mut buffer).unwrap_or(0);
            let impairment = self.state.lock().impairments.get(&from).copied().flatten();
            match impairment {
                Some(Impairment::Slow) => thread::sleep(Duration::from_millis(100)),
                Some(Impairment::Lossy) if piece % 10 == 9 => thread::sleep(RETRANSMISSION_TIMEOUT),
                _ => {}
            }
            // A cut also delays the end of the stream.
            if !self.wait_until_open(from, to) || length == 0 || output.write_all(&buffer[..length]).is_err()
            {
                break;
            }
        }
        drop(output.shutdown(Shutdown::Write));
    }
}
