//! Events about `BULK` jobs. The node that runs a job logs them.

use std::net::SocketAddr;

use crate::catalogue;
use crate::changes::ChangeKind;
use crate::event::events;

events! {
    INFO Audit ["database"] ["start"] success "bulk.started"
    "User {user} started bulk {action} job {id} in store {store}" [" for {pattern}"] [" as a dry run{dry_run}"]
    BulkStarted<'a> {
        id: &'a str as "hypercache.bulk.id",
        /// delete or expire.
        action: &'static str as "hypercache.bulk.action",
        /// Redacted like a key.
        pattern: Option<&'a str> as "hypercache.bulk.pattern",
        seconds: Option<u64> as "hypercache.bulk.seconds",
        nx: bool as "hypercache.bulk.nx",
        dry_run: bool as "hypercache.bulk.dry_run",
        store: &'a str as "hypercache.store",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
    }
    changes |it| (!it.dry_run).then(|| {
        let change = ChangeKind::Bulk.of(it.id, &format!("BULK {}", it.action.to_ascii_uppercase()));
        change.in_store(it.store, &format!(" (job {})", it.id)).by(it.client, None, it.user)
    })
    => |_e| catalogue::BULK_RUNNING.of(&[]).increment(1.0);

    INFO Audit ["database"] ["end"] unknown "bulk.ended"
    "Bulk {action} job {id} of user {user} in store {store} ended as {state} after {duration_ns}, with {changed} \
     of {matched} keys changed"
    [" in a dry run{dry_run}"] [": {message}"]
    BulkEnded<'a> {
        id: &'a str as "hypercache.bulk.id",
        /// delete or expire.
        action: &'static str as "hypercache.bulk.action",
        /// Redacted like a key.
        pattern: Option<&'a str> as "hypercache.bulk.pattern",
        dry_run: bool as "hypercache.bulk.dry_run",
        /// One of: done, cancelled, failed.
        state: &'static str as "hypercache.bulk.state",
        matched: u64 as "hypercache.bulk.matched",
        changed: u64 as "hypercache.bulk.changed",
        /// Why it failed.
        message: Option<&'a str> as "error.message",
        duration_ns: u64 as "event.duration",
        store: &'a str as "hypercache.store",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
    } => |e| {
        catalogue::BULK_RUNNING.of(&[]).decrement(1.0);
        catalogue::BULK_JOBS.of(&[e.action, e.state]).increment(1);
    };
}
