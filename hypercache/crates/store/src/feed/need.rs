//! What a replica needs to apply a write or to load a value, beyond what every Redis 7.0 has.

use hypercache_data::rdb::module;
use hypercache_data::rdb::module::Export;
use hypercache_data::value::view::ValueRef;

/// Something that not every replica has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// A write that only a HyperCache node can apply, with the error for other replicas.
    Native(&'static str),
    /// The JSON module.
    Json,
    /// Hash field TTLs.
    FieldTtls,
    /// The database with this index.
    Database(usize),
}

/// What a replica has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capabilities {
    /// It is a HyperCache node, and applies the commands of `Batch::push_for_nodes`.
    pub is_node: bool,
    pub json: bool,
    pub field_ttls: bool,
    /// Its `databases` parameter.
    pub databases: usize,
}

/// A key that has a need, by the index of its store and its name.
pub type Example = (usize, Vec<u8>);

impl Need {
    /// What a replica needs to hold this value.
    pub fn of(value: ValueRef<'_>) -> Option<Self> {
        match module::export_of(value) {
            Some(Export::Refused(reason)) => Some(Self::Native(reason)),
            Some(Export::WithJsonModule) => Some(Self::Json),
            None => value.as_hash().and_then(|hash| hash.earliest()).map(|_| Self::FieldTtls),
        }
    }

    /// The error for a replica that lacks it.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Native(reason) => reason,
            Self::Json => {
                "JSON documents are not sent unless the replica is known to have the JSON module; see redis-replica-json"
            }
            Self::FieldTtls => {
                "hash field TTLs require a replica with Redis 7.4, Valkey 9 or later; see redis-replica-server"
            }
            Self::Database(_) => {
                "a store has a higher index than the replica's databases; raise databases on the replica, and see redis-replica-databases"
            }
        }
    }
}

impl Capabilities {
    pub fn meet(self, need: Need) -> bool {
        match need {
            Need::Native(_) => self.is_node,
            Need::Json => self.json,
            Need::FieldTtls => self.field_ttls,
            Need::Database(index) => index < self.databases,
        }
    }
}
