//! Keeps gossip from connecting a cluster with copies that do not have its seeds.
//!
//! chitchat contacts every address that it has ever heard of, and passes on all that it knows. One copy with the wrong
//! seeds would thus introduce the original cluster to all other copies, and to later ones at those addresses.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

/// The exchanges that this process refuses.
#[derive(Debug)]
pub struct Contacts {
    is_hidden: AtomicBool,
    avoided: Mutex<BTreeSet<SocketAddr>>,
}

impl Contacts {
    pub fn new(is_hidden: bool) -> Self {
        Self { is_hidden: is_hidden.into(), avoided: Mutex::default() }
    }

    /// Whether the process only listens: it withholds its announcement, and joins no exchange that another starts.
    pub fn is_hidden(&self) -> bool {
        self.is_hidden.load(Relaxed)
    }

    /// Returns whether the process was hidden.
    pub fn reveal(&self) -> bool {
        self.is_hidden.swap(false, Relaxed)
    }

    /// Whether this process starts no exchange with an address. It still answers one.
    pub fn avoids(&self, address: SocketAddr) -> bool {
        self.avoided.lock().contains(&address)
    }

    pub fn set_avoided(&self, addresses: BTreeSet<SocketAddr>) {
        *self.avoided.lock() = addresses;
    }
}
