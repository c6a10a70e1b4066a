//! Commands and categories of Redis and Valkey that this server does not implement.
//!
//! A rule may name them, so that an existing ACL file loads. It has no effect, but is listed and saved. Other unknown
//! names stay errors: a misspelt `-flushal` must not leave `FLUSHALL` allowed.

/// Commands and subcommands, separated by spaces.
const COMMANDS: &str = "\
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop \
    arring arscan arseek arset backup bf.debug blmovem cf.debug client|capa client|import-source cluster|addslots \
    cluster|addslotsrange cluster|bumpepoch cluster|cancelslotmigrations cluster|delslots cluster|delslotsrange \
    cluster|failover cluster|flushslot cluster|flushslots cluster|forget cluster|getslotmigrations cluster|meet \
    cluster|migrateslots cluster|migration cluster|replicate cluster|saveconfig cluster|set-config-epoch \
    cluster|setslot cluster|slaves cluster|slot-stats cluster|syncslots delex delifeq digest himport increx lmovem \
    msetex restore-asking script|show sdiffcard sflush sunioncard trimslots vadd vcard vdim vemb vgetattr \
    vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim xackdel xcfgset xdelex xidmprecord xnack";

/// Prefixes of the modules that Redis 8 bundles, none of whose commands exist here.
const MODULES: [&str; 9] =
    ["_ft.", "cms.", "ft.", "json.", "search.", "tdigest.", "timeseries.", "topk.", "ts."];

const CATEGORIES: [&str; 7] = ["@array", "@cms", "@json", "@search", "@tdigest", "@timeseries", "@topk"];

/// Whether `name`, a rule without its sign, names such a command, one of its subcommands, or such a category.
pub fn contains(name: &[u8]) -> bool {
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    if CATEGORIES.contains(&name.as_str()) {
        return true;
    }
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'))
    };
    let container = name.split('|').next().unwrap_or_default();
    name.split('|').all(is_word)
        && (MODULES.iter().any(|prefix| name.starts_with(prefix))
            || COMMANDS.split(' ').any(|known| known == name || known == container))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::table::table;
    use crate::security::acl::categories;

    /// A rule about an implemented command must never be ignored.
    #[test]
    fn nothing_that_is_implemented_is_listed() {
        for command in table().all() {
            assert!(!contains(command.name.as_bytes()), "{}", command.name);
        }
        for category in categories::CATEGORIES {
            assert!(!contains(format!("@{category}").as_bytes()), "{category}");
        }
    }
}
