//! Prepares a restore. Everything is done with ordinary commands, so it is routed, persisted and replicated as usual.

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use hypercache_config as config;
use hypercache_config::units::HumanDuration;
use hypercache_config::{Eviction, PersistenceMode, STORES_MAX};
use hypercache_persistence_files::backup::inventory::Preparation;
use hypercache_resp::frame::Frame;
use hypercache_server_http::body;
use hypercache_server_http::context::{Context, NoQuery, RequestContext};
use hypercache_server_http::openapi::errors::{Conflict, Unavailable};
use hypercache_server_http::problem::Problem;
use hypercache_server_http::restore::{BODY_BYTES_MAX, admit};
use hypercache_store::Store;
use hypercache_store::indexes::StoredIndex;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::persistence::RestoreStarted;
use hypercache_telemetry::operation::RESTORE_PREPARE;

/// The option of `STORE CREATE` and `STORE ALTER` for each setting except the persistence and the replication factor.
const OPTIONS: [(&str, &str); 8] = [
    ("max_memory", "MAXMEMORY"),
    ("eviction", "EVICTION"),
    ("no_evict_prefixes", "NOEVICTPREFIXES"),
    ("default_ttl", "TTL"),
    ("cuckoo_filter", "FILTER"),
    ("miss_history", "HISTORY"),
    ("key_journal", "JOURNAL"),
    ("value_compression", "VALUECOMPRESSION"),
];

/// Begins a restore.
///
/// Creates stores, loads function libraries, deletes the keys that are to be replaced, and creates search indexes. If a
/// step before the deletion fails, the new stores are dropped again.
#[utoipa::path(
    post,
    path = "/api/admin/restore",
    request_body(description = "`replace`, `merge`, `stores`, `functions` and `indexes`.", content(("application/json"))),
    responses(Conflict, Unavailable)
)]
pub async fn prepare(context: Context, headers: HeaderMap, body: Body) -> Result<StatusCode, Problem> {
    admit(&context, &headers, "restore")?;
    let NoQuery {} = context.query()?;
    let preparation: Preparation = body::declared_json(&headers, body, BODY_BYTES_MAX).await?;
    let (user, client, client_id) = context.caller.audited();
    let mode = match (preparation.replace, preparation.merge) {
        (true, _) => "replace",
        (false, true) => "merge",
        (false, false) => "empty_target",
    };
    let running = RESTORE_PREPARE.start();
    running.scope(|| RestoreStarted { mode, user, client, client_id }.emit());
    let mut created = Vec::new();
    let result = set_up(&context, &preparation, &mut created).await;
    if let Err(problem) = result {
        for name in &created {
            // The first failure is the one to report, and `STORE DROP` logs its own.
            drop(run(&context, ["STORE", "DROP", name]).await);
        }
        return Err(problem);
    }
    if preparation.replace {
        run(&context, ["FLUSHALL"]).await?;
    }
    for (store, indexes) in &preparation.indexes {
        create_indexes(&context, context.store(Some(&store.to_string()))?, indexes).await?;
    }
    running.succeed();
    Ok(StatusCode::NO_CONTENT)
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
    created: &mut Vec<String>,
) -> Result<(), Problem> {
    let mut stores: Vec<_> = preparation.stores.iter().collect();
    stores.sort_by_key(|store| store.index);
    for store in stores {
        let settings = store.parse().map_err(Problem::bad_request)?;
        create(context, store.index, &settings, created)
            .await
            .map_err(|problem| problem.about(&format!("cannot create store {}", store.name)))?;
    }
    if let Some(functions) = &preparation.functions {
        let payload = functions.payload().map_err(Problem::bad_request)?;
        let policy = if preparation.replace || preparation.merge { "REPLACE" } else { "APPEND" };
        let restored = run(context, [&b"FUNCTION"[..], b"RESTORE", &payload, policy.as_bytes()]).await;
        restored.map_err(|problem| problem.about("cannot load the function libraries"))?;
    }
    Ok(())
}

async fn create(
    context: &RequestContext,
    index: usize,
    store: &config::Store,
    created: &mut Vec<String>,
) -> Result<(), Problem> {
    let registry = &context.state.registry;
    if index >= STORES_MAX || registry.get(index).is_some() {
        return Err(Problem::conflict("INDEX_TAKEN", format!("index {index} is not free")));
    }
    let default = context.store(None)?.rules();
    let fixed = |store: &config::Store| {
        (store.eviction == Eviction::Session, store.replication_factor, store.sharded)
    };
    let number = index.to_string();
    if config::database::is_numbered(index, &store.name)
        && registry.unused_database(number.as_bytes()).is_some()
        && fixed(store) == fixed(&default)
    {
        run(context, ["SELECT", &number]).await?;
        let current = context.store(Some(&number))?.rules();
        created.push(current.name.clone());
        if current.rules() != store.rules() {
            run(context, store_command("ALTER", &current.name, store)).await?;
        }
        return Ok(());
    }
    let mut command = store_command("CREATE", &store.name, store);
    command.extend(["REPLICAS".to_owned(), store.replication_factor.to_string()]);
    command.extend(["SHARDED".to_owned(), store.sharded.to_string()]);
    command.extend(["INDEX".to_owned(), number]);
    run(context, command).await?;
    created.push(store.name.clone());
    Ok(())
}

fn store_command(subcommand: &str, name: &str, store: &config::Store) -> Vec<String> {
    let mut command = ["STORE", subcommand, name].map(str::to_owned).to_vec();
    let mut add = |option: &str, value: String| command.extend([option.to_owned(), value]);
    for (key, value) in store.all_rules() {
        if let Some((_, option)) = OPTIONS.iter().find(|(known, _)| *known == key) {
            add(option, value);
        }
    }
    let persistence = &store.persistence;
    add("PERSISTENCE", persistence.mode.word().to_owned());
    if persistence.mode != PersistenceMode::Disabled {
        add("FSYNC", persistence.fsync.word().to_owned());
        add("FSYNCINTERVAL", HumanDuration(persistence.fsync_interval).to_string());
        add("BATCHSIZE", persistence.batch_size.to_string());
        add("SNAPSHOTINTERVAL", HumanDuration(persistence.snapshot_interval).to_string());
        add("COMPRESSION", persistence.compression.word().to_owned());
    }
    command
}

async fn run(context: &RequestContext, args: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<Frame, Problem> {
    context.runner(context.store(None)?).run_internal(args).await
}
