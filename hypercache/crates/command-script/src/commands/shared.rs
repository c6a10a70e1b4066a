//! Function libraries as cluster state: computes what a command would change, and applies what the cluster
//! has committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hypercache_command::error::Cause;
use hypercache_command::spec::ScriptCommand;
use hypercache_command::{Outcome, ReplyError};
use hypercache_resp::Args;

use crate::commands::Scripting;
use crate::functions::{Functions, NO_LIBRARY, Policy};
use crate::running::Running;
use crate::{commands, payload, sandbox, thread_stack};

/// Library sources by name.
pub type Sources<'a> = BTreeMap<&'a str, &'a [u8]>;

/// What a command changes.
#[derive(Debug, Default)]
pub struct Preview {
    /// The libraries that it deletes.
    pub remove: BTreeSet<String>,
    /// The sources of the libraries that the command adds or replaces.
    pub put: BTreeMap<String, Vec<u8>>,
    /// The reply to `FUNCTION LOAD`.
    pub loaded: Option<String>,
}

/// The source code of each library by its name.
type OwnedSources = BTreeMap<String, Vec<u8>>;

impl Scripting {
    /// Tries a command that `changes_libraries` on `current`, in a scratch Lua state.
    ///
    /// # Errors
    /// The error that the command would get on a standalone node.
    pub fn preview(
        &self,
        current: &Sources<'_>,
        command: ScriptCommand,
        args: Args<'_>,
    ) -> Result<Preview, ReplyError> {
        let mut preview = Preview::default();
        match command {
            // `FUNCTION DELETE` and `FLUSH` run no Lua, so that they can also remove a library that no longer loads.
            ScriptCommand::FunctionDelete => {
                let name = current.keys().find(|name| name.as_bytes() == &args[2]).ok_or(NO_LIBRARY)?;
                preview.remove.insert((*name).to_owned());
            }
            ScriptCommand::FunctionFlush => {
                commands::check_function_flush(args)?;
                preview.remove.extend(current.keys().map(|name| (*name).to_owned()));
            }
            _ => self.with_scratch(current, |functions| {
                commands::admit_libraries(functions.source_bytes(), args)?;
                functions.is_for_client = true;
                if command == ScriptCommand::FunctionLoad {
                    preview.loaded = Some(commands::load(functions, args)?);
                } else {
                    commands::restore(functions, args)?;
                }
                let after = sources(functions);
                let removed = current.keys().filter(|name| !after.contains_key(**name));
                preview.remove.extend(removed.map(|name| (*name).to_owned()));
                let changed = after.iter().filter(|(name, source)| current.get(**name) != Some(*source));
                preview.put.extend(changed.map(|(name, source)| ((*name).to_owned(), source.to_vec())));
                Ok(())
            })?,
        }
        Ok(preview)
    }

    /// The names of the `candidates` that have a function in common with `current` or an earlier candidate.
    ///
    /// # Errors
    /// A library cannot be loaded for another reason.
    pub fn conflicts(
        &self,
        current: &Sources<'_>,
        candidates: &Sources<'_>,
    ) -> Result<Vec<String>, ReplyError> {
        let mut conflicts = Vec::new();
        self.with_scratch(current, |functions| {
            for (name, source) in candidates {
                match functions.load(source, false) {
                    Ok(_) => {}
                    Err(error) if error.is(Cause::DuplicateFunction) => conflicts.push((*name).to_owned()),
                    Err(error) => return Err(error),
                }
            }
            Ok(())
        })?;
        Ok(conflicts)
    }

    fn with_scratch(
        &self,
        current: &Sources<'_>,
        work: impl FnOnce(&mut Functions) -> Outcome + Send,
    ) -> Outcome {
        thread_stack::run(|| {
            let running = Arc::new(Running::new(Arc::clone(&self.registry), self.running.version));
            let mut functions = Functions::new(running).map_err(sandbox::to_reply)?;
            current.values().try_for_each(|source| functions.load(source, false).map(drop))?;
            work(&mut functions)
        })
    }

    /// The sources of this node's libraries by name, and their `FUNCTION DUMP` payload.
    ///
    /// # Errors
    /// A script is overdue.
    pub fn sources_and_dump(&self) -> Result<(OwnedSources, Vec<u8>), ReplyError> {
        let interpreters = self.enter()?;
        let named =
            interpreters.functions.libraries().map(|library| (library.name.clone(), library.source.clone()));
        Ok((named.collect(), interpreters.functions.dump()))
    }

    /// Makes this node's libraries match `wanted` in one step. Unchanged libraries keep their Lua state.
    ///
    /// # Errors
    /// A script is overdue, or a library cannot be loaded.
    pub fn set_libraries(&self, wanted: &Sources<'_>) -> Outcome {
        self.edit(|interpreters| {
            let present = sources(&interpreters.functions);
            let changed = wanted.iter().filter(|(name, source)| present.get(**name) != Some(*source));
            let changed = payload::write(changed.map(|(_, source)| *source));
            let obsolete = present.keys().filter(|name| !wanted.contains_key(**name));
            let obsolete: Vec<String> = obsolete.map(|name| (*name).to_owned()).collect();
            obsolete.iter().try_for_each(|name| interpreters.functions.delete(name.as_bytes()))?;
            interpreters.functions.restore(&changed, Policy::Replace)
        })
    }

    /// Writes the libraries to the data directory, if the node has persistence.
    ///
    /// # Errors
    /// A script is overdue, or the disk fails.
    pub fn persist_libraries(&self) -> Outcome {
        let Some(keep) = self.keep.get() else { return Ok(()) };
        let dump = self.enter()?.functions.dump();
        keep(&dump).map_err(commands::not_persisted)
    }
}

fn sources(functions: &Functions) -> Sources<'_> {
    functions.libraries().map(|library| (library.name.as_str(), library.source.as_slice())).collect()
}
