//! `POST /api/transaction`: runs data commands atomically, provided that earlier reads still return the same results.

use axum::Json;
use axum::http::StatusCode;
use hypercache_command::spec::{Flags, Run};
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::HttpState;
use crate::body::JsonBody;
use crate::command::{REPLY_BYTES_MAX, argument, arguments};
use crate::context::{Context, StoreQuery};
use crate::item::{ITEMS_MAX, typed};
use crate::openapi::errors::Conflict;
use crate::problem::Problem;

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Transaction {
    /// The keys that must not change between the conditions and the commands.
    #[serde(default)]
    #[schema(value_type = Vec<Value>, max_items = 1000)]
    watch: Vec<Box<RawValue>>,
    #[serde(default)]
    #[schema(max_items = 1000)]
    conditions: Vec<TransactionCondition>,
    #[schema(value_type = Vec<Vec<Value>>, max_items = 1000)]
    commands: Vec<Vec<Box<RawValue>>>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransactionCondition {
    /// A command that only reads.
    #[schema(value_type = Vec<Value>)]
    command: Vec<Box<RawValue>>,
    /// The result that `POST /api/command` must return for it.
    result: Value,
}

#[derive(Serialize, ToSchema)]
pub struct TransactionResults {
    /// The reply of each command; `{"error": …}` for one that failed.
    results: Vec<Value>,
}

/// Runs data commands in a transaction, if its conditions hold.
///
/// The node runs `WATCH`, the commands of the conditions, and then the commands between `MULTI` and `EXEC`. Arguments
/// and results have the same form as in `POST /api/command`. No command runs if a condition has another result (412), or
/// if a watched key changes during the request (409 with `WATCHED_KEY_CHANGED`; the request can be repeated).
#[utoipa::path(
    post,
    path = "/api/transaction",
    responses(Conflict, (status = 412, description = "A condition has another result."))
)]
pub async fn run(
    context: Context<StoreQuery>,
    body: JsonBody<Transaction>,
) -> Result<Json<TransactionResults>, Problem> {
    let query = context.query()?;
    let Transaction { watch, conditions, commands } = body.parse().await?;
    if commands.is_empty() || watch.len().max(conditions.len()).max(commands.len()) > ITEMS_MAX {
        return Err(Problem::bad_request(format!(
            "a transaction must have 1 to {ITEMS_MAX} commands, and at most as many conditions and watched keys"
        )));
    }
    let watch = watch.iter().map(|key| argument(key)).collect::<Result<Vec<_>, _>>()?;
    let reads = conditions.iter().map(|condition| data_command(&condition.command, &context.state, false));
    let reads = reads.collect::<Result<Vec<_>, _>>()?;
    let commands = commands.iter().map(|parts| data_command(parts, &context.state, true));
    let commands = commands.collect::<Result<Vec<_>, _>>()?;

    let mut runner = context.runner(context.store(query.store.as_deref())?);
    runner.limit_replies(REPLY_BYTES_MAX);
    runner.anticipate(reads.iter().chain(&commands));
    if !watch.is_empty() {
        runner.run([b"WATCH".to_vec()].into_iter().chain(watch)).await?;
    }
    for (number, (read, condition)) in reads.iter().zip(&conditions).enumerate() {
        if !is_same(&typed(runner.run_given(read).await?), &condition.result) {
            let detail = format!("condition {number} has another result; no command was run");
            return Err(Problem::new(StatusCode::PRECONDITION_FAILED, "PRECONDITION_FAILED", detail));
        }
    }
    runner.run(["MULTI"]).await?;
    for args in &commands {
        runner.run_given(args).await?;
    }
    match runner.run(["EXEC"]).await? {
        Frame::Array(replies) => {
            Ok(Json(TransactionResults { results: replies.into_iter().map(typed).collect() }))
        }
        Frame::Null => {
            let detail = "a watched key changed during the request; no command was run";
            Err(Problem::conflict("WATCHED_KEY_CHANGED", detail))
        }
        _ => Err(Problem::internal("EXEC returned an unexpected reply")),
    }
}

fn data_command(parts: &[Box<RawValue>], state: &HttpState, may_write: bool) -> Result<OwnedArgs, Problem> {
    let args = arguments(parts, state.settings.request_limits(true).arguments)?;
    let command = state.names.resolve(args.view());
    // An unknown command passes, so that it is rejected and counted as unknown.
    if !matches!(command.spec.run, Run::Data(_) | Run::Container | Run::Unknown) {
        let detail = format!("{} is not available in a transaction over HTTP", command.name);
        return Err(Problem::new(StatusCode::FORBIDDEN, "NOT_OVER_HTTP", detail));
    }
    if !may_write && command.spec.flags.has(Flags::WRITE) {
        return Err(Problem::bad_request(format!("{} writes, so it cannot be a condition", command.name)));
    }
    Ok(args)
}

/// Compares two results. JSON does not distinguish 2 from 2.0.
fn is_same(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) if one.is_f64() || other.is_f64() => {
            one.as_f64() == other.as_f64()
        }
        (Value::Array(one), Value::Array(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| is_same(one, other))
        }
        _ => one == other,
    }
}
