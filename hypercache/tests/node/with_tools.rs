//! Tests whose subject is an external program: curl, redis-cli or a shell script.

mod backup;
#[cfg(target_os = "linux")]
mod redis_image;
mod spec_http;
mod tls;
