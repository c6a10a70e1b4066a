//! A client's `CLIENT TRACKING` options.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};

/// The options of `CLIENT TRACKING ON`.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Mode {
    /// The ID of the client that receives the invalidations, or 0 for the client itself.
    pub redirect: u64,
    /// `BCAST`: tracks all keys with certain prefixes, whether or not the client has read them.
    pub broadcast: bool,
    /// `OPTIN`: tracks only reads after `CLIENT CACHING YES`.
    pub opt_in: bool,
    /// `OPTOUT`: tracks all reads except after `CLIENT CACHING NO`.
    pub opt_out: bool,
    /// `NOLOOP`: skips the client's own changes.
    pub no_loop: bool,
}

const ON: u8 = 1;
const BROADCAST: u8 = 1 << 1;
const OPT_IN: u8 = 1 << 2;
const OPT_OUT: u8 = 1 << 3;
const NO_LOOP: u8 = 1 << 4;
const CACHING: u8 = 1 << 5;
const BROKEN: u8 = 1 << 6;
const TARGET: u8 = 1 << 7;

/// A client's tracking mode. Any thread may read it; only `Tracking` and the client's own connection change it.
#[derive(Debug, Default)]
pub struct ClientTracking {
    flags: AtomicU8,
    redirect: AtomicU64,
}

impl ClientTracking {
    #[inline]
    fn has(&self, flag: u8) -> bool {
        self.flags.load(Relaxed) & flag != 0
    }

    fn change(&self, flag: u8, on: bool) {
        if on {
            self.flags.fetch_or(flag, Relaxed);
        } else {
            self.flags.fetch_and(!flag, Relaxed);
        }
    }

    /// None if tracking is off.
    pub fn mode(&self) -> Option<Mode> {
        self.has(ON).then(|| Mode {
            redirect: self.redirect.load(Relaxed),
            broadcast: self.has(BROADCAST),
            opt_in: self.has(OPT_IN),
            opt_out: self.has(OPT_OUT),
            no_loop: self.has(NO_LOOP),
        })
    }

    /// Whether the client's current read is tracked.
    #[inline]
    pub fn remembers(&self) -> bool {
        let flags = self.flags.load(Relaxed);
        let chosen = |flag: u8| flags & flag != 0;
        // `CLIENT CACHING` inverts the mode's default.
        let wanted = if chosen(OPT_IN) { chosen(CACHING) } else { !chosen(OPT_OUT) || !chosen(CACHING) };
        chosen(ON) && !chosen(BROADCAST) && wanted
    }

    /// Whether it can receive invalidations, its own or redirected ones.
    #[inline]
    pub fn receives_invalidations(&self) -> bool {
        self.has(ON | TARGET)
    }

    /// Whether `CLIENT CACHING` applies to the next command.
    #[inline]
    pub fn caching(&self) -> bool {
        self.has(CACHING)
    }

    #[inline]
    pub fn set_caching(&self, on: bool) {
        if self.has(CACHING) != on {
            self.change(CACHING, on);
        }
    }

    /// Whether its redirect target has disconnected.
    pub fn broken(&self) -> bool {
        self.has(BROKEN)
    }

    pub(crate) fn set_broken(&self) {
        self.change(BROKEN, true);
    }

    /// Whether another client's messages are redirected to it.
    pub fn is_target(&self) -> bool {
        self.has(TARGET)
    }

    pub(crate) fn set_target(&self) {
        self.change(TARGET, true);
    }

    /// None turns tracking off.
    pub fn set(&self, mode: Option<Mode>) {
        let target = self.flags.load(Relaxed) & TARGET;
        let Some(mode) = mode else {
            self.flags.store(target, Relaxed);
            return;
        };
        self.redirect.store(mode.redirect, Relaxed);
        let caching = self.flags.load(Relaxed) & CACHING;
        let chosen = [
            (mode.broadcast, BROADCAST),
            (mode.opt_in, OPT_IN),
            (mode.opt_out, OPT_OUT),
            (mode.no_loop, NO_LOOP),
        ];
        let flags =
            chosen.into_iter().filter(|(chosen, _)| *chosen).fold(ON, |flags, (_, flag)| flags | flag);
        self.flags.store(flags | caching | target, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mode_decides_which_reads_are_tracked() {
        let tracking = ClientTracking::default();
        assert!(!tracking.remembers() && tracking.mode().is_none());
        let plain = Mode { redirect: 7, no_loop: true, ..Mode::default() };
        tracking.set(Some(plain));
        assert!(tracking.remembers());
        assert_eq!(tracking.mode(), Some(plain));
        tracking.set(Some(Mode { broadcast: true, ..Mode::default() }));
        assert!(!tracking.remembers());
        tracking.set(Some(Mode { opt_in: true, ..Mode::default() }));
        assert!(!tracking.remembers());
        tracking.set_caching(true);
        assert!(tracking.remembers());
        tracking.set(None);
        assert!(!tracking.caching());
        tracking.set(Some(Mode { opt_out: true, ..Mode::default() }));
        assert!(tracking.remembers());
        tracking.set_caching(true);
        assert!(!tracking.remembers());
    }
}
