//! Reports the search indexes of the source. A migration does not carry them over.

use std::collections::BTreeSet;

use bytes::Bytes;
use hypercache_data::rdb::Loss;
use hypercache_data::rdb::file::describe_index;
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;

use crate::migrate::error::Result;
use crate::migrate::peer::Peer;
use crate::migrate::{Migration, peer};

const UNKNOWN: &str =
    "the source's search indexes cannot be listed; if it has any, they are not carried over";

/// The indexes of database 0, the only one in which Redis has them. `None` if the user may not list them.
fn list(server: &mut Peer) -> Result<Option<BTreeSet<Bytes>>> {
    server.select(0)?;
    Ok(match server.try_pipeline(&[OwnedArgs::new(["FT._LIST"])])?.pop() {
        Some(Frame::Error(text)) if text.starts_with(b"NOPERM") => None,
        // The server has no search commands.
        Some(Frame::Error(_)) | None => Some(BTreeSet::new()),
        Some(names) => Some(peer::strings(names)?.into_iter().collect()),
    })
}

impl Migration<'_> {
    /// A warning for each index of the source that the target lacks.
    pub(super) fn index_warnings(&mut self) -> Result<Vec<String>> {
        let warning = |index| format!("{index}: {}", Loss::SearchIndex);
        let missing = self.missing_indexes()?;
        Ok(missing.map_or_else(|| vec![UNKNOWN.to_owned()], |it| it.into_iter().map(warning).collect()))
    }

    /// Adds the source's indexes that the target lacks now. The data has been moved, so this must not fail.
    pub(super) fn with_missing_indexes(&mut self, verdict: &str) -> String {
        match self.missing_indexes() {
            Ok(Some(missing)) if missing.is_empty() => verdict.to_owned(),
            Ok(Some(missing)) => format!(
                "{verdict}. First create with FT.CREATE what is not carried over: {}",
                missing.join(", ")
            ),
            Ok(None) | Err(_) => {
                eprintln!("warning: {UNKNOWN}");
                verdict.to_owned()
            }
        }
    }

    fn missing_indexes(&mut self) -> Result<Option<Vec<String>>> {
        let Some(wanted) = list(&mut self.source.nodes[0])? else { return Ok(None) };
        let present = list(&mut self.target)?.unwrap_or_default();
        Ok(Some(wanted.difference(&present).map(|name| describe_index(name)).collect()))
    }
}
