//! Which side caused a command to fail.

use hypercache_base::named_enum;

/// Error codes that always mean a server-side failure.
pub const SERVER_CODES: [&str; 9] =
    ["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "NOREPLICAS", "OOM", "READONLY", "TRYAGAIN"];

named_enum! {
    /// The value of the `fault` label and of `hypercache.fault`.
    pub enum Fault as label {
        /// The request was invalid or not allowed.
        Client = "client",
        /// A valid request could not be served. It counts against the availability SLO.
        Server = "server",
    }
}
