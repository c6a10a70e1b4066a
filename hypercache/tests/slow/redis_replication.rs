//! Replication from and to real Redis and Valkey servers, `MIGRATE`, and `hypercache migrate`.

mod dialects;
mod every_command;
mod hostile;
