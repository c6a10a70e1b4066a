//! Limits failed authentication attempts per client address and user.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::authenticator::Refusal;

/// The maximum number of tracked logins. Beyond it, the one whose last failure is oldest is dropped. Names of no user go
/// first, so that inventing names does not restore an allowance.
const LOGINS_MAX: usize = 4096;
/// The number of recent wrong passwords that are remembered per login, to recognize repeats.
const GUESSES_KNOWN: usize = 8;
/// A login regains its full allowance after this long without a failure.
const WINDOW: Duration = Duration::from_secs(60);

/// Counts failures by login: an address and a user name. Other users behind the same NAT or proxy are not affected.
///
/// Only new passwords count. A service that keeps retrying an old password learns nothing, and must not lock
/// out other clients at its address.
#[derive(Debug)]
pub struct Attempts {
    /// The failures allowed per login and window; 0 means unlimited.
    most: AtomicU32,
    any: AtomicBool,
    by_login: Mutex<HashMap<Login, Failures>>,
    /// Randomly keyed, so the stored hashes do not reveal the attempted passwords.
    hasher: RandomState,
}

/// An address, and the hash of a user name.
type Login = (IpAddr, u64);

/// The failed attempts of one login.
#[derive(Debug)]
struct Failures {
    is_user: bool,
    /// The remaining allowance at `since`.
    left: f64,
    since: Instant,
    known: VecDeque<u64>,
}

impl Failures {
    /// The remaining allowance at `now`. It refills completely in one window.
    fn left(&self, most: u32, now: Instant) -> f64 {
        let back = now.saturating_duration_since(self.since).as_secs_f64() / WINDOW.as_secs_f64();
        (self.left + back * f64::from(most)).min(f64::from(most))
    }
}

impl Attempts {
    /// Allows `most` failures per login and minute; 0 means unlimited.
    pub fn new(most: u32) -> Self {
        Self {
            most: most.into(),
            any: AtomicBool::new(false),
            by_login: Mutex::default(),
            hasher: RandomState::new(),
        }
    }

    /// Sets the failures allowed per login and minute; 0 means unlimited.
    pub fn set_most(&self, most: u32) {
        self.most.store(most, Relaxed);
    }

    /// Runs `check` on a guess for `user` from the address `from`, unless that login has used up its allowance.
    ///
    /// # Errors
    /// Those of `check`, or [`Refusal::TooManyFailures`] whether or not the guess is correct.
    pub fn limit<T>(
        &self,
        (from, user): (IpAddr, &[u8]),
        guess: impl Hash,
        now: Instant,
        check: impl FnOnce() -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let most = self.most.load(Relaxed);
        if most == 0 {
            return check();
        }
        let (from, guess) = ((network(from), self.hasher.hash_one(user)), self.hasher.hash_one(guess));
        if self.any.load(Relaxed)
            && let Some(failures) = self.by_login.lock().get(&from)
            && !failures.known.contains(&guess)
            && failures.left(most, now) < 1.0
        {
            return Err(Refusal::TooManyFailures);
        }
        let checked = check();
        if let Some(refusal) = checked.as_ref().err().filter(|refusal| refusal.is_wrong_credentials()) {
            self.note(from, *refusal != Refusal::UnknownUser, guess, most, now);
        }
        checked
    }

    fn note(&self, from: Login, is_user: bool, guess: u64, most: u32, now: Instant) {
        let mut all = self.by_login.lock();
        if all.len() >= LOGINS_MAX && !all.contains_key(&from) {
            all.retain(|_, failures| failures.left(most, now) < f64::from(most));
            let quiet = all.iter().min_by_key(|(_, it)| (it.is_user, it.since)).map(|(login, _)| *login);
            if let Some(quiet) = quiet.filter(|_| all.len() >= LOGINS_MAX) {
                all.remove(&quiet);
            }
        }
        let fresh = || Failures { is_user, left: f64::from(most), since: now, known: VecDeque::new() };
        let failures = all.entry(from).or_insert_with(fresh);
        if !failures.known.contains(&guess) {
            failures.left = (failures.left(most, now) - 1.0).max(0.0);
            failures.since = now;
            failures.known.truncate(GUESSES_KNOWN - 1);
            failures.known.push_front(guess);
        }
        self.any.store(true, Relaxed);
    }
}

/// Groups IPv6 addresses by /64 prefix, because one client usually controls the whole prefix.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));

    fn wrong(attempts: &Attempts, from: IpAddr, guess: &str, now: Instant) -> Refusal {
        attempts.limit::<()>((from, b"app"), guess, now, || Err(Refusal::WrongPassword)).unwrap_err()
    }

    #[test]
    fn an_address_with_too_many_failures_is_refused_without_a_check() {
        let (attempts, start) = (Attempts::new(3), Instant::now());
        for guess in ["a", "b", "c"] {
            assert_eq!(wrong(&attempts, HERE, guess, start), Refusal::WrongPassword);
        }
        let right = |from, now| attempts.limit((from, b"app"), "right", now, || Ok(()));
        assert_eq!(right(HERE, start), Err(Refusal::TooManyFailures));
        assert_eq!(right(IpAddr::from([192, 0, 2, 2]), start), Ok(()));
        // One of the three attempts is restored after a third of the window.
        assert_eq!(right(HERE, start + WINDOW / 4), Err(Refusal::TooManyFailures));
        assert_eq!(right(HERE, start + WINDOW / 2), Ok(()));
        attempts.set_most(0);
        assert_eq!(right(HERE, start), Ok(()));
    }

    #[test]
    fn other_names_neither_share_nor_restore_an_allowance() {
        let (attempts, start) = (Attempts::new(1), Instant::now());
        assert_eq!(wrong(&attempts, HERE, "a", start), Refusal::WrongPassword);
        let later = start + Duration::from_millis(1);
        for name in 0..LOGINS_MAX + 10 {
            let unknown = || Err::<(), _>(Refusal::UnknownUser);
            assert_eq!(attempts.limit((HERE, &name.to_le_bytes()), "a", later, unknown), unknown());
        }
        assert_eq!(attempts.limit((HERE, b"other"), "right", later, || Ok(())), Ok(()));
        assert_eq!(wrong(&attempts, HERE, "b", later), Refusal::TooManyFailures);
    }

    #[test]
    fn repeating_an_old_password_causes_no_lockout() {
        let (attempts, start) = (Attempts::new(3), Instant::now());
        for _ in 0..100 {
            assert_eq!(wrong(&attempts, HERE, "old", start), Refusal::WrongPassword);
        }
        assert_eq!(attempts.limit((HERE, b"app"), "right", start, || Ok(())), Ok(()));
        let unasked = || Err::<(), _>(Refusal::NoPasswordSet);
        for guess in 0..100 {
            assert_eq!(attempts.limit((HERE, b"app"), guess, start, unasked), Err(Refusal::NoPasswordSet));
        }
        assert_eq!(attempts.limit((HERE, b"app"), "right", start, || Ok(())), Ok(()));
    }

    #[test]
    fn ipv6_addresses_are_grouped_by_prefix_and_memory_is_bounded() {
        let (attempts, start) = (Attempts::new(1), Instant::now());
        let address = |network: u128, host: u128| IpAddr::V6(Ipv6Addr::from_bits(network << 64 | host));
        assert_eq!(wrong(&attempts, address(1, 1), "a", start), Refusal::WrongPassword);
        assert_eq!(wrong(&attempts, address(1, 2), "b", start), Refusal::TooManyFailures);
        for network in 2..10_000 {
            wrong(&attempts, address(network, 1), "a", start + Duration::from_millis(1));
        }
        assert_eq!(attempts.by_login.lock().len(), LOGINS_MAX);
        assert_eq!(wrong(&attempts, address(9_999, 2), "b", start), Refusal::TooManyFailures);
    }
}
