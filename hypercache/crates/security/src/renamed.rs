//! `security.renamed_commands`: checks the entries, and restores the names of renamed commands.

use hypercache_command::names::{RenameError, with_own_name};
use hypercache_command::table::table;
use hypercache_command::{Call, Execution, Names, ReplyError};
use hypercache_command_engine::{Completion, Executor};
use hypercache_config::{Config, Rename, Secret};
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;

use crate::acl::absent;

/// The names by which clients know the commands. An entry for a Redis command that this server lacks has no effect.
///
/// # Errors
/// An entry is invalid. The message contains no new name.
pub fn names(config: &Config) -> Result<Names, String> {
    let mut names = Names::default();
    for (index, Rename { from: Secret(from), to: Secret(to) }) in
        config.security.renamed_commands.iter().enumerate()
    {
        let is_own_name = table().find(from.as_bytes()).is_some();
        let problem = match names.rename(from, to) {
            Ok(()) => continue,
            Err(RenameError::NameExists) => "Target command name already exists",
            Err(_) if !is_own_name && !from.contains(['|', '@']) && absent::contains(from.as_bytes()) => {
                continue;
            }
            Err(RenameError::NoSuchCommand) => "No such command in rename-command",
        };
        let is_secret =
            config.security.renamed_commands.iter().any(|other| other.to.0.eq_ignore_ascii_case(from));
        let shown = if is_secret && !is_own_name { String::new() } else { format!(" ({from})") };
        return Err(format!("security.renamed_commands: entry {}{shown}: {problem}", index + 1));
    }
    Ok(names)
}

/// The outermost executor of a node that has renamed commands. It gives each request its command's own name.
pub struct Renamed(pub Box<dyn Executor>);

fn with_own<T>(call: &Call<'_>, run: impl FnOnce(&Call<'_>) -> T) -> T {
    let own = with_own_name(call.command, call.args);
    run(&Call { args: own.as_ref().map_or(call.args, |own| own.view()), ..*call })
}

/// Makes an error's `Try NAME HELP.` use the name that the client has sent. The logs have the original one.
fn with_help_hint(error: ReplyError, call: &Call<'_>) -> ReplyError {
    let own = call.command.container.unwrap_or(call.command.spec).name;
    let Some(start) = error.text.strip_suffix(" HELP.").and_then(|text| text.strip_suffix(own)) else {
        return error;
    };
    let sent = String::from_utf8_lossy(&call.args[0]).to_ascii_uppercase();
    error.reworded(format!("{start}{sent} HELP."))
}

impl Executor for Renamed {
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        with_own(call, |call| self.0.execute(call, session, reply))
            .map_err(|error| with_help_hint(error, call))
    }

    fn refused(&self, call: &Call<'_>, session: &mut Session, refusal: &ReplyError) {
        with_own(call, |call| self.0.refused(call, session, refusal));
    }

    fn completed(&self, call: &Call<'_>, session: &mut Session, completion: Completion<'_>) {
        self.0.completed(call, session, completion);
    }

    fn settle(&self, session: &mut Session) {
        self.0.settle(session);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(entries: &[(&str, &str)]) -> Result<(), String> {
        let mut config = Config::default();
        let rename = |(from, to): &(&str, &str)| Rename {
            from: Secret((*from).to_owned()),
            to: Secret((*to).to_owned()),
        };
        config.security.renamed_commands = entries.iter().map(rename).collect();
        names(&config).map(drop).map_err(|error| error.replace("security.renamed_commands: ", ""))
    }

    #[test]
    fn invalid_entries_get_the_errors_of_redis_without_a_new_name() {
        for (entries, expected) in [
            (&[("FLUSHAL", "")][..], "entry 1 (FLUSHAL): No such command in rename-command"),
            (&[("CONFIG|SET", "")], "entry 1 (CONFIG|SET): No such command in rename-command"),
            (&[("KEYS", ""), ("keys", "")], "entry 2 (keys): No such command in rename-command"),
            (&[("KEYS", "get")], "entry 1 (KEYS): Target command name already exists"),
            (&[("KEYS", "hunter2"), ("DEL", "HUNTER2")], "entry 2 (DEL): Target command name already exists"),
            (&[("KEYS", "hunter2"), ("hunter2", "GET")], "entry 2: Target command name already exists"),
        ] {
            assert_eq!(check(entries), Err(expected.to_owned()));
        }
    }

    #[test]
    fn commands_that_only_redis_has_are_accepted() {
        assert_eq!(
            check(&[("RESTORE-ASKING", ""), ("FT.DROPINDEX", "x"), ("PFDEBUG", ""), ("SLAVEOF", "")]),
            Ok(())
        );
    }
}
