//! The set of users.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use hypercache_session::identity::{Identity, UserStatus};
use parking_lot::RwLock;

use crate::acl::Account;
use crate::acl::account::RuleError;
use crate::acl::password::Hash;
use crate::authenticator::DEFAULT_USER;

/// An immutable snapshot of a user.
#[derive(Debug)]
pub struct User {
    /// The identity that the user's sessions hold.
    pub identity: Arc<Identity>,
    /// Its rules.
    pub account: Account,
    line: OnceLock<Vec<u8>>,
    encoded: OnceLock<Vec<u8>>,
}

impl User {
    /// Its line in `ACL LIST` and in the ACL file.
    pub fn line(&self) -> &[u8] {
        self.line
            .get_or_init(|| [b"user ", self.identity.name().as_bytes(), b" ", &self.account.text()].concat())
    }

    /// As `Account::encode`.
    pub fn encoded(&self) -> &[u8] {
        self.encoded.get_or_init(|| self.account.encode())
    }
}

/// A snapshot of all users, by name.
pub type Everyone = BTreeMap<Arc<str>, Arc<User>>;

/// The node's users. The default user always exists.
#[derive(Debug, Default)]
pub struct Users {
    state: RwLock<State>,
    revision: AtomicU64,
    all_channels: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// Changed in place, unless a snapshot is in use.
    everyone: Arc<Everyone>,
    /// See `Users::holder`. Built on first use after a change.
    holders: OnceLock<HashMap<Hash, Option<Arc<User>>>>,
}

/// A user before and after a change.
pub struct Changed {
    /// The user before the change. `None` if it is new, or if its sessions were logged out.
    pub before: Option<Arc<User>>,
    /// The user after the change.
    pub after: Arc<User>,
}

/// New rules for a user, who need not exist yet.
pub struct Update {
    /// The user's name.
    pub name: String,
    /// The rules.
    pub account: Account,
    /// Whether the user's sessions must authenticate again.
    pub logs_out: bool,
}

impl Users {
    /// Starts with only the default user.
    pub fn new(default: Account) -> Self {
        let users = Self::default();
        users.put(DEFAULT_USER, default);
        users
    }

    /// Increases after each change to a user's rules.
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Acquire)
    }

    /// All users.
    pub fn everyone(&self) -> Arc<Everyone> {
        Arc::clone(&self.state.read().everyone)
    }

    /// Finds a user by name.
    pub fn find(&self, name: &[u8]) -> Option<Arc<User>> {
        self.state.read().everyone.get(std::str::from_utf8(name).ok()?).cloned()
    }

    /// The enabled user, other than the default user, that has this password. `None` unless there is exactly
    /// one.
    pub fn holder(&self, password: &[u8]) -> Option<Arc<User>> {
        let state = self.state.read();
        let holders = state.holders.get_or_init(|| {
            let mut holders = HashMap::new();
            for (_, user) in
                state.everyone.iter().filter(|(name, it)| ***name != *DEFAULT_USER && it.account.is_enabled())
            {
                for hash in &user.account.passwords {
                    holders
                        .entry(hash.clone())
                        .and_modify(|only| *only = None)
                        .or_insert(Some(Arc::clone(user)));
                }
            }
            holders
        });
        // The map has a random key, so the time of a lookup reveals nothing about a password.
        holders.get(&Hash::of(password))?.clone()
    }

    /// The default user.
    pub fn default_user(&self) -> Arc<User> {
        self.find(DEFAULT_USER.as_bytes()).expect("it cannot be deleted")
    }

    /// A session's user. Falls back to the default user if the session has none or its user was deleted.
    pub fn of(&self, identity: Option<&Arc<Identity>>) -> Arc<User> {
        let found = identity.filter(|is| !is.is_gone()).and_then(|is| self.find(is.name().as_bytes()));
        found.unwrap_or_else(|| self.default_user())
    }

    /// Whether new users are allowed all channels: `acl-pubsub-default`.
    pub fn all_channels(&self) -> bool {
        self.all_channels.load(Relaxed)
    }

    /// Sets whether new users are allowed all channels.
    pub fn set_all_channels(&self, all: bool) {
        self.all_channels.store(all, Relaxed);
    }

    /// For tests: applies these rules to a user, creating the user if necessary.
    pub fn change(&self, name: &str, rules: &[&[u8]]) -> Result<Changed, RuleError> {
        let all_channels = self.all_channels();
        let mut account =
            self.find(name.as_bytes()).map_or_else(|| Account::new(all_channels), |it| it.account.clone());
        account.apply_all(rules, all_channels)?;
        Ok(self.put(name, account))
    }

    fn put(&self, name: &str, account: Account) -> Changed {
        self.update(vec![Update { name: name.to_owned(), account, logs_out: false }], &BTreeSet::new())
            .remove(0)
    }

    /// Atomically deletes the users in `remove`, which must not include the default user, and applies
    /// `updates`.
    pub fn update(&self, updates: Vec<Update>, remove: &BTreeSet<Arc<str>>) -> Vec<Changed> {
        // A command that sees a new status waits for this lock before it reads the rules.
        let mut state = self.state.write();
        state.holders.take();
        let everyone = Arc::make_mut(&mut state.everyone);
        let mut gone: Vec<Arc<User>> = remove.iter().filter_map(|name| everyone.remove(name)).collect();
        let mut changes = Vec::new();
        for Update { name, account, logs_out } in updates {
            let mut before = everyone.get(name.as_str()).cloned();
            gone.extend(before.take_if(|_| logs_out));
            let identity = before
                .as_ref()
                .map_or_else(|| Arc::new(Identity::new(&name)), |user| Arc::clone(&user.identity));
            identity.set_status(if account.is_unrestricted() {
                UserStatus::Unrestricted
            } else {
                UserStatus::Limited
            });
            let after = Arc::new(User { identity, account, line: OnceLock::new(), encoded: OnceLock::new() });
            everyone.insert(Arc::clone(after.identity.name()), Arc::clone(&after));
            changes.push(Changed { before, after });
        }
        gone.iter().for_each(|user| user.identity.set_status(UserStatus::Deleted));
        self.revision.fetch_add(1, Release);
        changes
    }

    /// Replaces all users, and returns the previous ones except the default user. The default user keeps its
    /// rules unless `accounts` has new ones. The caller excludes other changes.
    pub fn replace(&self, accounts: Vec<(String, Account)>) -> Everyone {
        let mut gone = Everyone::clone(&self.everyone());
        gone.remove(DEFAULT_USER);
        let updates = accounts.into_iter().map(|(name, account)| Update { name, account, logs_out: false });
        self.update(updates.collect(), &gone.keys().cloned().collect());
        gone
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_status_follows_the_rules() {
        let users = Users::new(Account::unrestricted());
        let default = users.default_user();
        assert!(default.identity.is_unrestricted());
        let eve = users.change("eve", &[b"on", b"+@all", b"~*", b"&*"]).unwrap().after;
        assert!(eve.identity.is_unrestricted());
        let limited = users.change("eve", &[b"-get"]).unwrap();
        assert!(!eve.identity.is_unrestricted() && Arc::ptr_eq(&eve.identity, &limited.after.identity));
        assert!(users.change("eve", &[b"+@all", b"nonsense"]).is_err());
        assert_eq!(users.find(b"eve").unwrap().account, limited.after.account);
        users.update(Vec::new(), &["eve".into()].into());
        assert!(eve.identity.is_gone());
        assert_eq!(&**users.of(Some(&eve.identity)).identity.name(), DEFAULT_USER);
    }

    #[test]
    fn replacing_keeps_the_default_user_for_its_sessions() {
        let users = Users::new(Account::unrestricted());
        let (default, eve) = (users.default_user(), users.change("eve", &[]).unwrap().after);
        let gone = users.replace(vec![("bob".to_owned(), Account::new(false))]);
        assert_eq!(gone.len(), 1);
        assert!(eve.identity.is_gone() && users.find(b"eve").is_none() && users.find(b"bob").is_some());
        assert!(Arc::ptr_eq(&default.identity, &users.default_user().identity));
        assert!(default.identity.is_unrestricted());
    }
}
