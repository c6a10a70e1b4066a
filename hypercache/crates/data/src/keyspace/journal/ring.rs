//! The storage of a journal. What most events lack is in columns that are allocated on first use.

use core::net::{Ipv4Addr, Ipv6Addr};

use crate::keyspace::journal::{AccessSummary, Author, EventKind, KeyEvent, Via};
use crate::prefetch::prefetch;

/// Initial capacity.
const EVENTS_MIN: usize = 4;
/// In `Core::bytes`: the size is in `Ring::sizes`.
const HUGE: u32 = u32::MAX;

/// What every event has, and an author with an IPv4 address and no trace.
#[derive(Debug, Clone, Copy)]
struct Core {
    hash: u64,
    at: u64,
    deadline: u64,
    bytes: u32,
    what: EventKind,
    signature: Signature,
    port: u16,
    address: Ipv4Addr,
    client: u32,
    user: u32,
    name: u32,
}

/// Where an event's author is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Signature {
    None,
    InCore(Via),
    InColumn,
}

/// A value for each event that needs one.
#[derive(Debug, Default)]
struct Column<T>(Vec<T>);

impl<T: Copy + Default> Column<T> {
    #[inline]
    fn set(&mut self, at: usize, value: T, capacity: usize) {
        if at >= self.0.len() {
            self.0.reserve_exact(capacity - self.0.len());
            self.0.resize(capacity, T::default());
        }
        self.0[at] = value;
    }
}

#[derive(Debug, Default)]
pub(super) struct Ring {
    cores: Vec<Core>,
    newest: usize,
    pub(super) events_max: usize,
    lives: Column<AccessSummary>,
    authors: Column<Option<WideAuthor>>,
    sizes: Column<u64>,
}

/// The parts of an author that `Core` cannot hold.
#[derive(Debug, Clone, Copy)]
struct WideAuthor {
    trace: [u8; 16],
    address: Ipv6Addr,
    client_high: [u8; 4],
    via: Via,
}

impl Ring {
    pub(super) fn new(events_max: usize) -> Self {
        Self { events_max, ..Self::default() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.cores.capacity() * size_of::<Core>()
            + size_of_val(&self.lives.0[..])
            + size_of_val(&self.authors.0[..])
            + size_of_val(&self.sizes.0[..])
    }

    /// The events whose key hashes `wanted` accepts, newest first.
    pub(super) fn events(&self, wanted: impl Fn(u64) -> bool) -> impl Iterator<Item = KeyEvent> {
        let oldest = self.cores.len().min(self.newest + 1);
        let places = (oldest..self.cores.len()).chain(0..oldest).rev();
        places.filter(move |at| wanted(self.cores[*at].hash)).map(|at| self.get(at))
    }

    fn get(&self, place: usize) -> KeyEvent {
        let Core { hash, at, deadline, bytes, what, signature, port, address, client, user, name } =
            self.cores[place];
        let wide = match signature {
            Signature::None => None,
            Signature::InCore(via) => Some(WideAuthor {
                trace: [0; _],
                address: address.to_ipv6_mapped(),
                client_high: [0; _],
                via,
            }),
            Signature::InColumn => self.authors.0[place],
        };
        let author = wide.map(|WideAuthor { trace, address, client_high, via }| {
            let client = u64::from(u32::from_ne_bytes(client_high)) << 32 | u64::from(client);
            Author { client, user, name, via, trace, address, port }
        });
        let life = if let EventKind::Left(_) = what { self.lives.0[place] } else { AccessSummary::default() };
        let bytes = if bytes == HUGE { self.sizes.0[place] } else { bytes.into() };
        KeyEvent { hash, what, at, author, bytes, deadline, life }
    }

    /// If the newest event is for this key hash, its kind and whether it has an author.
    #[inline]
    pub(super) fn newest_about(&self, hash: u64) -> Option<(EventKind, bool)> {
        let newest = self.cores.get(self.newest).filter(|newest| newest.hash == hash)?;
        Some((newest.what, newest.signature != Signature::None))
    }

    /// Adds an event, in place of the oldest if the ring is full.
    #[inline(always)]
    pub(super) fn add(&mut self, event: KeyEvent) {
        if self.cores.len() < self.events_max {
            self.grow();
        } else if self.events_max == 0 {
            return;
        } else {
            self.newest = if self.newest + 1 == self.events_max { 0 } else { self.newest + 1 };
            // The oldest event is no longer in the CPU caches, and unlocking waits for pending stores.
            prefetch::<2>(self.cores.as_ptr().wrapping_add(self.newest + 1));
        }
        self.replace_newest(event);
    }

    #[cold]
    fn grow(&mut self) {
        self.newest = self.cores.len();
        if self.newest == self.cores.capacity() {
            self.cores.reserve_exact(self.newest.max(EVENTS_MIN).min(self.events_max - self.newest));
        }
        self.cores.push(Core {
            hash: 0,
            at: 0,
            deadline: 0,
            bytes: 0,
            what: EventKind::Created,
            signature: Signature::None,
            port: 0,
            address: Ipv4Addr::UNSPECIFIED,
            client: 0,
            user: 0,
            name: 0,
        });
    }

    #[inline(always)]
    pub(super) fn replace_newest(
        &mut self,
        KeyEvent { hash, what, at, author, bytes, deadline, life }: KeyEvent,
    ) {
        let core = &mut self.cores[self.newest];
        *core = Core { hash, at, deadline, what, bytes: bytes as u32, signature: Signature::None, ..*core };
        if bytes >= HUGE.into() {
            std::hint::cold_path();
            core.bytes = HUGE;
            self.sizes.set(self.newest, bytes, self.cores.capacity());
        }
        if let EventKind::Left(_) = what {
            self.lives.set(self.newest, life, self.cores.capacity());
        }
        if let Some(author) = &author {
            self.sign_newest(author);
        }
    }

    #[inline]
    pub(super) fn sign_newest(&mut self, author: &Author) {
        let (Author { client, user, name, via, trace, address, port }, core) =
            (*author, &mut self.cores[self.newest]);
        (core.client, core.user, core.name, core.port) = (client as u32, user, name, port);
        let (bits, client_high) = (address.to_bits(), (client >> 32) as u32);
        if bits >> 32 == 0xffff && u128::from_ne_bytes(trace) | u128::from(client_high) == 0 {
            (core.signature, core.address) = (Signature::InCore(via), Ipv4Addr::from_bits(bits as u32));
        } else {
            std::hint::cold_path();
            core.signature = Signature::InColumn;
            let wide = WideAuthor { trace, address, client_high: client_high.to_ne_bytes(), via };
            self.authors.set(self.newest, Some(wide), self.cores.capacity());
        }
    }
}
