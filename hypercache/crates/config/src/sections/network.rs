//! The settings of the `network` section.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::address::Permissions;
use crate::redis_conf::values::MEMORY;
use crate::setting::Conversion::{Capped, Deferred};
use crate::setting::bound::{
    GB, INT_MAX, KB, LONG_MAX, MB, SECOND, bytes, count, hours, millis, minutes, seconds, time,
};
use crate::setting::declare::settings;
use crate::setting::form::Printed;
use crate::units::Size;
use crate::{Addresses, Listen, ListenAddress, SizeOrShare};

/// The upper bound of the request size limits, because offsets in a request are 32 bits wide.
pub const INPUT_BYTES_MAX: u64 = 3 * GB;

settings! {
    Network, NetworkSection {
        /// Address for Redis clients, or a list of addresses. Port 0 selects a free port. 0.0.0.0 listens on
        /// all interfaces; remote clients are rejected until you set a password (see
        /// `security.protected_mode`). With `off`, clients use `unix_socket`.
        resp_addr as Listen, env("HYPERCACHE_RESP_ADDR"),
            flag("HOST:PORT,...", "Addresses for Redis clients, separated by commas"),
            print(|config| Printed::string(&config.network.listeners()[0].1));
        /// Address for the HTTP API, the console, health checks and `/metrics`, a list of addresses, or
        /// `off`.
        http_addr as Listen, env("HYPERCACHE_HTTP_ADDR"),
            flag("HOST:PORT,...", "Addresses for HTTP, separated by commas"),
            print(|config| Printed::string(&config.network.listeners()[1].1));
        /// Address at which the node acts only as a Redis Sentinel, such as 0.0.0.0:26379, a list of
        /// addresses, or `off`. Some Sentinel clients need it; see docs/reference/sentinel.md.
        sentinel_addr as Listen, env("HYPERCACHE_SENTINEL_ADDR"),
            flag("HOST:PORT,...", "Addresses at which the node acts only as a Redis Sentinel, such as \
                0.0.0.0:26379"),
            print(|config| Printed::string(&config.network.listeners()[2].1));
        /// Alias: the port of `resp_addr`.
        resp_port as u16;
        /// Alias: the port of `http_addr`.
        http_port as u16;
        /// Alias: the port of `cluster.gossip_addr`.
        gossip_port as u16;
        /// Also listen on `::1` for each client port that is bound to 127.0.0.1 or 0.0.0.0, so that
        /// `localhost` works over IPv6. Skipped on machines without IPv6.
        ipv6_loopback: bool = true, env("HYPERCACHE_IPV6_LOOPBACK");
        /// Path of a Unix socket for Redis clients. Empty disables it.
        unix_socket: Option<PathBuf>, env("HYPERCACHE_UNIX_SOCKET"),
            flag("PATH", "Unix socket for Redis clients [default: none]");
        /// File mode of the Unix socket, in octal, from 600 to 777.
        unix_socket_permissions: u32 as Permissions = 0o700, env("HYPERCACHE_UNIX_SOCKET_PERMISSIONS"),
            flag("MODE", "File mode of the Unix socket, in octal");
        /// Maximum number of Redis client connections. Further connections receive an error.
        max_connections: usize = 10_000, range(count(1, INT_MAX)), env("HYPERCACHE_MAX_CONNECTIONS"),
            flag("COUNT", "Maximum number of Redis client connections"), redis(&["maxclients"]),
            redis_conf(Capped), changeable();
        /// Disconnect a client that has been idle for this long. 0 disables the timeout.
        idle_timeout: Duration = Duration::ZERO, range(time(millis(100), seconds(INT_MAX)).or_zero()),
            env("HYPERCACHE_IDLE_TIMEOUT"), redis(&["timeout"]), redis_unit(SECOND), changeable();
        /// Interval between TCP keepalive probes, in whole seconds. 0 disables them. Linux allows at most
        /// 32767s, so a longer interval acts as that.
        tcp_keepalive: Duration = seconds(300), range(time(seconds(1), seconds(INT_MAX)).or_zero()),
            redis(&["tcp-keepalive"]), redis_unit(SECOND), changeable();
        /// Length of the accept queue. The kernel may lower it.
        tcp_backlog: u32 = 511, range(count(1, 65_535)), redis(&["tcp-backlog"]), redis_conf(Capped);
        /// Number of I/O threads. 0 means one per core.
        io_threads: usize = std::thread::available_parallelism().map_or(1, usize::from),
            range(count(1, 1024)), env("HYPERCACHE_IO_THREADS"),
            flag("COUNT", "Number of I/O threads; 0 means one per core"), redis(&["io-threads"]),
            documented_default("0");
        /// Rebalance connections under load: group connections whose packets arrive on the same CPU onto one
        /// thread, and park threads while other processes occupy their CPUs.
        adaptive_io_threads: bool = true, env("HYPERCACHE_ADAPTIVE_IO_THREADS");
        /// Maximum size of one argument, such as a value.
        max_bulk_bytes: usize as Size = 512 << 20, range(bytes(KB, INPUT_BYTES_MAX)),
            redis(&["proto-max-bulk-len"]), redis_conf(Deferred(MEMORY)), changeable();
        /// Maximum unprocessed input per client. Must be at least `max_bulk_bytes`.
        max_query_buffer: usize as Size = 1 << 30, range(bytes(64 * KB, INPUT_BYTES_MAX)),
            redis(&["client-query-buffer-limit"]), redis_conf(Deferred(MEMORY)), changeable();
        /// Maximum length of an inline command (one typed as a plain line).
        max_inline_bytes: usize as Size = 64 << 10, range(bytes(KB, 16 * MB));
        /// Maximum number of arguments per command.
        max_arguments: usize = 1 << 20, range(count(16, 16_777_216));
        /// Maximum size of an HTTP request body.
        http_max_body: usize as Size = 64 << 20, range(bytes(KB, 4 * GB));
        /// How long shutdown waits for in-flight requests. 0 does not wait.
        shutdown_timeout: Duration = seconds(10), range(time(millis(1), hours(1)).or_zero()),
            env("HYPERCACHE_SHUTDOWN_TIMEOUT");
        /// Total memory for client buffers. Above it, the clients that use the most are disconnected. A size,
        /// or 1% to 100% of `cache.max_memory`. 0 means no limit.
        max_client_memory: SizeOrShare = SizeOrShare::Size(0), range(bytes(0, LONG_MAX)),
            redis(&["maxmemory-clients"]), changeable_by_hook();
        /// Maximum number of keys tracked for client-side caching (`CLIENT TRACKING`). 0 means no limit.
        tracking_max_keys: usize = 1_000_000, range(count(0, LONG_MAX)),
            redis(&["tracking-table-max-keys"]), changeable();
        /// Maximum number of channels, patterns and shard channels per client. 0 means no limit.
        max_subscriptions: usize = 1_000_000, range(count(0, u32::MAX as u64));
        /// Load shedding threshold. When requests repeatedly queue for longer than this, the delayed data
        /// commands are rejected with `-BUSY`, which bounds the latency of the others. 0 disables load
        /// shedding.
        max_queue_delay: Duration = seconds(2), range(time(millis(1), minutes(1)).or_zero());
        /// Output buffer limits. A client that reads too slowly and exceeds them is disconnected.
        output_limits: OutputLimits as OutputLimitsSection;
    }
    derived {
        resp_addr: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 8080));
        extra_resp_addrs: Vec<ListenAddress> = Vec::new();
        http_addr: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9080));
        extra_http_addrs: Vec<ListenAddress> = Vec::new();
        /// Whether `resp_addr` is `off`. Its port is then 0.
        is_resp_off: bool = false;
        /// Whether `http_addr` is `off`. Its port is then 0.
        is_http_off: bool = false;
        /// The addresses at which the node acts only as a Redis Sentinel.
        sentinel_addrs: Option<Addresses> = None;
    }
}

settings! {
    /// Output buffer limits for each client class.
    #[derive(Eq)]
    OutputLimits, OutputLimitsSection {
        /// Clients without subscriptions.
        normal: OutputLimit as OutputLimitSection;
        /// Clients with subscriptions.
        pubsub: OutputLimit as OutputLimitSection =
            OutputLimit { hard: 32 << 20, soft: 8 << 20, soft_time: minutes(1) };
    }
}

settings! {
    /// The output buffer limits of a client; 0 means no limit.
    #[derive(Eq)]
    OutputLimit, OutputLimitSection {
        /// Disconnect immediately at this size. 0 means no limit.
        hard: u64 as Size = 0, range(bytes(0, LONG_MAX));
        /// Disconnect after staying at this size for `soft_time`. 0 means no limit.
        soft: u64 as Size = 0, range(bytes(0, LONG_MAX));
        /// Grace period for `soft`, in whole seconds.
        soft_time: Duration = Duration::ZERO, range(time(seconds(1), seconds(LONG_MAX)).or_zero());
    }
}

impl Network {
    pub fn resp_addrs(&self) -> Addresses {
        Addresses::new(self.resp_addr, &self.extra_resp_addrs)
    }

    pub fn http_addrs(&self) -> Addresses {
        Addresses::new(self.http_addr, &self.extra_http_addrs)
    }

    /// The RESP, HTTP and Sentinel listeners, each with its key.
    pub fn listeners(&self) -> [(&'static str, Listen); 3] {
        [
            ("network.resp_addr", Listen((!self.is_resp_off).then(|| self.resp_addrs()))),
            ("network.http_addr", Listen((!self.is_http_off).then(|| self.http_addrs()))),
            ("network.sentinel_addr", Listen(self.sentinel_addrs.clone())),
        ]
    }

    /// The listeners that are not `off`.
    pub(crate) fn open_listeners(&self) -> impl Iterator<Item = (&'static str, Addresses)> {
        self.listeners().into_iter().filter_map(|(key, Listen(addresses))| Some((key, addresses?)))
    }
}
