//! Reads the JSON with which a node responds.

use std::fmt;

use hypercache_base::quoting::{escape, is_unprintable};
use hypercache_server_http::problem::Document;
use serde::Deserialize;
use serde_json::Value;

use crate::http::UNEXPECTED;

/// The body of a response. It is displayed whole, with any fields that only a newer node knows.
pub struct Reply(Value);

impl Reply {
    pub fn parse(body: &[u8]) -> Result<Self, &'static str> {
        serde_json::from_slice(body).map(Self).map_err(|_| UNEXPECTED)
    }

    pub fn read<'a, T: Deserialize<'a>>(&'a self) -> Result<T, String> {
        T::deserialize(&self.0).map_err(|error| format!("{UNEXPECTED} ({})", printable(&error.to_string())))
    }

    /// None if the body is not an error of a node.
    pub fn problem(&self) -> Option<Document<'_>> {
        self.read().ok()
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // JSON itself escapes only the ASCII control characters.
        format!("{:#}", self.0).chars().try_for_each(|c| match c {
            _ if c != '\n' && is_unprintable(c) => write!(out, "\\u{:04x}", u32::from(c)),
            _ => write!(out, "{c}"),
        })
    }
}

/// A node's text, with the characters escaped that could confuse a terminal.
pub fn printable(text: &str) -> String {
    escape(text.as_bytes())
}
