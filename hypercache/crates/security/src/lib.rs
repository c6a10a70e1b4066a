//! Authentication and authorization.

pub mod acl;
pub mod attempts;
pub mod authenticator;
pub mod catch_up;
pub mod forwarded;
pub mod guarded;
pub mod home;
pub mod renamed;
pub mod seal;

pub use authenticator::Authenticator;
pub use guarded::Guarded;
// The tests need the admin commands in the table.
#[cfg(test)]
use hypercache_admin as _;
