//! Which commands `MULTI` queues, and which keys `EXEC` locks for them.

use hypercache_command::Command;
use hypercache_command::context::{Place, Places};
use hypercache_command::spec::{Flags, Keys, Route, Run, SessionCommand};
use hypercache_session::transaction::Queued;
use hypercache_session::watch::WatchList;
use hypercache_store::Registry;

/// Whether a command after `MULTI` runs immediately instead of being queued.
pub fn runs_immediately(command: &Command) -> bool {
    use SessionCommand::{Discard, Exec, Multi, Quit, Reset, Watch};
    matches!(command.spec.run, Run::Session(Discard | Exec | Multi | Quit | Reset | Watch))
}

/// The places of the queued commands' keys and the watched keys, and whether any command writes. `store` is the
/// selected store. Returns none if a command may touch keys that it does not name.
pub fn places(
    registry: &Registry,
    store: usize,
    queued: &[Queued],
    watched: Option<&WatchList>,
) -> Option<(Places, bool)> {
    let mut writes = false;
    for Queued { command, args } in queued {
        match command.spec.run {
            // A script can touch any key.
            Run::Script(_) => return None,
            Run::Data(_)
                if command.spec.keys == Keys::None || command.spec.uses_undeclared_keys(args.view()) =>
            {
                return None;
            }
            Run::Data(_) => writes |= command.spec.flags.has(Flags::WRITE),
            _ => {}
        }
    }
    Some((named_places(registry, store, queued, watched), writes))
}

/// The places of all keys that the queued data commands may write. Returns none if one may write keys that it does not name.
pub fn written_places(registry: &Registry, store: usize, queued: &[Queued]) -> Option<Places> {
    let names_its_keys = |Queued { command, args }: &Queued| {
        !command.spec.flags.has(Flags::WRITE)
            || command.spec.keys != Keys::None && !command.spec.uses_undeclared_keys(args.view())
    };
    queued.iter().all(names_its_keys).then(|| named_places(registry, store, queued, None))
}

/// A place that represents the partition of an unsharded store, for a command that may name no key. None for a sharded store.
pub fn unsharded_place(registry: &Registry, store: usize) -> Option<Place> {
    registry.get(store).filter(|store| !store.group().is_sharded()).map(|_| Place {
        store,
        shard: 0,
        hash: 0,
    })
}

/// The places of the watched keys, and of the keys that the queued data commands and scripts name. A script or a store-wide
/// command adds its `unsharded_place`.
#[inline]
pub fn named_places(
    registry: &Registry,
    mut store: usize,
    queued: &[Queued],
    watched: Option<&WatchList>,
) -> Places {
    let mut places = Places::new();
    for Queued { command, args } in queued {
        let args = args.view();
        if matches!(command.spec.run, Run::Session(SessionCommand::Select)) {
            // A `SELECT` of an unknown store fails later and leaves the selection unchanged.
            store = args.get(1).and_then(|name| registry.find(name)).map_or(store, |found| found.index());
        }
        if !matches!(command.spec.run, Run::Data(_) | Run::Script(_)) {
            continue;
        }
        if matches!(command.spec.run, Run::Script(script) if script.is_call())
            || matches!(command.spec.answered_by(), Route::Holders(_) | Route::Scan)
        {
            places.extend(unsharded_place(registry, store));
        }
        if command.has_one_key(args) {
            if let Some(place) = args.get(1).and_then(|key| Place::of(registry, store, key)) {
                places.push(place);
            }
            continue;
        }
        let keys = command.spec.keys.positions(args).filter_map(|at| args.get(at));
        places.extend(keys.filter_map(|key| Place::of(registry, store, key)));
        if let Some(Ok(Some((other, at)))) = command.spec.other_store.map(|plan| plan(args, registry)) {
            places.extend(args.get(at).and_then(|key| Place::of(registry, other, key)));
        }
    }
    let watched = watched.into_iter().flat_map(WatchList::keys);
    places.extend(watched.filter_map(|(store, key)| Place::of(registry, store, key)));
    places
}
