//! Reads the function libraries of a server.

use std::collections::BTreeSet;

use hypercache_persistence_files::backup::catalog::{Functions, missing_libraries};

use crate::migrate::error::{Error, Result};
use crate::migrate::peer;
use crate::migrate::peer::Peer;

#[derive(PartialEq, Eq)]
pub(super) enum Libraries {
    /// The source code of each.
    Known(BTreeSet<Vec<u8>>),
    /// The server has this many, but refuses `FUNCTION DUMP`.
    Hidden(u64),
}

impl Libraries {
    pub(super) fn of(server: &mut Peer) -> Result<Self> {
        if let Some(payload) = server.try_call(["FUNCTION", "DUMP"])? {
            let libraries =
                Functions::of_payload(&peer::bytes(payload)?).libraries().map_err(Error::Permanent)?;
            return Ok(Self::Known(libraries.into_iter().collect()));
        }
        // A server before Redis 7.0 has neither the command nor the field.
        Ok(match server.info("memory")?.number("number_of_libraries") {
            Some(count @ 1..) => Self::Hidden(count),
            _ => Self::Known(BTreeSet::new()),
        })
    }

    pub(super) fn count(&self) -> u64 {
        match self {
            Self::Known(libraries) => libraries.len() as u64,
            Self::Hidden(count) => *count,
        }
    }

    /// The libraries that a shared target lacks, as far as both sides show them.
    pub(super) fn missing_from(&self, target: &Self) -> Result<Vec<Vec<u8>>> {
        let (Self::Known(wanted), Self::Known(present)) = (self, target) else { return Ok(Vec::new()) };
        missing_libraries(wanted, &Vec::from_iter(present.iter().cloned())).map_err(Error::Permanent)
    }

    /// Hidden libraries are compared by their number.
    pub(super) fn matches(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Known(_), Self::Known(_)) => self == other,
            _ => self.count() == other.count(),
        }
    }
}
