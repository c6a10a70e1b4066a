//! The settings of the `security` section.

use std::path::PathBuf;
use std::time::Duration;

use crate::environment::RENAMES_VARIABLE;
use crate::read::Names;
use crate::redis_conf::values::Kind;
use crate::rename::Renames;
use crate::setting::Conversion::Deferred;
use crate::setting::bound::{count, days, millis, minutes, seconds, time};
use crate::setting::declare::settings;
use crate::{AuthClients, DebugCommand, Rename, RequireTls, Secret, User};

settings! {
    /// Authentication, access control and TLS settings.
    Security, SecuritySection {
        /// Password of the default user, 1 to 512 bytes. Empty disables authentication. Prefer
        /// `requirepass_file`, the path of a file that contains only the password.
        requirepass: Option<Secret>, secret(), env("HYPERCACHE_REQUIREPASS"), redis(&["requirepass"]),
            redis_conf(Deferred(Kind::Text)), changeable_by_hook();
        requirepass_file as PathBuf, env("HYPERCACHE_REQUIREPASS_FILE"),
            flag("FILE", "File containing the default user's password");
        /// ACL file in Redis's format, one user per line: `user name on #hash ~keys* &channels* +@read`. The
        /// file must exist. `ACL LOAD` rereads it and `ACL SAVE` rewrites it. If empty, changes to users
        /// are persisted in the data directory.
        users_file: Option<PathBuf>, env("HYPERCACHE_USERS_FILE"),
            flag("FILE", "ACL file, read by ACL LOAD and written by ACL SAVE");
        /// ACL users, as an alternative to `users_file`: `["app on >password ~app:* +@all"]`.
        users: Vec<User>;
        /// Commands that clients know by another name or not at all, as with Redis's `rename-command`:
        /// `["CONFIG b840fc02", "FLUSHALL ''"]`.
        renamed_commands: Vec<Rename> as Renames, env(RENAMES_VARIABLE);
        /// Reject remote clients while the default user has no password.
        protected_mode: bool = true, env("HYPERCACHE_PROTECTED_MODE"),
            flag("BOOL", "Reject remote clients while no password is set: yes or no [default: yes]"),
            redis(&["protected-mode"]), changeable();
        /// Additional host names by which a browser may reach the HTTP port while the default user has no
        /// password: `cache.example.com`, `*.example.com` or `*`. `localhost` and IP addresses are always
        /// allowed. Other HTTP clients are not affected.
        allowed_hosts: Vec<String> as Names, env("HYPERCACHE_ALLOWED_HOSTS"),
            flag("HOST,...", "Additional host names by which a browser may reach the HTTP port of a node without \
                a password");
        /// Number of distinct wrong passwords allowed per client address, user and minute. Further attempts
        /// from that address as that user are rejected temporarily. 0 means no limit.
        max_auth_failures: u32 = 30, range(count(0, 1_000_000));
        /// When a password is required, disconnect a client that has not authenticated within this time. 0
        /// disables the timeout.
        auth_timeout: Duration = seconds(60), range(time(seconds(1), days(1)).or_zero());
        /// Which clients may run `DEBUG`, which can block a thread indefinitely: `no`, `local` (clients on
        /// this machine) or `yes`.
        enable_debug_command: DebugCommand = DebugCommand::No, env("HYPERCACHE_ENABLE_DEBUG_COMMAND"),
            flag("MODE", "Which clients may run DEBUG: no, local or yes"), redis(&["enable-debug-command"]);
        /// TLS 1.2 and 1.3. docs/security.md describes how to create certificates and which traffic is
        /// encrypted.
        tls: Tls as TlsSection;
    }
    derived {
        /// Further passwords of the default user: the other readings of a Bitnami variable that sets `requirepass`.
        other_passwords: Vec<Secret> = Vec::new();
        /// The variable that sets `requirepass`, if the image that this one replaces may have ignored it.
        password_variable: Option<String> = None;
    }
}

settings! {
    /// TLS settings. The files are read at startup and on reload.
    #[derive(Eq)]
    Tls, TlsSection {
        /// The node's certificate followed by any intermediate certificates, in PEM. With it, the RESP and
        /// HTTP ports also accept TLS connections. SIGHUP reloads the files. Empty disables TLS.
        cert_file: Option<PathBuf>, env("HYPERCACHE_TLS_CERT_FILE"),
            flag("FILE", "The node's certificate, in PEM; with its key, enables TLS"),
            redis(&["tls-cert-file"]), redis_conf(Deferred(Kind::Text)), changeable_by_hook(), per_node();
        /// The certificate's private key, in PEM, without a passphrase.
        key_file: Option<PathBuf>, env("HYPERCACHE_TLS_KEY_FILE"),
            flag("FILE", "The certificate's private key, in PEM"),
            redis(&["tls-key-file"]), redis_conf(Deferred(Kind::Text)), changeable_by_hook(), per_node();
        /// CA certificates for verifying clients and other nodes, in PEM.
        ca_cert_file: Option<PathBuf>, env("HYPERCACHE_TLS_CA_CERT_FILE"),
            flag("FILE", "CA certificates for verifying clients and other nodes, in PEM"),
            redis(&["tls-ca-cert-file"]), redis_conf(Deferred(Kind::Text)), changeable_by_hook(), per_node();
        /// Whether clients must present a certificate: `no`, `optional` (verified if presented) or `yes`, which
        /// also rejects plaintext, except on the RESP ports beside `port`.
        auth_clients: AuthClients = AuthClients::No, env("HYPERCACHE_TLS_AUTH_CLIENTS"),
            flag("MODE", "Whether TLS clients must present a certificate: no, optional or yes"),
            redis(&["tls-auth-clients"]), redis_conf(Deferred(Kind::Word(&["yes", "no", "optional"]))),
            changeable_by_hook();
        /// A port of `network.resp_addr` that accepts only TLS, like Redis's `tls-port`. The other ports for Redis
        /// clients then accept only plaintext, unless `require` covers them. 0 means none.
        port: u16 = 0, range(count(0, 65_535));
        /// Ports that accept only TLS connections: `none`, `resp`, `http` or `all`.
        require: RequireTls = RequireTls::None, env("HYPERCACHE_TLS_REQUIRE"),
            flag("PORTS", "Ports that accept only TLS: none, resp, http or all");
        /// Use mutual TLS between nodes. Must be the same on all nodes. Each node's certificate must be valid
        /// for its `node.id`.
        cluster: bool = false, env("HYPERCACHE_TLS_CLUSTER"),
            flag("BOOL", "Use mutual TLS between nodes: true or false");
        /// Time limit for the TLS handshake.
        handshake_timeout: Duration = seconds(10), range(time(millis(100), minutes(5)));
    }
}
