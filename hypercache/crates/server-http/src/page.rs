//! Pagination: scans with a cursor, and ranges with an offset.

use hypercache_resp::frame::Frame;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::item;
use crate::item::{ITEMS_MAX, bytes};
use crate::problem::Problem;
use crate::run::Runner;

/// The default page size.
const ITEMS: usize = 100;

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct ScanQuery {
    /// The `cursor` of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
    /// Roughly how many items to scan, from 1 to 1000. The default is 100. A page may have more or fewer.
    pub count: Option<usize>,
    /// Only names that match this glob pattern.
    pub r#match: Option<String>,
}

impl ScanQuery {
    /// Validates `count`.
    pub fn checked(self) -> Result<Self, Problem> {
        limit(self.count, "count").map(|_| self)
    }
}

/// The page size: the default, or a requested size from 1 to `ITEMS_MAX`.
pub fn limit(requested: Option<usize>, name: &str) -> Result<usize, Problem> {
    match requested {
        None => Ok(ITEMS),
        Some(count @ 1..=ITEMS_MAX) => Ok(count),
        Some(_) => Err(Problem::bad_request(format!("{name} must be between 1 and {ITEMS_MAX}"))),
    }
}

/// Scans one page. Returns the items and the next cursor, which is none after the last page.
pub async fn scan(
    runner: &mut Runner<'_>,
    command: &[&[u8]],
    query: &ScanQuery,
    more: &[&[u8]],
) -> Result<(Vec<Frame>, Option<String>), Problem> {
    let count = limit(query.count, "count")?.to_string();
    let mut parts = command.to_vec();
    parts.push(query.cursor.as_ref().map_or(b"0", |cursor| cursor.as_bytes()));
    parts.extend([b"COUNT", count.as_bytes()]);
    if let Some(pattern) = &query.r#match {
        parts.extend([b"MATCH", pattern.as_bytes()]);
    }
    parts.extend(more);
    let [next, found] =
        <[Frame; 2]>::try_from(item::elements(runner.run(parts).await?)?).map_err(|_| item::unexpected())?;
    let next = bytes(&next).map(|next| String::from_utf8_lossy(next).into_owned());
    Ok((item::elements(found)?, next.filter(|next| next != "0")))
}

/// Runs `command` to get the length of a collection. A missing key is an error.
pub async fn length(runner: &mut Runner<'_>, command: &str, key: &[u8]) -> Result<i64, Problem> {
    match item::integer(&runner.run([command.as_bytes(), key]).await?)? {
        0 => Err(Problem::no_such_key()),
        length => Ok(length),
    }
}
