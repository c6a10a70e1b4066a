//! End-to-end tests of loadgen: its exit status, its report and the requests that servers receive.

mod cluster;
mod history;
mod http;
mod replay;
mod report;
mod resp;
mod support;
mod verify;
