//! Reasons for removing an entry.

use hypercache_base::named_enum;

named_enum! {
    /// Why an entry was removed.
    #[derive(Hash)]
    pub enum Departure as word {
        /// A command deleted the key or its last element.
        Deleted = "deleted",
        /// The key expired.
        Expired = "expired",
        /// The key was evicted.
        Evicted = "evicted",
    }
}
