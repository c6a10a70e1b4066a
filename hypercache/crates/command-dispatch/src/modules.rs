//! The Redis modules whose commands are built in. Clients detect JSON, search and the probabilistic types by these names.

use hypercache_command::Command;
use hypercache_resp::ReplyWriter;

/// A Redis module whose commands are built in.
pub struct Module {
    /// The name under which Redis lists the module.
    pub name: &'static str,
    /// The version whose commands are implemented, with two decimal digits each for minor and patch.
    pub version: u32,
    prefixes: &'static [&'static str],
}

impl Module {
    /// Whether a command belongs to this module.
    pub fn has(&self, command: &Command) -> bool {
        self.prefixes.iter().any(|prefix| command.name.starts_with(prefix))
    }
}

pub const BUILT_IN: [Module; 3] = [
    Module { name: "ReJSON", version: 80_800, prefixes: &["JSON."] },
    Module { name: "bf", version: 80_800, prefixes: &["BF.", "CF.", "CMS.", "TDIGEST.", "TOPK."] },
    Module { name: "search", version: 80_800, prefixes: &["FT."] },
];

/// Writes the list for `MODULE LIST` and `HELLO`.
pub fn write_list(reply: &mut ReplyWriter) {
    reply.array(BUILT_IN.len());
    for module in &BUILT_IN {
        reply.map(4);
        reply.field("name").bulk(module.name);
        reply.field("ver").integer(module.version.into());
        reply.field("path").bulk("");
        reply.field("args").array(0);
    }
}
