//! The settings of the `node` section.

use std::path::PathBuf;

use hypercache_base::memory_policy::LIMIT_BYTES_MIN;

use crate::setting::bound::{TB, bytes};
use crate::setting::declare::settings;
use crate::{MemoryLimit, RedisVersion};

settings! {
    Node, NodeSection {
        /// Node name, unique within the cluster: 1 to 64 letters, digits, `-`, `_` or `.`, starting with a
        /// letter or digit.
        id: String = "node-1".to_owned(), env("HYPERCACHE_NODE_ID"),
            flag("NAME", "Node name, unique within the cluster");
        /// Data directory. Each node needs its own. Defaults to `./data/<id>`.
        data_dir: PathBuf = PathBuf::from("./data/node-1"), env("HYPERCACHE_DATA_DIR"),
            flag("DIR", "Data directory [default: ./data/<node id>]");
        /// Memory limit for the whole process. As usage approaches it, the node frees memory in stages and
        /// finally rejects writes, to avoid the kernel's OOM killer. `auto` uses the cgroup (container)
        /// limit, or else the machine's memory. With an explicit size, the smaller of the two applies. 0
        /// disables the limit.
        // The minimum is more than an idle node uses.
        memory_limit: MemoryLimit = MemoryLimit::Auto, range(bytes(LIMIT_BYTES_MIN, 1024 * TB).or_zero()),
            env("HYPERCACHE_MEMORY_LIMIT"),
            flag("SIZE", "Memory limit for the process, such as 4GB; auto uses the cgroup limit or the machine's \
                memory; 0 means no limit");
        /// Disables transparent huge pages for the process, as Redis does. They can raise resident memory far
        /// above the size of the data. Linux only.
        disable_thp: bool = true, env("HYPERCACHE_DISABLE_THP"), redis(&["disable-thp"]);
        /// The Redis version that INFO, HELLO, Lua scripts and /health report. Clients use it to select
        /// features. All commands work with any value.
        redis_version: RedisVersion = RedisVersion::IMPLEMENTED, env("HYPERCACHE_REDIS_VERSION");
    }
}
