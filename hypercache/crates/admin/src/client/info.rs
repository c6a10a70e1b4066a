//! The line that describes one client in `CLIENT LIST`, `CLIENT INFO` and the ACL log.

use std::net::SocketAddr;

use hypercache_command::table::table;
use hypercache_command_dispatch::client::tracking;
use hypercache_session::Client;
use hypercache_session::memory::ClientMemory;
use hypercache_session::topics::Topic;

/// Formats one client for `CLIENT LIST` and `CLIENT INFO`, without a line break.
///
/// The fields and their order follow Redis 7.2, plus `watch` from later versions. Buffers belong to the I/O threads, so
/// a client holds memory only for a partial request and for unsent replies. The arguments of a partial request are in
/// the query buffer, so `argv-mem` is 0.
///
/// go-redis rejects unknown fields, so none may be added. Valkey's `capa` appears only after `CLIENT CAPA`.
pub fn line(client: &Client) -> String {
    let labels = client.labels().clone();
    let text = |label: &Option<Box<str>>| label.as_deref().unwrap_or_default().to_owned();
    let query_bytes = client.traffic().query_bytes;
    let all = table().all();
    let last = usize::from(client.last_command());
    let command = if last == 0 { "NULL".to_owned() } else { all[last.min(all.len() - 1)].lower_name() };
    let store = client.store();
    let ClientMemory { query_free, unsent, mailbox, queued: queued_bytes, total } = client.memory();
    let (waiting, lists) = (unsent + mailbox, usize::from(unsent > 0) + usize::from(mailbox > 0));
    let events = if unsent > 0 { "rw" } else { "r" };
    let (queued, watched) = client.transaction();
    let multi = queued.map_or_else(|| "-1".to_owned(), |queued| queued.to_string());
    let capabilities = if labels.follows_redirects { " capa=r" } else { "" };
    format!(
        "id={} addr={} laddr={} fd=-1 name={} age={} idle={} flags={} db={store} sub={} psub={} ssub={} multi={multi} \
         qbuf={query_bytes} qbuf-free={query_free} argv-mem=0 multi-mem={queued_bytes} rbs=0 rbp=0 obl=0 oll={lists} \
         omem={waiting} tot-mem={total} events={events} \
         cmd={command} user={} redir={} resp={} lib-name={} lib-ver={} watch={watched}{capabilities}",
        client.id,
        shown(client, client.address),
        shown(client, client.local_address),
        text(&labels.name),
        client.since.elapsed().as_secs(),
        client.idle().as_secs(),
        flags(client),
        client.subscriptions.of(Topic::Channel),
        client.subscriptions.of(Topic::Pattern),
        client.subscriptions.of(Topic::Shard),
        client.user().as_deref().unwrap_or_default(),
        tracking::redirection(client.tracking.mode()),
        client.protocol().number(),
        text(&labels.library),
        text(&labels.library_version),
    )
}

/// One of a client's addresses as Redis shows it: `path:0` for the Unix socket.
fn shown(client: &Client, address: SocketAddr) -> String {
    client.unix_socket.get().map_or_else(|| address.to_string(), |path| format!("{path}:0"))
}

/// The letters of the `flags` field.
pub(super) fn flags(client: &Client) -> String {
    let set = [
        (client.is_monitor(), 'O'),
        (client.is_replica(), 'S'),
        (client.subscriptions.any(), 'P'),
        (client.transaction().0.is_some(), 'x'),
        (client.parked().is_some(), 'b'),
        (client.close_reason().is_some(), 'A'),
        (client.tracking.mode().is_some(), 't'),
        (client.tracking.broken(), 'R'),
        (client.tracking.mode().is_some_and(|mode| mode.broadcast), 'B'),
        (client.unix_socket.get().is_some(), 'U'),
        (client.no_evict(), 'e'),
        (client.no_touch(), 'T'),
    ];
    let flags: String = set.into_iter().filter(|(set, _)| *set).map(|(_, letter)| letter).collect();
    if flags.is_empty() { "N".to_owned() } else { flags }
}
