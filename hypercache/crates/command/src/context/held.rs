//! The list of a command's locks. Most commands hold one, and reach it several times.

use std::ops::{Deref, DerefMut};

use hypercache_data::keyspace::entry::UnixMillis;

use hypercache_data::keyspace::loan::Loan;

use crate::context::locks::Lock;

#[derive(Default)]
pub(super) enum Held<'a> {
    #[default]
    None,
    One(Lock<'a>),
    /// Any number of locks, and the time that all their shards are known to have, or 0.
    List(Vec<Lock<'a>>, UnixMillis),
    /// The locks of an annex's shards, which are dropped first, and the loans that they hold.
    Lent(Box<(Vec<Lock<'a>>, Vec<Loan<'a>>)>),
}

impl<'a> Held<'a> {
    pub(super) fn with_capacity(locks: usize) -> Self {
        if locks <= 1 { Self::None } else { Self::List(Vec::with_capacity(locks), 0) }
    }

    #[inline]
    pub(super) fn push(&mut self, lock: Lock<'a>) {
        match self {
            Self::List(locks, 0) => locks.push(lock),
            _ => self.insert(self.len(), lock),
        }
    }

    pub(super) fn insert(&mut self, at: usize, lock: Lock<'a>) {
        if matches!(self, Self::None) {
            *self = Self::One(lock);
            return;
        }
        let mut locks = std::mem::take(self).into_list();
        locks.insert(at, lock);
        *self = Self::List(locks, 0);
    }

    /// Sets the time of all shards.
    pub(super) fn set_time(&mut self, now: UnixMillis) {
        self.iter_mut().for_each(|lock| lock.data.set_time(now));
        if let Self::List(_, time) = self {
            *time = now;
        }
    }

    pub(super) fn into_list(self) -> Vec<Lock<'a>> {
        match self {
            Self::None => Vec::new(),
            Self::One(only) => vec![only],
            Self::List(locks, _) => locks,
            Self::Lent(_) => unreachable!("a command with a loan adds no locks"),
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::None;
    }
}

impl<'a> Deref for Held<'a> {
    type Target = [Lock<'a>];

    #[inline]
    fn deref(&self) -> &[Lock<'a>] {
        match self {
            Self::None => &[],
            Self::One(only) => std::slice::from_ref(only),
            Self::List(locks, _) => locks,
            Self::Lent(lent) => &lent.0,
        }
    }
}

impl DerefMut for Held<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Self::Target {
        match self {
            Self::None => &mut [],
            Self::One(only) => std::slice::from_mut(only),
            Self::List(locks, _) => locks,
            Self::Lent(lent) => &mut lent.0,
        }
    }
}
