//! Confines the stream of a link with a route to one database of the primary, and to one store.

use hypercache_command::Command;
use hypercache_command::families::database::store_arguments;
use hypercache_command::spec::Run;
use hypercache_data::value::number;
use hypercache_persistence_files::backup::catalog::{Functions, library_name, missing_libraries};
use hypercache_resp::{Args, OwnedArgs};

use crate::follower::applier::{Applier, stop};
use crate::follower::problem::{Problem, Remedy};

impl Applier<'_> {
    /// Returns none if nothing is left to run, or else the command that replaces `args`, if there is one.
    #[expect(clippy::option_option, reason = "a command is dropped, kept or replaced")]
    pub(super) fn confine(
        &mut self,
        command: &Command,
        args: Args<'_>,
    ) -> Result<Option<Option<OwnedArgs>>, Problem> {
        let number = |at| usize::try_from(number::decimal(args.get(at)?)?).ok();
        let (link, mut named) = (self.link, store_arguments(command, args).filter_map(number));
        if link.route.is_none() {
            return named.try_for_each(|database| self.check_database(database)).map(|()| Some(None));
        }
        let (name, is_selected) = (command.name.as_str(), link.takes(self.database));
        let is_named = named.any(|database| link.takes(database));
        Ok(Some(match name {
            // The stream does not have the values that come from another database.
            _ if is_named && (!is_selected || name == "SWAPDB") => {
                return Err(Problem::new(
                    Remedy::Resync,
                    format!("{name} has brought keys from another database"),
                ));
            }
            "FUNCTION|LOAD" => return self.load_library(&args[args.len() - 1]).map(|()| None),
            "FUNCTION|RESTORE" => {
                let libraries = Functions::of_payload(args.get(2).unwrap_or_default()).libraries();
                let libraries = libraries.map_err(|reason| stop(args, &reason))?;
                return libraries.iter().try_for_each(|code| self.load_library(code)).map(|()| None);
            }
            "FLUSHALL" => Some(OwnedArgs::new(["FLUSHDB"])),
            // Libraries and channels belong to the whole node, so the clients of other stores may be using them.
            "PUBLISH" | "SPUBLISH" => return Ok(None),
            _ if !is_selected || matches!(command.spec.run, Run::Script(_)) => return Ok(None),
            "MOVE" => Some(OwnedArgs::new([b"DEL", args.get(1).unwrap_or_default()])),
            "COPY" if is_named => {
                let replace = args.from(3).iter().filter(|word| word.eq_ignore_ascii_case(b"REPLACE"));
                Some(OwnedArgs::new(args.iter().take(3).chain(replace)))
            }
            _ if store_arguments(command, args).next().is_some() => return Ok(None),
            _ => None,
        }))
    }

    /// Returns whether a library must be loaded. Fails if it would replace one that this link has not added.
    pub(super) fn claim_library(&mut self, code: &[u8]) -> Result<bool, Problem> {
        self.flush()?;
        let (follower, name) = (self.link.follower, library_name(code));
        if follower.state.lock().libraries.contains(name) {
            return Ok(true);
        }
        // A partial resync would repeat the earlier commands of the batch.
        let resync = |problem: Problem| Problem::new(Remedy::Resync, problem.summary);
        let present = follower.node.scripting.libraries().map_err(|error| resync(error.into()))?;
        let missing = missing_libraries([&code.to_vec()], &present);
        if missing.map_err(|reason| Problem::new(Remedy::Stop, reason))?.is_empty() {
            return Ok(false);
        }
        self.link.change(|state| state.libraries.extend([name.to_vec()])).map(|()| true).map_err(resync)
    }
}
