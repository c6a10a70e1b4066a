//! Tests of lower crates that need the whole command table or executor stack.

mod names;
mod secrets;
mod stalls;
mod table;
