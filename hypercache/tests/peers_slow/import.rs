//! `hypercache import` and `RESTORE` with the files of real servers. The expected result is what the server itself has
//! after a restart on the same files.

mod service;
