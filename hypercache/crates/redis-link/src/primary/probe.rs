//! Finds out what a replica can load. The handshake does not include that, so the node queries the replica's own port,
//! and uses the operator's settings for what it cannot learn there.
//!
//! A wrong guess is costly. A Redis exits if its RDB file has an unknown module type or database, and skips a command
//! of the stream that it does not know.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use hypercache_config::ServerAddress;
use hypercache_resp::frame::Frame;
use hypercache_store::feed::Capabilities;

use crate::primary::Options;
use crate::resp_client::{Connection, Server};

const TIMEOUT: Duration = Duration::from_secs(1);

/// What the operator says about replicas that cannot be asked.
#[derive(Debug, Clone, Copy)]
pub struct Assumptions {
    /// One of `SERVERS`.
    pub server: &'static str,
    /// Whether the replicas have the JSON module.
    pub json: bool,
    /// The replicas' `databases` parameter.
    pub databases: usize,
}

impl Assumptions {
    /// The values of `redis-replica-server`.
    pub const SERVERS: [&'static str; 4] = ["auto", "redis-7.0", "redis-7.4", "valkey-9"];
}

impl Default for Assumptions {
    fn default() -> Self {
        Self { server: "auto", json: false, databases: 16 }
    }
}

/// What is known or assumed about one replica.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(super) struct Profile {
    /// The replica is a HyperCache node.
    pub is_node: bool,
    /// The replica is older than Redis 7.0.
    pub is_too_old: bool,
    /// The replica reads hash field TTLs in the format of Valkey 9, and not in the format of Redis 7.4.
    pub is_valkey: bool,
    /// Whether the replica supports hash field TTLs, if that is known.
    pub field_ttls: Option<bool>,
    pub json: bool,
    pub databases: usize,
}

/// The answers of the server on the replica's port.
#[derive(Default)]
struct Answers {
    /// The server has shown that it is a replica that waits for its primary. Otherwise it needs a password, and may be
    /// another server.
    is_identified: bool,
    is_recent: Option<bool>,
    field_ttls: Option<bool>,
    json: Option<bool>,
    databases: Option<usize>,
}

impl Profile {
    /// Asks the client at `peer`, if it is a replica. Blocks the thread.
    pub(super) fn of(peer: IpAddr, options: &Options, assumed: Assumptions) -> Self {
        if options.is_node {
            // It stops by itself at a database that it lacks.
            return Self {
                is_node: true,
                field_ttls: Some(true),
                json: true,
                databases: usize::MAX,
                ..Self::default()
            };
        }
        // Only the host that has connected is contacted, never a host that the client names.
        let host = peer.to_canonical().to_string();
        let can_ask = options.is_replica()
            && !peer.is_unspecified()
            && options.host.as_ref().is_none_or(|it| *it == host);
        let answers = can_ask.then(|| ask(ServerAddress { host, port: options.port }).ok());
        let Answers { is_identified, is_recent, field_ttls, json, databases } =
            answers.flatten().unwrap_or_default();
        let announced = options.valkey_major.map(|major| major >= 9);
        let configured = (assumed.server != "auto").then_some(assumed.server != "redis-7.0");
        let field_ttls = announced.or(field_ttls.filter(|_| is_identified)).or(configured).or(field_ttls);
        Self {
            is_node: false,
            is_too_old: is_recent == Some(false) && (is_identified || configured.is_none()),
            is_valkey: announced.is_some() || !is_identified && assumed.server == "valkey-9",
            field_ttls: field_ttls.filter(|_| !options.is_rdb_only),
            json: options.is_rdb_only || json.filter(|_| is_identified).unwrap_or(assumed.json),
            databases: if options.is_rdb_only { usize::MAX } else { databases.unwrap_or(assumed.databases) },
        }
    }

    /// If it is unknown whether the replica supports field TTLs, an RDB file with field TTLs is the test, because a
    /// server refuses an RDB version that is too new. `is_tested` is whether the replica gets or has loaded such a
    /// file.
    pub(super) fn capabilities(self, is_tested: bool) -> Capabilities {
        Capabilities {
            is_node: self.is_node,
            json: self.json,
            field_ttls: self.field_ttls.unwrap_or(is_tested),
            databases: self.databases,
        }
    }
}

fn ask(address: ServerAddress) -> io::Result<Answers> {
    let mut connection = Server { address, tls: None, user: Vec::new(), password: None }.connect(TIMEOUT)?;
    connection.send(["INFO", "replication"]);
    let is_identified = match connection.reply()? {
        Frame::Error(_) => false,
        Frame::Bulk(text) if String::from_utf8_lossy(&text).contains("master_link_status:down") => true,
        _ => return Ok(Answers::default()),
    };
    connection.send(["CONFIG", "GET", "databases"]);
    let databases = match connection.reply()? {
        Frame::Array(pair) => match &pair[..] {
            [_, Frame::Bulk(count)] => String::from_utf8_lossy(count).parse().ok(),
            _ => None,
        },
        _ => None,
    };
    Ok(Answers {
        is_identified,
        is_recent: knows(&mut connection, "PEXPIRETIME")?,
        field_ttls: knows(&mut connection, "HPEXPIRETIME")?,
        json: knows(&mut connection, "JSON.TYPE")?,
        databases: databases.filter(|_| is_identified),
    })
}

/// Sends a read command without its arguments. The error shows whether the server has the command.
fn knows(connection: &mut Connection, command: &str) -> io::Result<Option<bool>> {
    connection.send([command]);
    Ok(match connection.reply()? {
        Frame::Error(text) if text.starts_with(b"ERR unknown command") => Some(false),
        Frame::Error(text) if text.starts_with(b"ERR wrong number") => Some(true),
        _ => None,
    })
}
