//! Replication from and to real Redis and Valkey servers, `MIGRATE`, and `hypercache migrate`.

mod dialects;
mod hostile;
