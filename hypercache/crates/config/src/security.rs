//! The `security` section of the resolved configuration.

use std::path::PathBuf;
use std::time::Duration;

use crate::Tls;
use crate::User;
use crate::words;

/// Who may come in.
#[derive(Debug, Clone, PartialEq)]
pub struct Security {
    /// Password of the default user; none: no authentication.
    pub requirepass: Option<Secret>,
    /// File of users, which `ACL LOAD` reads and `ACL SAVE` writes; none: users last as long as the node runs.
    pub users_file: Option<PathBuf>,
    /// Users that exist from the start. Excludes `users_file`.
    pub users: Vec<User>,
    /// Whether clients of other machines are turned away while no password is set.
    pub protected_mode: bool,
    /// Additional host names by which a browser may reach the HTTP port of a node that has no password.
    pub allowed_hosts: Vec<String>,
    /// Different wrong passwords that may come from one address within a minute; 0: no limit.
    pub max_auth_failures: u32,
    /// How long a client may be connected without having authenticated, where it has to; zero: for ever.
    pub auth_timeout: Duration,
    /// Who may use `DEBUG`.
    pub enable_debug_command: DebugCommand,
    /// Encryption of connections.
    pub tls: Tls,
}

impl Default for Security {
    fn default() -> Self {
        Self {
            requirepass: None,
            users_file: None,
            users: Vec::new(),
            protected_mode: true,
            allowed_hosts: Vec::new(),
            max_auth_failures: 30,
            auth_timeout: Duration::from_secs(60),
            enable_debug_command: DebugCommand::No,
            tls: Tls::default(),
        }
    }
}

/// Who may use `DEBUG`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DebugCommand {
    /// Nobody.
    #[default]
    No,
    /// Clients on this machine.
    Local,
    /// All clients.
    Yes,
}

impl DebugCommand {
    /// The word for it.
    pub fn word(self) -> &'static str {
        words::Word::word(self)
    }
}

/// A text that `Debug` does not show.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(…)")
    }
}
