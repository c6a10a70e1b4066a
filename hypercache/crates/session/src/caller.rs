//! The client context of a data command.

use std::sync::Arc;

use hypercache_data::keyspace::journal::{Author, Via};
use hypercache_store::Selected;

use crate::Client;

/// The client on whose behalf a data command runs, and its permissions.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub client: &'a Client,
    pub store: Selected,
    pub via: Via,
    /// The interned user name, or 0 for none.
    pub user: u32,
    /// The request's trace ID, or 0 for none.
    pub trace: u128,
    /// Whether the user has all permissions, and may therefore see other clients' identities, as in `CLIENT LIST`.
    pub unrestricted: bool,
    /// The buffer that holds the command, if the command is large.
    pub arrival: Option<&'a Arc<Vec<u8>>>,
    /// Whether reads may be served from a replica.
    pub reads_replicas: bool,
    /// Whether the client is the link to a Redis primary.
    pub is_primary: bool,
}

impl Caller<'_> {
    /// The attribution that is recorded with each key that the caller changes.
    #[inline(always)]
    pub fn author(&self) -> Author {
        let mut author = Author::new(self.client.id, self.client.address, self.via, self.trace);
        (author.user, author.name) = (self.user, self.client.name_number());
        author
    }
}
