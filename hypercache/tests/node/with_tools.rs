//! Tests whose subject is an external program: curl, redis-cli or a shell script.

mod backup;
mod spec_http;
mod tls;
