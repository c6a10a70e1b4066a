//! `hypercache import` and `RESTORE` with the files of real servers. The expected result is what the server itself has
//! after a restart on the same files.

mod against_redis;
mod against_redis_8;
mod against_valkey;
