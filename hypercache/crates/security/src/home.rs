//! A user who may not use database 0 starts in another store, its *home*.
//!
//! A connection that has selected no store moves to its user's home when it loses its store, because a pool would never
//! replace it.

use std::sync::Arc;

use hypercache_command::Command;
use hypercache_command::spec::{Run, SessionCommand};
use hypercache_resp::{Args, OwnedArgs};
use hypercache_session::identity::Identity;
use hypercache_session::pubsub::notifications::Reach;
use hypercache_session::session::Choice;
use hypercache_session::{Client, CloseReason, Session};
use hypercache_store::{Registry, Selected, Store};

use crate::Authenticator;
use crate::acl::stores::Stores;
use crate::acl::{Account, Selector};

/// Where a user starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Home {
    /// The user may use database 0.
    Default,
    Store(Selected),
    /// A numbered database that does not exist yet.
    Unused(usize),
    /// None of the user's stores exists.
    Missing,
}

impl Account {
    /// The selectors that decide which stores are the user's. One without keys, like an unused root selector, allows all
    /// stores by default, so it counts only if there is no other.
    pub fn data_selectors(&self) -> impl Iterator<Item = &Selector> {
        let is_keyless = !self.selectors().iter().any(Selector::has_key_rule);
        self.selectors().iter().filter(move |selector| is_keyless || selector.has_key_rule())
    }

    pub(crate) fn may_use(&self, store: Option<&Store>) -> bool {
        self.data_selectors().any(|it| store.map_or(it.allows_all_stores(), |store| it.allows_store(store)))
    }

    fn home(&self, registry: &Registry) -> Home {
        if self.may_use(registry.get(0)) {
            return Home::Default;
        }
        // A later selector may grant another team's store, which must not stand in for a missing one.
        let first = self.data_selectors().map(|it| &it.stores).find(|stores| **stores != Stores::NONE);
        match first.and_then(|stores| stores.indexes(registry).min()) {
            Some(index) => registry.get(index).map_or(Home::Unused(index), |it| Home::Store(it.selected())),
            None => Home::Missing,
        }
    }
}

impl Authenticator {
    /// Where a user starts now.
    pub fn home(&self, user: Option<&Arc<Identity>>) -> Home {
        let registry = self.registry().filter(|_| !user.is_some_and(|user| user.is_unrestricted()));
        registry.map_or(Home::Default, |registry| self.users.of(user).account.home(registry))
    }

    /// Changes a session's user. A store that the client has selected stays selected, unless the user has a home and may
    /// not use that store.
    pub fn log_in(&self, session: &mut Session, user: Arc<Identity>) {
        let (home, rules) = (self.home(Some(&user)), self.users.of(Some(&user)));
        session.set_user(Some(user));
        let selected = self.registry().and_then(|registry| registry.selected(session.selected()));
        if session.choice == Choice::Client && (home == Home::Default || rules.account.may_use(selected)) {
            return;
        }
        match home {
            // `EXEC` has locked the keys of the present store.
            _ if session.in_transaction => {}
            Home::Default => move_to(session, Selected::DEFAULT),
            Home::Store(store) => move_to(session, store),
            Home::Unused(_) | Home::Missing => {}
        }
        session.choice = Choice::Open;
    }

    /// Moves a session that has selected no store to its user's home. Returns a home that the session cannot enter yet:
    /// it does not exist, or the session has commands to forward first.
    pub(crate) fn follow_home(&self, session: &mut Session, is_loading: &dyn Fn() -> bool) -> Option<Home> {
        let registry = self.registry().filter(|_| session.choice != Choice::Client)?;
        let current = Choice::Home(self.users.revision() + registry.epoch());
        let selected = registry.selected(session.selected());
        if session.choice == current && selected.is_some()
            || session.transaction.is_some()
            || session.watched.is_some()
            || session.routing.remote.is_some()
        {
            return None;
        }
        match self.home(session.user.as_ref()) {
            // More rights do not take a connection away from its data.
            Home::Default => {}
            _ if session.choice != Choice::Open
                && self.users.of(session.user.as_ref()).account.may_use(selected) => {}
            Home::Store(store) if session.routing.outbox.is_none() => move_to(session, store),
            home => return Some(home),
        }
        // A store with a lower index may still be loaded.
        session.choice = if is_loading() { Choice::Open } else { current };
        None
    }

    /// The command that `SELECT 0` stands for, if the user has a home. Clients send it to get the state of a new
    /// connection.
    #[inline]
    pub fn select_home(&self, command: &Command, args: Args<'_>, session: &Session) -> Option<OwnedArgs> {
        let is_select = matches!(command.spec.run, Run::Session(SessionCommand::Select));
        if !is_select || args.len() != 2 || &args[1] != b"0" {
            return None;
        }
        match self.home(session.user.as_ref()) {
            Home::Store(Selected { index, .. }) | Home::Unused(index) => Some(select(index)),
            Home::Default | Home::Missing => None,
        }
    }

    /// Which keyspace notifications of a store a subscriber gets.
    pub fn reach(&self, client: &Client, index: usize) -> Reach {
        let user = client
            .user()
            .map_or_else(|| Some(self.users.default_user()), |it| self.users.find(it.as_bytes()));
        match user.zip(self.registry()).filter(|(user, registry)| user.account.may_use(registry.get(index))) {
            None => Reach::Denied,
            Some((user, registry)) => match user.account.home(registry) {
                Home::Store(home) if home.index == index => Reach::Home,
                _ => Reach::Allowed,
            },
        }
    }
}

pub(crate) fn select(index: usize) -> OwnedArgs {
    OwnedArgs::new(["SELECT", &index.to_string()])
}

fn move_to(session: &mut Session, store: Selected) {
    if session.selected() != store && session.client.tracking.mode().is_some() {
        // The client has cached the values of another store.
        session.client.disconnect(CloseReason::Killed);
    }
    session.select(store);
}
