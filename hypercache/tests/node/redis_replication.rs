//! Replication from and to real Redis and Valkey servers, `MIGRATE`, and `hypercache migrate`.

mod cut_over;
mod search_indexes;
mod way_back;
