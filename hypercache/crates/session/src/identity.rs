//! The user of a session: its name, and the status that every command checks.

use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_diagnosis_workload::names::USERS;

/// Whether a user's commands need an ACL check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UserStatus {
    /// Restricted by its rules.
    Limited,
    /// May use all commands, keys and channels.
    Unrestricted,
    Deleted,
}

/// The handle to a user that its sessions hold. It outlives changes to the user's rules.
#[derive(Debug)]
pub struct Identity {
    name: Arc<str>,
    number: u32,
    status: AtomicU8,
}

impl Identity {
    /// A new user, without permissions.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            number: USERS.number(name),
            status: AtomicU8::new(UserStatus::Limited as u8),
        }
    }

    /// The identity of the link to a Redis primary, which no ACL rule restricts. No user can have its name.
    pub fn of_primary() -> Arc<Self> {
        let identity = Self::new(hypercache_command::families::why::PRIMARY_USER);
        identity.set_status(UserStatus::Unrestricted);
        Arc::new(identity)
    }

    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// The interned name, which key attribution records.
    pub fn number(&self) -> u32 {
        self.number
    }

    /// Whether ACL checks can be skipped.
    #[inline]
    pub fn is_unrestricted(&self) -> bool {
        self.status.load(Relaxed) == UserStatus::Unrestricted as u8
    }

    pub fn is_gone(&self) -> bool {
        self.status.load(Relaxed) == UserStatus::Deleted as u8
    }

    pub fn set_status(&self, status: UserStatus) {
        self.status.store(status as u8, Relaxed);
    }
}
