//! Size limits of the compact collection encodings.

/// The limits, named after Redis's parameters. They determine `OBJECT ENCODING` and the order of members, so
/// all nodes that replay the same requests need the same limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// `hash-max-listpack-entries`: fields of a hash.
    pub hash_listpack_entries: usize,
    /// `hash-max-listpack-value`: bytes of a field or of its value.
    pub hash_listpack_value: usize,
    /// `hll-sparse-max-bytes`: bytes of a HyperLogLog with sparse registers.
    pub hll_sparse_bytes: usize,
    /// `list-max-listpack-size`: elements per list chunk if positive. -1 to -5 limit a chunk to 4, 8, 16, 32
    /// or 64 KiB.
    pub list_listpack_size: i32,
    /// `set-max-intset-entries`: members of a set of integers.
    pub set_intset_entries: usize,
    /// `set-max-listpack-entries`: members of a set.
    pub set_listpack_entries: usize,
    /// `set-max-listpack-value`: bytes of a member.
    pub set_listpack_value: usize,
    /// `stream-idmp-duration`: how long a new stream detects duplicates.
    pub stream_idmp_seconds: usize,
    /// `stream-idmp-maxsize`: idempotency records per producer of a new stream.
    pub stream_idmp_records: usize,
    /// `stream-node-max-bytes`: bytes per stream block. With 0, only `stream::log::BLOCK_BYTES_MAX` applies.
    pub stream_node_bytes: usize,
    /// `stream-node-max-entries`: entries per stream block, including deleted ones. 0 means no limit.
    pub stream_node_entries: usize,
    /// `zset-max-listpack-entries`: members of a sorted set.
    pub zset_listpack_entries: usize,
    /// `zset-max-listpack-value`: bytes of a member.
    pub zset_listpack_value: usize,
}

impl Limits {
    /// Redis's defaults.
    pub const DEFAULT: Self = Self {
        hash_listpack_entries: 512,
        hash_listpack_value: 64,
        hll_sparse_bytes: 3000,
        list_listpack_size: -2,
        set_intset_entries: 512,
        set_listpack_entries: 128,
        set_listpack_value: 64,
        stream_idmp_seconds: 100,
        stream_idmp_records: 100,
        stream_node_bytes: 4096,
        stream_node_entries: 100,
        zset_listpack_entries: 128,
        zset_listpack_value: 64,
    };
}

impl Default for Limits {
    fn default() -> Self {
        Self::DEFAULT
    }
}
