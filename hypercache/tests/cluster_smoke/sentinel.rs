//! The Sentinel protocol. `tests/clients/sentinel` runs real client libraries.

mod port;
