//! The set of users.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

use arc_swap::ArcSwap;
use hypercache_session::identity::{Identity, UserStatus};
use parking_lot::Mutex;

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
}

/// A snapshot of all users, by name.
pub type Everyone = BTreeMap<Arc<str>, Arc<User>>;

/// The node's users. Reads take no lock. The default user always exists.
#[derive(Debug)]
pub struct Users {
    everyone: ArcSwap<Everyone>,
    revision: AtomicU64,
    changing: Mutex<()>,
    all_channels: AtomicBool,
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
        let user = Arc::new(User { identity: Arc::new(Identity::new(DEFAULT_USER)), account: default });
        let everyone = BTreeMap::from([(Arc::clone(user.identity.name()), Arc::clone(&user))]);
        let users = Self {
            everyone: ArcSwap::default(),
            revision: AtomicU64::default(),
            changing: Mutex::default(),
            all_channels: AtomicBool::new(false),
        };
        users.show(everyone, &[user]);
        users
    }

    /// Publishes a change. The new rules become visible before any user is marked unrestricted.
    fn show(&self, everyone: Everyone, changed: &[Arc<User>]) {
        // Checks of previously unrestricted users now look up their rules, and so find the new ones.
        changed.iter().for_each(|user| user.identity.set_status(UserStatus::Limited));
        self.everyone.store(Arc::new(everyone));
        self.revision.fetch_add(1, Release);
        for user in changed.iter().filter(|user| user.account.is_unrestricted()) {
            user.identity.set_status(UserStatus::Unrestricted);
        }
    }

    /// Increases after each change to a user's rules.
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Acquire)
    }

    /// All users.
    pub fn everyone(&self) -> Arc<Everyone> {
        self.everyone.load_full()
    }

    /// Finds a user by name.
    pub fn find(&self, name: &[u8]) -> Option<Arc<User>> {
        self.everyone.load().get(std::str::from_utf8(name).ok()?).cloned()
    }

    /// The enabled user, other than the default user, that has this password. `None` unless there is exactly
    /// one.
    pub fn holder(&self, password: &[u8]) -> Option<Arc<User>> {
        let (hash, everyone) = (Hash::of(password), self.everyone.load());
        // The search continues after the first match, so timing does not reveal its position.
        let mut holders = everyone.values().filter(|user| {
            let holds = user.account.has(&hash) && user.account.is_enabled();
            holds && **user.identity.name() != *DEFAULT_USER
        });
        let first = holders.next().cloned();
        if holders.next().is_some() { None } else { first }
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

    /// Applies these rules to a user atomically, creating the user if necessary.
    pub fn change(&self, name: &str, rules: &[&[u8]]) -> Result<Changed, RuleError> {
        let _changing = self.changing.lock();
        let mut everyone = Everyone::clone(&self.everyone.load());
        let before = everyone.get(name).cloned();
        let all_channels = self.all_channels();
        let (identity, mut account) = match &before {
            Some(user) => (Arc::clone(&user.identity), user.account.clone()),
            None => (Arc::new(Identity::new(name)), Account::new(all_channels)),
        };
        account.apply_all(rules, all_channels)?;
        let after = Arc::new(User { identity, account });
        everyone.insert(Arc::clone(after.identity.name()), Arc::clone(&after));
        self.show(everyone, &[Arc::clone(&after)]);
        Ok(Changed { before, after })
    }

    /// Atomically deletes the users in `remove`, which must not include the default user, and applies
    /// `updates`.
    pub fn update(&self, updates: Vec<Update>, remove: &BTreeSet<Arc<str>>) -> Vec<Changed> {
        let _changing = self.changing.lock();
        let mut everyone = Everyone::clone(&self.everyone.load());
        let mut gone: Vec<Arc<User>> = remove.iter().filter_map(|name| everyone.remove(name)).collect();
        let mut changes = Vec::new();
        for Update { name, account, logs_out } in updates {
            let mut before = everyone.get(name.as_str()).cloned();
            gone.extend(before.take_if(|_| logs_out));
            let identity = before
                .as_ref()
                .map_or_else(|| Arc::new(Identity::new(&name)), |user| Arc::clone(&user.identity));
            let after = Arc::new(User { identity, account });
            everyone.insert(Arc::clone(after.identity.name()), Arc::clone(&after));
            changes.push(Changed { before, after });
        }
        gone.iter().for_each(|user| user.identity.set_status(UserStatus::Deleted));
        self.show(everyone, &changes.iter().map(|changed| Arc::clone(&changed.after)).collect::<Vec<_>>());
        changes
    }

    /// Deletes a user and returns whether it did. The default user cannot be deleted.
    pub fn delete(&self, name: &[u8]) -> bool {
        let _changing = self.changing.lock();
        let mut everyone = Everyone::clone(&self.everyone.load());
        let known = std::str::from_utf8(name).ok().filter(|name| *name != DEFAULT_USER);
        let Some(user) = known.and_then(|name| everyone.remove(name)) else { return false };
        self.everyone.store(Arc::new(everyone));
        user.identity.set_status(UserStatus::Deleted);
        true
    }

    /// Replaces all users, and returns the previous ones except the default user. The default user keeps its
    /// rules unless `accounts` or `default` provides new ones.
    pub fn replace(&self, accounts: Vec<(String, Account)>, default: Option<Account>) -> Vec<Arc<User>> {
        let _changing = self.changing.lock();
        let old = self.everyone();
        let kept = &self.default_user();
        let mut everyone = Everyone::new();
        let fallback = default.unwrap_or_else(|| kept.account.clone());
        let accounts = std::iter::once((DEFAULT_USER.to_owned(), fallback)).chain(accounts);
        for (name, account) in accounts {
            let identity = if name == DEFAULT_USER {
                Arc::clone(&kept.identity)
            } else {
                Arc::new(Identity::new(&name))
            };
            everyone.insert(Arc::clone(identity.name()), Arc::new(User { identity, account }));
        }
        let changed: Vec<_> = everyone.values().cloned().collect();
        self.show(everyone, &changed);
        let gone: Vec<_> =
            old.values().filter(|user| **user.identity.name() != *DEFAULT_USER).cloned().collect();
        gone.iter().for_each(|user| user.identity.set_status(UserStatus::Deleted));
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
        assert!(users.delete(b"eve") && !users.delete(b"eve") && !users.delete(b"default"));
        assert!(eve.identity.is_gone());
        assert_eq!(&**users.of(Some(&eve.identity)).identity.name(), DEFAULT_USER);
    }

    #[test]
    fn replacing_keeps_the_default_user_for_its_sessions() {
        let users = Users::new(Account::unrestricted());
        let (default, eve) = (users.default_user(), users.change("eve", &[]).unwrap().after);
        let gone = users.replace(vec![("bob".to_owned(), Account::new(false))], None);
        assert_eq!(gone.len(), 1);
        assert!(eve.identity.is_gone() && users.find(b"eve").is_none() && users.find(b"bob").is_some());
        assert!(Arc::ptr_eq(&default.identity, &users.default_user().identity));
        assert!(default.identity.is_unrestricted());
    }
}
