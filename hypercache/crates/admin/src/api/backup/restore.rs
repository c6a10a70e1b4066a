//! Prepares a restore. Everything is done with ordinary commands, so it is routed, persisted and replicated as usual.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use hypercache_config as config;
use hypercache_config::index::{Edit, Rejected};
use hypercache_config::{Compression, Eviction, Persistence, PersistenceMode, STORES_MAX};
use hypercache_persistence_files::backup::inventory::Preparation;
use hypercache_resp::frame::Frame;
use hypercache_server_http::body;
use hypercache_server_http::context::{Context, RequestContext};
use hypercache_server_http::openapi::errors::{Conflict, Unavailable};
use hypercache_server_http::problem::Problem;
use hypercache_server_http::restore::{BODY_BYTES_MAX, OnlyQuery, admit, deny, is_unrestricted, require};
use hypercache_store::Store;
use hypercache_store::indexes::StoredIndex;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::persistence::RestoreStarted;
use hypercache_telemetry::operation::RESTORE_PREPARE;

/// Begins a restore.
///
/// Creates stores, loads function libraries, applies settings, deletes the keys that are to be replaced, and creates
/// search indexes. If a step before the deletion fails, the new stores are dropped again.
#[utoipa::path(
    post,
    path = "/api/admin/restore",
    request_body(description = "`replace`, `merge`, `stores`, `functions`, `indexes`, `altered_stores` and `settings`.", content(("application/json"))),
    responses(Conflict, Unavailable)
)]
pub async fn prepare(
    context: Context<OnlyQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<StatusCode, Problem> {
    let OnlyQuery { only } = context.query()?;
    let store = admit(&context, &headers, "restore", only.as_deref()).await?;
    let preparation: Preparation = body::declared_json(&headers, body, BODY_BYTES_MAX).await?;
    store.map_or(Ok(()), |store| check_within(&context, store, &preparation))?;
    let (user, client, client_id) = context.caller.audited();
    let mode = match (preparation.replace, preparation.merge) {
        (true, _) => "replace",
        (false, true) => "merge",
        (false, false) => "empty_target",
    };
    let running = RESTORE_PREPARE.start();
    let name = store.map(Store::name).or(only);
    running.scope(|| RestoreStarted { store: name.as_deref(), mode, user, client, client_id }.emit());
    let _replacing =
        (preparation.replace && name.is_none()).then(|| Arc::clone(&context.state.registry.replacing));
    let mut created = Vec::new();
    let result = set_up(&context, &preparation, name.is_some(), &mut created).await;
    if let Err(problem) = result {
        for name in &created {
            // The first failure is the one to report, and `STORE DROP` logs its own.
            drop(run(&context, ["STORE", "DROP", name]).await);
        }
        return Err(problem);
    }
    if preparation.replace && name.is_none() {
        run(&context, ["FLUSHALL"]).await?;
    } else if let Some(store) = store.filter(|_| preparation.replace) {
        context.runner(store).run_internal(["FLUSHDB"]).await?;
    }
    for (store, indexes) in &preparation.indexes {
        create_indexes(&context, context.store(Some(&store.to_string()))?, indexes).await?;
    }
    running.succeed();
    Ok(StatusCode::NO_CONTENT)
}

/// Checks that a restore of an existing store changes no other, and that the user may take all its steps. A user who
/// has rights only to that store changes no settings, because the archive could raise its budget.
fn check_within(context: &RequestContext, store: &Store, preparation: &Preparation) -> Result<(), Problem> {
    let Preparation { replace, stores, functions, indexes, altered_stores, settings, .. } = preparation;
    let mut changed = indexes.keys().chain(altered_stores.iter().map(|altered| &altered.index));
    if !stores.is_empty() || !settings.is_empty() || changed.any(|index| *index != store.index()) {
        let detail = format!("a restore of store {} cannot change anything else", store.name());
        return Err(Problem::bad_request(detail));
    }
    if !is_unrestricted(context) && (functions.is_some() || !altered_stores.is_empty()) {
        return Err(deny(
            context,
            "restore",
            "settings and function libraries need a user without restrictions",
        ));
    }
    let steps = [("restore", true), ("flushdb", *replace), ("ft.create", !indexes.is_empty())];
    let steps = Vec::from_iter(steps.into_iter().filter(|it| it.1).map(|it| it.0));
    require(context, "restore", store, &steps)?;
    if !is_unrestricted(context) {
        steps.iter().try_for_each(|command| context.runner(store).require_named(command))?;
    }
    // The indexes are created after the keys are deleted, and the other stores count against a limit too.
    let kept = context.state.registry.named().filter(|it| !replace || it.index() != store.index());
    let mut bytes: usize = kept.map(|it| it.indexes().iter().map(StoredIndex::bytes).sum::<usize>()).sum();
    let mut own = if *replace { Vec::new() } else { store.indexes().to_vec() };
    for index in indexes.values().flatten() {
        match Edit::AddWithin(index.clone(), context.state.max_indexes).apply(&own, bytes) {
            Ok(all) => (own, bytes) = (all, bytes + index.bytes()),
            Err(Rejected::Exists) => {}
            Err(reason) => {
                return Err(Problem::bad_request(format!("search index {}: {reason}", index.label())));
            }
        }
    }
    Ok(())
}

/// Creates the search indexes of a store, except those that an earlier attempt has created.
async fn create_indexes(
    context: &RequestContext,
    store: &Store,
    indexes: &[StoredIndex],
) -> Result<(), Problem> {
    let existing = store.indexes();
    for index in indexes.iter().filter(|index| existing.iter().all(|other| other.args != index.args)) {
        let command =
            Vec::from_iter([&b"FT.CREATE"[..]].into_iter().chain(index.args.iter().map(Vec::as_slice)));
        context
            .runner(store)
            .run_internal(command)
            .await
            .map_err(|problem| problem.about(&format!("cannot create search index {}", index.label())))?;
    }
    Ok(())
}

/// Adds the name of each new store to `created`.
async fn set_up(
    context: &RequestContext,
    preparation: &Preparation,
    is_partial: bool,
    created: &mut Vec<String>,
) -> Result<(), Problem> {
    let altered_default = preparation.altered_stores.iter().find(|store| store.index == 0);
    let default = match altered_default {
        Some(store) => Arc::new(store.parse().map_err(Problem::bad_request)?),
        None => context.store(None)?.rules(),
    };
    let mut stores: Vec<_> = preparation.stores.iter().collect();
    stores.sort_by_key(|store| store.index);
    for store in stores {
        let settings = store.parse().map_err(Problem::bad_request)?;
        create(context, store.index, (&settings, &default), created)
            .await
            .map_err(|problem| problem.about(&format!("cannot create store {}", store.name)))?;
    }
    if let Some(functions) = &preparation.functions {
        let payload = functions.payload().map_err(Problem::bad_request)?;
        let policy =
            if preparation.replace && !is_partial || preparation.merge { "REPLACE" } else { "APPEND" };
        let restored = run(context, [&b"FUNCTION"[..], b"RESTORE", &payload, policy.as_bytes()]).await;
        restored.map_err(|problem| problem.about("cannot load the function libraries"))?;
    }
    let applied = apply_settings(context, preparation, (!is_partial).then_some(&*default)).await;
    applied.map_err(|problem| problem.about("cannot apply the archive's settings (--merge leaves them out)"))
}

/// Without `default`, the numbered databases and the node keep their settings.
async fn apply_settings(
    context: &RequestContext,
    preparation: &Preparation,
    default: Option<&config::Store>,
) -> Result<(), Problem> {
    if let Some(default) = default {
        set_parameters(context, preparation.settings.parameters.clone(), default).await?;
    }
    for store in preparation.altered_stores.iter().chain(&preparation.stores) {
        let present = context.store(Some(&store.index.to_string()))?.rules();
        let wanted = store.parse().map_err(Problem::bad_request)?;
        alter(context, &config::Store { name: present.name.clone(), ..wanted }, &present).await?;
    }
    let (diagnosis, lists) = (Arc::clone(&context.state.diagnosis), preparation.settings.lists.clone());
    let imported = tokio::task::spawn_blocking(move || diagnosis.import_lists(&lists)).await;
    imported.map_err(|_| Problem::stopping())?.map_err(|error| crate::mutes::refusal(&error).into())
}

async fn create(
    context: &RequestContext,
    index: usize,
    (store, default): (&config::Store, &config::Store),
    created: &mut Vec<String>,
) -> Result<(), Problem> {
    let registry = &context.state.registry;
    if index >= STORES_MAX || registry.get(index).is_some() {
        return Err(Problem::conflict("INDEX_TAKEN", format!("index {index} is not free")));
    }
    let fixed = |store: &config::Store| {
        (store.eviction == Eviction::Session, store.replication_factor, store.sharded)
    };
    let number = index.to_string();
    if config::database::is_numbered(index, &store.name)
        && registry.unused_database(number.as_bytes()).is_some()
        && fixed(store) == fixed(default)
    {
        run(context, ["SELECT", &number]).await?;
        let current = context.store(Some(&number))?.rules();
        created.push(current.name.clone());
        // `apply_settings` gives it the settings that it shares with the default store.
        return alter(context, &config::Store { name: current.name.clone(), ..store.clone() }, default).await;
    }
    let mut command = ["STORE", "CREATE", &store.name].map(str::to_owned).to_vec();
    command.extend(store.options(&settable(store)));
    command.extend(["REPLICAS".to_owned(), store.replication_factor.to_string()]);
    command.extend(["SHARDED".to_owned(), store.sharded.to_string()]);
    command.extend(["INDEX".to_owned(), number]);
    run(context, command).await?;
    created.push(store.name.clone());
    Ok(())
}

/// Gives the numbered databases and the node's parameters their settings with one `CONFIG SET`. A database that gets
/// a setting from `STORE ALTER` instead would no longer follow the default store.
async fn set_parameters(
    context: &RequestContext,
    mut parameters: BTreeMap<String, String>,
    default: &config::Store,
) -> Result<(), Problem> {
    let of_databases = |store: &config::Store| {
        let Persistence { mode, fsync, compression, .. } = store.persistence;
        let yes_or_no = |is_on| if is_on { "yes" } else { "no" }.to_owned();
        [
            ("maxmemory-policy", store.eviction.redis_name().to_owned()),
            ("no-evict-prefixes", store.no_evict_prefixes.to_string()),
            ("value-compression", store.value_compression.word().to_owned()),
            ("appendonly", yes_or_no(mode.logs())),
            ("appendfsync", fsync.redis_name().to_owned()),
            ("save", store.persistence.save().to_string()),
            ("rdbcompression", yes_or_no(compression != Compression::None)),
        ]
    };
    let present = of_databases(&context.store(None)?.rules());
    let changed = of_databases(default).into_iter().filter(|pair| !present.contains(pair));
    parameters.extend(changed.map(|(name, value)| (name.to_owned(), value)));
    if parameters.is_empty() {
        return Ok(());
    }
    let pairs = parameters.iter().flat_map(|(name, value)| [name.as_str(), value]);
    run(context, Vec::from_iter(["CONFIG", "SET"].into_iter().chain(pairs))).await.map(drop)
}

/// Sets the settings of `store` that are its own, or that differ from those of `other`.
async fn alter(
    context: &RequestContext,
    store: &config::Store,
    other: &config::Store,
) -> Result<(), Problem> {
    let mut words = settable(store);
    let different = store.words_unlike(other);
    words.retain(|key, _| different.contains_key(key) || store.own.contains(key));
    if words.is_empty() {
        return Ok(());
    }
    let command = ["STORE", "ALTER", &store.name].map(str::to_owned);
    run(context, [command.to_vec(), store.options(&words)].concat()).await.map(drop)
}

/// The settings other than the placement. A store that is not persistent takes no other persistence settings.
fn settable(store: &config::Store) -> BTreeMap<String, String> {
    let mut words = store.words();
    let is_persistent = store.persistence.mode != PersistenceMode::Disabled;
    words.retain(|key, _| match key.as_str() {
        "replication_factor" | "sharded" => false,
        key => is_persistent || key == "persistence.mode" || !key.starts_with("persistence."),
    });
    words
}

async fn run(context: &RequestContext, args: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<Frame, Problem> {
    context.runner(context.store(None)?).run_internal(args).await
}
