//! `MONITOR`: sends a line about every executed command to each monitoring client.

use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use hashbrown::HashMap;
use hypercache_base::epoch::since_epoch;
use hypercache_base::quoting::quote;
use hypercache_command::names::with_name;
use hypercache_command::spec::{Flags, Run};
use hypercache_command::{Command, Names};
use hypercache_resp::Args;
use parking_lot::RwLock;

use crate::Client;

/// Where a command came from.
#[derive(Debug, Clone, Copy)]
pub enum Origin {
    Resp(SocketAddr),
    Http(SocketAddr),
    Script,
}

type SendLine = dyn Fn(&Command, usize, Origin, &[u8]) + Send + Sync;

/// Passes a line to the monitors of other nodes, given its command, store and origin.
#[derive(derive_more::Debug)]
#[debug("Mirror")]
pub struct Mirror(pub Box<SendLine>);

#[derive(Debug, Default)]
pub struct Monitors {
    count: AtomicUsize,
    /// Whether another node wants the lines.
    is_mirrored: AtomicBool,
    mirror: OnceLock<Mirror>,
    clients: RwLock<HashMap<u64, Arc<Client>>>,
    names: Names,
}

impl Monitors {
    /// The lines show a renamed command under its name in `names`.
    pub fn new(names: Names) -> Self {
        Self { names, ..Self::default() }
    }

    /// Whether a client monitors, here or on another node.
    #[inline]
    pub fn any(&self) -> bool {
        self.count.load(Relaxed) > 0 || self.is_mirrored.load(Relaxed)
    }

    /// Sets where lines go while another node wants them.
    pub fn mirror_to(&self, mirror: Mirror) {
        self.mirror.get_or_init(|| mirror);
    }

    /// Sets whether another node wants the lines.
    pub fn set_mirrored(&self, is_mirrored: bool) {
        self.is_mirrored.store(is_mirrored, Relaxed);
    }

    pub fn count(&self) -> usize {
        self.count.load(Relaxed)
    }

    fn set(&self, client: &Arc<Client>, monitors: bool) {
        let mut clients = self.clients.write();
        let _ =
            if monitors { clients.insert(client.id, Arc::clone(client)) } else { clients.remove(&client.id) };
        self.count.store(clients.len(), Relaxed);
        client.set_monitor(monitors);
    }

    /// Sends the monitors a command that has run in `store`, or a script that is about to run. Admin commands are
    /// skipped.
    #[cold]
    pub fn show(&self, command: &Command, args: Args<'_>, store: usize, origin: Origin) {
        let flags = command.spec.flags;
        // Redis flags scripts as `SKIP_MONITOR` because they report themselves, before the commands that they call.
        let skips = flags.has(Flags::SKIP_MONITOR) && !matches!(command.spec.run, Run::Script(_));
        if skips || flags.has(Flags::ADMIN) {
            return;
        }
        let now = since_epoch(SystemTime::now());
        let renamed = self.names.new_name(&args[0]).map(|name| with_name(name.as_bytes(), args));
        let line = line(now, command, renamed.as_ref().map_or(args, |renamed| renamed.view()), store, origin);
        self.deliver(line.as_bytes());
        if let Some(Mirror(send)) = self.mirror.get().filter(|_| self.is_mirrored.load(Relaxed)) {
            send(command, store, origin, line.as_bytes());
        }
    }

    /// Sends a line to this node's monitors.
    pub fn deliver(&self, line: &[u8]) {
        for client in self.clients.read().values() {
            client.deliver(line);
        }
    }
}

/// Registers a client as a monitor until it is dropped.
#[derive(Debug)]
pub struct Monitoring {
    monitors: Arc<Monitors>,
    client: Arc<Client>,
}

impl Monitoring {
    pub fn begin(monitors: &Arc<Monitors>, client: &Arc<Client>) -> Self {
        monitors.set(client, true);
        Self { monitors: Arc::clone(monitors), client: Arc::clone(client) }
    }
}

impl Drop for Monitoring {
    fn drop(&mut self) {
        self.monitors.set(&self.client, false);
    }
}

/// Formats a command as a RESP simple string. Arguments are escaped, so they cannot forge another line.
fn line(now: Duration, command: &Command, args: Args<'_>, store: usize, origin: Origin) -> String {
    let mut line = String::with_capacity(args.extent() + 64);
    // Writing to memory does not fail.
    let _written =
        write!(line, "+{}.{:06} [{store} ", now.as_secs(), now.subsec_micros()).and(match origin {
            Origin::Resp(address) => write!(line, "{address}]"),
            Origin::Http(address) => write!(line, "http:{address}]"),
            Origin::Script => write!(line, "lua]"),
        });
    for argument in command.spec.secrets.redact(args) {
        line.push(' ');
        quote(&argument, &mut line);
    }
    line.push_str("\r\n");
    line
}

#[cfg(test)]
mod tests {
    use hypercache_command::table::table;
    use hypercache_resp::OwnedArgs;

    use super::*;

    #[test]
    fn a_line_shows_the_origin_and_the_redacted_command() {
        let here = SocketAddr::from(([127, 0, 0, 1], 7));
        let now = Duration::new(12, 34_000);
        let of = |parts: &[&[u8]], origin| {
            let args = OwnedArgs::new(parts);
            line(now, table().resolve(args.view()), args.view(), 3, origin)
        };
        assert_eq!(
            of(&[b"set", b"a\"\\b\r\n\t\x07\x08", b"\x00\xff~ "], Origin::Resp(here)),
            "+12.000034 [3 127.0.0.1:7] \"set\" \"a\\\"\\\\b\\r\\n\\t\\a\\b\" \"\\x00\\xff~ \"\r\n"
        );
        assert_eq!(
            of(&[b"AUTH", b"x"], Origin::Http(here)),
            "+12.000034 [3 http:127.0.0.1:7] \"AUTH\" \"(redacted)\"\r\n"
        );
        assert_eq!(of(&[b"PING"], Origin::Script), "+12.000034 [3 lua] \"PING\"\r\n");
    }
}
