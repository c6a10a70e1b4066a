//! A service that changes from Redis to a node with the same arguments, and back.

mod real_servers;
mod room;
mod saving;
