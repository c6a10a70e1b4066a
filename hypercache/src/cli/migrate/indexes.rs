//! Reports the search indexes of the source. A migration does not carry them over.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::cli::migrate::Migration;
use crate::cli::migrate::error::Result;
use crate::cli::migrate::peer;
use crate::cli::migrate::peer::Peer;
use crate::rdb::Loss;
use crate::rdb::file::describe_index;
use crate::resp::OwnedArgs;
use crate::resp::frame::Frame;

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
    /// The warnings of the preflight.
    pub(super) fn index_warnings(&mut self, is_following: bool) -> Result<Vec<String>> {
        let lost = |name: &Bytes| format!("{}: {}", describe_index(name), Loss::SearchIndex);
        let mut warnings = list(&mut self.source.nodes[0])?
            .map_or_else(|| vec![UNKNOWN.to_owned()], |names| names.iter().map(lost).collect());
        if self.may_follow() && !is_following {
            let dropped = |name: &Bytes| format!("the full sync drops the target's {}", describe_index(name));
            warnings.extend(list(&mut self.target)?.iter().flatten().map(dropped));
        }
        Ok(warnings)
    }

    /// Adds the source's indexes that the target lacks now. The data has been moved, so this must not fail.
    pub(super) fn with_missing_indexes(&mut self, verdict: &str) -> String {
        let Ok(Some(wanted)) = list(&mut self.source.nodes[0]) else {
            eprintln!("warning: {UNKNOWN}");
            return verdict.to_owned();
        };
        let present = list(&mut self.target).ok().flatten().unwrap_or_default();
        let missing = Vec::from_iter(wanted.difference(&present).map(|name| describe_index(name)));
        if missing.is_empty() {
            return verdict.to_owned();
        }
        format!("{verdict}. Not carried over: {}. Run FT.CREATE after the cut-over", missing.join(", "))
    }
}
