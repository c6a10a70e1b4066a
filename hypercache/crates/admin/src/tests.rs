//! Tests of lower crates that need the whole command table or executor stack.

mod growth;
mod names;
mod secrets;
mod stalls;
mod table;
