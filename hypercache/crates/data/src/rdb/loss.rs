//! The parts of Redis and Valkey data that HyperCache cannot represent exactly.

/// Something that is dropped or changed while the value itself is loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Loss {
    /// Valkey allows later expiration times than Redis and HyperCache.
    #[error("hash field TTLs of thousands of years are shortened")]
    FieldTtl,
    /// Key metadata that Redis also drops when its module is absent.
    #[error("optional module metadata is not imported")]
    OptionalMetadata,
    /// Key metadata without which Redis refuses to load the key.
    #[error("required module metadata cannot be imported")]
    RequiredMetadata,
    /// Module state outside the keyspace.
    #[error("module data outside keys, such as search indexes, is not imported")]
    ModuleData,
    /// The definition of an index of Redis Search. The indexed keys are not affected.
    #[error("not carried over, so create it again with FT.CREATE")]
    SearchIndex,
    /// A Valkey cluster node was receiving slots.
    #[error("the source was receiving slots from another node, so their keys may be incomplete")]
    SlotImport,
    /// RedisJSON 2 keeps such a document, and Redis 8 deletes it.
    #[error("the file does not show whether the source kept a JSON document that lost its last member")]
    EmptiedDocument,
    /// A script that the source has propagated as a call.
    #[error("a script raised an error, so data may differ unless it did on the source too")]
    ScriptError,
}
