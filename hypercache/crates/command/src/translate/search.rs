//! The commands that Redis Search propagates. It propagates the changes to documents separately, as `HSET` and `DEL`.

use std::collections::BTreeSet;

use hypercache_data::rdb::Loss;
use hypercache_data::rdb::file::describe_index;
use hypercache_data::rdb::search::serialized_index_name;
use hypercache_resp::Args;

use crate::translate::{Action, Translation};
use crate::{ReplyError, error};

/// A change to the search indexes of the source. An index is named as in messages.
#[derive(Debug, Clone)]
pub enum IndexChange {
    Created(String),
    Dropped(String),
    /// All databases were flushed, or the selected one.
    Flushed {
        is_all: bool,
    },
}

impl IndexChange {
    /// Updates the source's indexes. Redis has them only in database 0.
    pub fn apply(self, indexes: &mut BTreeSet<String>, database: usize) {
        match self {
            Self::Created(index) => drop(indexes.insert(index)),
            Self::Dropped(index) => drop(indexes.remove(&index)),
            Self::Flushed { is_all } if is_all || database == 0 => indexes.clear(),
            Self::Flushed { .. } => {}
        }
    }
}

/// `name` is in upper case, and lacks `FT.` or `_FT.`.
pub(super) fn translate(name: &[u8], args: Args<'_>) -> Translation {
    let subject = args.get(1).ok_or(error::SYNTAX)?;
    Ok(vec![match name {
        b"CREATE" | b"_CREATEIFNX" => Action::Indexes(IndexChange::Created(describe_index(subject))),
        b"_RESTOREIFNX" if let Some(name) = args.get(3).and_then(serialized_index_name) => {
            Action::Indexes(IndexChange::Created(describe_index(&name)))
        }
        b"DROP" | b"_DROPIFX" | b"DROPINDEX" | b"_DROPINDEXIFX" => {
            Action::Indexes(IndexChange::Dropped(describe_index(subject)))
        }
        // These change an index that has been reported.
        b"ALTER" | b"_ALTERIFNX" | b"SYNUPDATE" | b"ALIASADD" | b"_ALIASADDIFNX" | b"ALIASUPDATE"
        | b"ALIASDEL" | b"_ALIASDELIFX" => return Ok(Vec::new()),
        // A suggestion dictionary is a key.
        b"SUGADD" | b"SUGDEL" => Action::Unsupported {
            key: subject.to_vec(),
            type_name: "trietype0".to_owned(),
            may_delete: name == b"SUGDEL",
        },
        // Only in RediSearch 1.x do these commands carry the documents.
        b"ADD" | b"SAFEADD" | b"DEL" => return Err(ReplyError::err("RediSearch 1.x is not supported")),
        _ => Action::Loss(Loss::ModuleData),
    }])
}
