//! ACL users, passwords and function libraries as cluster state.
