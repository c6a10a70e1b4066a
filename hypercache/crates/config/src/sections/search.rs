//! The settings of the `search` section.

use std::time::Duration;

use crate::setting::bound::{LONG_MAX, MILLISECOND, count, millis, seconds, time};
use crate::setting::declare::settings;

settings! {
    #[derive(Eq)]
    Search, SearchSection {
        /// A search without `TIMEOUT` fails after this long. That includes waiting for its index to be built.
        /// 0 disables the limit.
        timeout: Duration = seconds(5), range(time(millis(1), millis(LONG_MAX)).or_zero()),
            env("HYPERCACHE_SEARCH_TIMEOUT"), redis(&["search-timeout"]), redis_unit(MILLISECOND),
            changeable();
        /// The most search indexes of one store. In a cluster, the node that receives `FT.CREATE` applies its
        /// own value.
        max_indexes: usize = 1024, range(count(1, 16_384)), env("HYPERCACHE_SEARCH_MAX_INDEXES");
    }
}
