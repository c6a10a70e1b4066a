//! Whole runs of the generator: exit status, report and what servers saw.

mod cluster;
mod history;
mod http;
mod incidents;
mod redis;
mod replay;
mod report;
mod resp;
mod support;
mod verify;
