//! The families of commands, as Redis names them.

use hypercache_base::named_enum;

named_enum! {
    /// A command's family. It appears in `COMMAND DOCS` and implies an ACL category.
    pub enum Group as name {
        Bitmap = "bitmap",
        Bloom = "bf",
        Cluster = "cluster",
        Cms = "cms",
        Connection = "connection",
        Cuckoo = "cf",
        Generic = "generic",
        Geo = "geo",
        Hash = "hash",
        HyperLogLog = "hyperloglog",
        Json = "json",
        List = "list",
        PubSub = "pubsub",
        Scripting = "scripting",
        Search = "search",
        Server = "server",
        Set = "set",
        SortedSet = "sorted-set",
        Stream = "stream",
        String = "string",
        TDigest = "tdigest",
        TopK = "topk",
        Transactions = "transactions",
    }
}

impl Group {
    /// Redis's ACL category that goes with the group, if there is one.
    pub(super) fn category(self) -> Option<&'static str> {
        match self {
            Self::Bloom => Some("bloom"),
            Self::Cuckoo => Some("cuckoo"),
            Self::Generic => Some("keyspace"),
            Self::Cluster | Self::PubSub | Self::Server => None,
            Self::SortedSet => Some("sortedset"),
            Self::Transactions => Some("transaction"),
            _ => Some(self.name()),
        }
    }
}

impl Group {
    /// Whether its commands count as use of the selected store. Handshakes and monitoring do not.
    pub fn uses_store(self) -> bool {
        !matches!(self, Self::Cluster | Self::Connection | Self::Server)
    }
}
