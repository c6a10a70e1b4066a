//! A TCP proxy that disturbs large transfers, and lets small requests pass.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use hypercache_test_support::wait_until;
use parking_lot::Mutex;

/// A connection is disturbed after this many bytes in one direction: in the second part of an upload, or in the second
/// range of a download.
const PASSED_BYTES: usize = 6 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    None,
    /// Holds an upload back.
    Stall,
    /// Closes the connection of every part.
    Cut,
    /// Changes the bytes of a download.
    Corrupt,
}

/// The fault, and whether it has affected a transfer.
type State = Mutex<(Fault, bool)>;

pub struct Proxy {
    pub address: SocketAddr,
    state: Arc<State>,
}

impl Proxy {
    pub fn start(server: SocketAddr, fault: Fault) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy =
            Self { address: listener.local_addr().unwrap(), state: Arc::new(Mutex::new((fault, false))) };
        let state = Arc::downgrade(&proxy.state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(server) else { return };
                for (from, to, is_upload) in [(&client, &server, true), (&server, &client, false)] {
                    let (from, to, state) =
                        (from.try_clone().unwrap(), to.try_clone().unwrap(), state.clone());
                    thread::spawn(move || relay(from, to, is_upload, &state));
                }
            }
        });
        proxy
    }

    pub fn set(&self, fault: Fault) {
        *self.state.lock() = (fault, false);
    }

    #[track_caller]
    pub fn wait_for_fault(&self) {
        wait_until("a transfer is disturbed", || self.state.lock().1);
    }
}

fn relay(mut from: TcpStream, mut to: TcpStream, is_upload: bool, state: &Weak<State>) {
    let strikes = |fault: Fault| {
        state.upgrade().is_some_and(|state| {
            let (current, has_struck) = &mut *state.lock();
            *has_struck |= *current == fault;
            *current == fault
        })
    };
    let (mut buffer, mut total) = (vec![0; 64 << 10], 0);
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        total += count;
        while is_upload && total > PASSED_BYTES && strikes(Fault::Stall) {
            thread::sleep(Duration::from_millis(10));
        }
        if !is_upload && total > PASSED_BYTES && count > 4096 && strikes(Fault::Corrupt) {
            buffer[count - 1] ^= 1;
        }
        if (is_upload && total > 1 << 20 && strikes(Fault::Cut)) || to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    drop((from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both)));
}
