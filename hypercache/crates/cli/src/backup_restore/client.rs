//! Requests to a node's admin API, retried during a failover.

use std::io::Read;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_backup::download::{Layout, Origin};
pub use hypercache_backup::retry::Failure;
use hypercache_backup::retry::Retrying;
use hypercache_cluster::map::PartitionId;
use hypercache_persistence_files::backup::inventory::Inventory;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::backup_restore::Node;
use crate::backup_restore::location::check_signals;
use crate::backup_restore::reservation::Reservation;
use crate::http;
use crate::http::{Endpoint, Response};
use crate::json::{Reply, printable};

/// The most that is read of an error response.
const PROBLEM_BYTES_MAX: u64 = 64 << 10;

/// A connection to one node.
pub struct Client {
    http: http::Client,
    wait: Duration,
    /// The name or index of the store to which every request is limited.
    pub only: Option<String>,
    /// Until the node has responded once, a network error probably means a wrong address and is not retried.
    has_responded: bool,
    /// How often an operation has been repeated.
    pub retries: u64,
    /// What the batches of keys reserve.
    pub reservation: Reservation,
}

impl Client {
    /// Reads the password. The first request connects.
    pub fn new(node: &Node, only: Option<&str>) -> Result<Self, String> {
        let access = &node.access;
        let endpoint = Endpoint::authenticated(node.url.as_deref(), "", &access.auth)?;
        Ok(Self {
            http: http::Client::new(endpoint, access.timeout)?,
            wait: access.wait,
            only: only.map(str::to_owned),
            has_responded: false,
            retries: 0,
            reservation: Reservation::default(),
        })
    }

    pub fn url(&self) -> &str {
        self.http.url()
    }

    /// Fetches the inventory. Waits while a node is freeing removed values, because they would count as its overhead.
    pub fn inventory(&mut self) -> Result<Inventory, String> {
        const WAIT_MAX: Duration = Duration::from_secs(10);
        let began = Instant::now();
        loop {
            let inventory = self.fetch_inventory()?;
            let is_freeing =
                inventory.nodes.values().any(|node| node.process.is_some_and(|it| it.is_freeing));
            if !is_freeing || began.elapsed() > WAIT_MAX {
                return Ok(inventory);
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    fn fetch_inventory(&mut self) -> Result<Inventory, String> {
        self.retry("cannot list the stores", |client| {
            let mut json = Vec::new();
            let mut response = client.send("GET", "/api/admin/inventory", Bytes::new())?;
            response.read_to_end(&mut json).map_err(|error| Failure::Transient(error.to_string()))?;
            serde_json::from_slice(&json).map_err(|_| Failure::Permanent(http::UNEXPECTED.to_owned()))
        })
    }

    /// Sends `RESTORE` commands to a store. `parameters` is appended to the query.
    pub fn post_keys(&mut self, index: usize, parameters: &str, commands: Bytes) -> Result<(), Failure> {
        let path = format!("/api/admin/restore/keys?store={index}{parameters}");
        let mut response = self.send("POST", &path, commands)?;
        // The status has confirmed the batch. Reading the end of the response only keeps the connection usable.
        drop(response.read(&mut [0]));
        Ok(())
    }

    /// Sends a request and returns the body of a successful response.
    pub fn send(&mut self, method: &str, path: &str, body: Bytes) -> Result<Response<'_>, Failure> {
        let url = self.url().to_owned();
        let separator = if path.contains('?') { '&' } else { '?' };
        let only = self
            .only
            .iter()
            .map(|name| format!("{separator}only={}", utf8_percent_encode(name, NON_ALPHANUMERIC)));
        let path = format!("{path}{}", String::from_iter(only));
        let response = self.http.send(method, &path, body).map_err(|error| {
            let message = format!("{url}: {error}");
            if self.has_responded { Failure::Transient(message) } else { Failure::Permanent(message) }
        })?;
        self.has_responded = true;
        if response.status.is_success() { Ok(response) } else { Err(refusal(response)) }
    }
}

impl Retrying for Client {
    fn patience(&self) -> Duration {
        self.wait
    }

    fn report_retry(&self, reason: &str) {
        eprintln!("retrying: {reason}");
    }

    fn pause(&mut self, time: Duration, is_busy: bool) -> Result<(), String> {
        if !is_busy {
            self.http.disconnect();
        }
        self.retries += 1;
        std::thread::sleep(time);
        check_signals()
    }
}

impl Origin for Client {
    fn layout(&mut self) -> Result<Layout, String> {
        let Inventory { mut catalog, keys, replicas, nodes, .. } = self.inventory()?;
        if let Some(name) = &self.only {
            // The node counts the keys of only that store.
            let index = keys.keys().next().ok_or_else(|| format!("{} has no store {name}", self.url()))?;
            catalog.keep_only(*index);
        }
        Ok(Layout::new(catalog, &replicas, &nodes))
    }

    fn image(&mut self, PartitionId { group, number }: PartitionId) -> Result<impl Read, Failure> {
        self.send("GET", &format!("/api/admin/partition?group={}&number={number}", group.id()), Bytes::new())
    }
}

fn refusal(response: Response<'_>) -> Failure {
    let status = response.status;
    let mut text = Vec::new();
    // The status is enough if the body is unreadable.
    drop(response.take(PROBLEM_BYTES_MAX).read_to_end(&mut text));
    let reply = Reply::parse(&text).ok();
    let problem = reply.as_ref().and_then(Reply::problem);
    let detail = problem.as_ref().map_or_else(|| String::from_utf8_lossy(&text), |it| it.detail.into());
    let detail: String = printable(detail.trim_end()).chars().take(500).collect();
    let message = format!("{detail} (HTTP {})", status.as_u16());
    match (status.as_u16(), problem.map(|it| it.code)) {
        (401, _) => Failure::Permanent(http::UNAUTHORIZED.to_owned()),
        (409, Some("RUNNING")) => Failure::Busy(detail),
        // 507 may be temporary memory pressure, because a restore has already checked that the data fits.
        (408 | 502..=504 | 507, _) => Failure::Transient(message),
        _ => Failure::Permanent(message),
    }
}
