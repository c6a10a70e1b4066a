//! The `security` section of the resolved configuration.

use std::path::PathBuf;
use std::time::Duration;

use crate::DebugCommand;
use crate::Rename;
use crate::Secret;
use crate::Tls;
use crate::User;

/// Authentication, access control and TLS settings.
#[derive(Debug, Clone, PartialEq)]
pub struct Security {
    /// Password of the default user; none: no authentication.
    pub requirepass: Option<Secret>,
    /// The ACL file, which `ACL LOAD` reads and `ACL SAVE` writes. If `None`, users are not persisted.
    pub users_file: Option<PathBuf>,
    /// Users created at startup. Mutually exclusive with `users_file`.
    pub users: Vec<User>,
    /// Commands that clients know by another name, or not at all. The entries apply in order.
    pub renamed_commands: Vec<Rename>,
    /// Whether remote clients are rejected while no password is set.
    pub protected_mode: bool,
    /// Additional host names by which a browser may reach the HTTP port of a node that has no password.
    pub allowed_hosts: Vec<String>,
    /// Maximum number of distinct wrong passwords per address per minute; 0 means no limit.
    pub max_auth_failures: u32,
    /// How long a client may stay connected without authenticating, if authentication is required. Zero means
    /// no limit.
    pub auth_timeout: Duration,
    pub enable_debug_command: DebugCommand,
    pub tls: Tls,
}

impl Default for Security {
    fn default() -> Self {
        Self {
            requirepass: None,
            users_file: None,
            users: Vec::new(),
            renamed_commands: Vec::new(),
            protected_mode: true,
            allowed_hosts: Vec::new(),
            max_auth_failures: 30,
            auth_timeout: Duration::from_secs(60),
            enable_debug_command: DebugCommand::No,
            tls: Tls::default(),
        }
    }
}
