//! Writes the audit events of commands that affect all clients and have no event of their own.

use hypercache_command::Call;
use hypercache_command::spec::Flags;
use hypercache_session::Session;
use hypercache_store::Registry;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::{KeysFlushed, ServerChanged};

/// Audits a successful command that has no keys.
#[inline(never)]
pub(super) fn executed(call: &Call<'_>, session: &Session, changes: u32, registry: Option<&Registry>) {
    let (name, flags) = (call.command.name.as_str(), call.command.spec.flags);
    if !flags.has_any(Flags::AUDITED.and(Flags::FLUSHES)) {
        return;
    }
    let (user, client) = (session.user_name().unwrap_or_default(), session.client.address);
    let client_name = session.client.labels().short_name().map(str::to_owned);
    let client_name = client_name.as_deref();
    if flags.has(Flags::FLUSHES) {
        let database = (!flags.has(Flags::EVERY_STORE)).then(|| session.store.to_string());
        // A flush counts one change per key.
        let keys =
            if registry.is_some_and(|it| it.following.covers(session.store)) { 0 } else { changes.into() };
        KeysFlushed { command: name, database: database.as_deref(), keys, user, client, client_name }.emit();
    } else {
        ServerChanged { command: &name.replace('|', " "), user, client, client_name }.emit();
    }
}
