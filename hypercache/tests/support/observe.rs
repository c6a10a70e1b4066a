//! `MONITOR`, the slow log, the latency monitor and client buffer limits.

use hypercache_test_support::Client;

/// A field of `INFO`.
pub fn info(client: &mut Client, field: &str) -> String {
    let page = client.text("INFO everything");
    let value = page.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).map(str::to_owned);
    value.unwrap_or_else(|| panic!("{field} is not in {page}"))
}
