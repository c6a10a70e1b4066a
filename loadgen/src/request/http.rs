//! Generates the HTTP form of each request.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Method, Request};

use super::{Generator, Workload, whole_seconds};
use crate::operation::Operation;

impl Generator {
    /// Builds one request. `query` is appended to the path, and is empty or starts with `?`.
    pub fn http(&mut self, operation: Operation, host: &str, query: &str) -> Request<Full<Bytes>> {
        let workload = Arc::clone(&self.workload);
        let (method, path, body) = match operation {
            Operation::Set => {
                self.draw_key(b"");
                let value = Bytes::copy_from_slice(workload.values.pick(&mut self.rng));
                let ttl = workload.ttl.pick(&mut self.rng);
                let ttl = ttl.map(|ttl| format!("{}ttl_seconds={}", separator(query), whole_seconds(ttl)));
                (Method::PUT, format!("{}{query}{}", self.path(), ttl.unwrap_or_default()), value)
            }
            Operation::Del => {
                self.draw_key(b"");
                (Method::DELETE, format!("{}{query}", self.path()), Bytes::new())
            }
            Operation::Mget => {
                (Method::POST, format!("/api/cache/batch/get{query}"), self.batch_keys(workload.batch))
            }
            Operation::Mset => {
                (Method::POST, format!("/api/cache/batch/put{query}"), self.batch_items(&workload))
            }
            _ => {
                self.read_key();
                (Method::GET, format!("{}{query}", self.path()), Bytes::new())
            }
        };
        let kind = if method == Method::POST { "application/json" } else { "application/octet-stream" };
        let request =
            Request::builder().method(method).uri(path).header("host", host).header("content-type", kind);
        request.body(Full::new(body)).expect("the path is percent-encoded and the host was checked")
    }

    fn batch_keys(&mut self, count: usize) -> Bytes {
        let keys: Vec<String> = (0..count)
            .map(|_| {
                self.read_key();
                String::from_utf8_lossy(&self.key).into_owned()
            })
            .collect();
        serde_json::json!({ "keys": keys }).to_string().into()
    }

    fn batch_items(&mut self, workload: &Workload) -> Bytes {
        let items: Vec<serde_json::Value> = (0..workload.batch)
            .map(|_| {
                self.draw_key(b"");
                let key = String::from_utf8_lossy(&self.key);
                let value = String::from_utf8_lossy(workload.values.pick(&mut self.rng));
                let mut item = serde_json::json!({ "key": key, "value": value });
                if let Some(ttl) = workload.ttl.pick(&mut self.rng) {
                    item["ttl_seconds"] = whole_seconds(ttl).into();
                }
                item
            })
            .collect();
        serde_json::json!({ "items": items }).to_string().into()
    }

    fn path(&self) -> String {
        let mut path = String::from("/api/cache/");
        for byte in &self.key {
            if byte.is_ascii_alphanumeric() || b"-_.~:".contains(byte) {
                path.push(char::from(*byte));
            } else {
                path.push_str(&format!("%{byte:02X}"));
            }
        }
        path
    }
}

fn separator(query: &str) -> char {
    if query.is_empty() { '?' } else { '&' }
}
