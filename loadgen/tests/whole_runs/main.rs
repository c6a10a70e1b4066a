//! Whole runs of the generator: exit status, report and what servers saw.

mod against_redis;
mod cluster;
mod history;
mod http;
mod replay;
mod report;
mod resp;
mod support;
mod verify;
