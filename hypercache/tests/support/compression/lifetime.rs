//! When values are compressed, and when their dictionaries are freed.

pub const ALWAYS: &str = "cache: {value_compression: yes}";
