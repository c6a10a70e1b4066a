//! What a request is about: the store, the key and the part of it that its path names; and who asks.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::extract::Query;
use axum::extract::rejection::QueryRejection;
use axum::http::HeaderMap;
use axum::http::StatusCode;
use axum::http::header;
use axum::http::request::Parts;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::http::HttpState;
use crate::http::problem::Problem;
use crate::http::run::Caller;
use crate::http::run::Runner;
use crate::store::Store;

/// Longest name in a path or an item that is taken: of a key, a field, a member or an item of a filter; in bytes.
pub const NAME_BYTES_MAX: usize = 8 * 1024;
/// Below it the store stands where it does below `/api/stores/`, and the key right after it.
const FILTERS: &str = "/api/filter/";
/// The default store.
const DEFAULT_STORE: &str = "0";

/// What may stand behind the `?` where a store is all there is to say.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StoreQuery {
    /// Index or name of a store; the default store where none is named.
    pub store: Option<String>,
}

/// What may stand behind the `?` where there is nothing to say.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoQuery {}

/// The query, or the problem with it.
pub type AskedQuery<T> = Result<Query<T>, QueryRejection>;

/// The query's content; unknown parameters and values that are none are a problem.
pub fn query<T>(asked: AskedQuery<T>) -> Result<T, Problem> {
    asked.map(|Query(query)| query).map_err(|error| Problem::bad_request(error.body_text()))
}

/// Whether a name has a length that is taken; `what` it names.
pub fn check_name(what: &str, name: &[u8]) -> Result<(), Problem> {
    match name.len() {
        0 => Err(Problem::bad_request(format!("the {what} is empty"))),
        1..=NAME_BYTES_MAX => Ok(()),
        length => Err(Problem::bad_request(format!(
            "the {what} is too long: {length} bytes (the maximum is {NAME_BYTES_MAX})"
        ))),
    }
}

/// Refuses requests of web pages, where there is no body whose type a browser would have to ask for first.
pub fn refuse_pages(headers: &HeaderMap) -> Result<(), Problem> {
    if headers.contains_key(header::ORIGIN) {
        let detail = "administrative routes reject requests from web pages (requests with an Origin header)";
        return Err(Problem::new(StatusCode::FORBIDDEN, "CROSS_SITE", detail));
    }
    Ok(())
}

/// The place that a request names, below `/api/cache/`, `/api/filter/` or `/api/stores/`.
pub struct Place {
    /// What all requests share.
    pub state: Arc<HttpState>,
    caller: Caller,
    path: String,
}

impl FromRequestParts<Arc<HttpState>> for Place {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &Arc<HttpState>) -> Result<Self, Problem> {
        let caller = parts.extensions.get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| Problem::internal("the request was not authenticated"))?;
        let place = Self { state: Arc::clone(state), caller, path: parts.uri.path().to_owned() };
        if let Some(index) = place.unused_database(parts.uri.query()) {
            // `SELECT` checks the caller's permissions and creates the database.
            place.runner(place.default_store()).run(["SELECT", &index.to_string()]).await?;
        }
        Ok(place)
    }
}

impl Place {
    /// The numbered database whose data the request is about, if it does not exist yet. A request for the store itself
    /// does not count as a use.
    fn unused_database(&self, query: Option<&str>) -> Option<usize> {
        let named = if self.names_store() {
            let is_store_itself = !self.path.starts_with(FILTERS) && self.segment(4).is_empty();
            (!is_store_itself).then(|| self.segment(3))?
        } else {
            percent_decode_str(query?.split('&').find_map(|pair| pair.strip_prefix("store="))?).collect()
        };
        self.state.registry.unused_database(&named)
    }

    fn default_store(&self) -> &Store {
        self.state.registry.get(0).expect("the default store is always there")
    }

    /// The key in the path, decoded to the bytes it stands for.
    pub fn key(&self) -> Result<Vec<u8>, Problem> {
        let at = match () {
            () if self.path.starts_with(FILTERS) => 4,
            () if self.names_store() => 5,
            () => 3,
        };
        let key = self.segment(at);
        check_name("key", &key).map(|()| key)
    }

    /// The part of the key's value in the path: `what` is a field, a member or an item.
    pub fn part(&self, what: &str) -> Result<Vec<u8>, Problem> {
        let part = self.segment(7);
        check_name(what, &part).map(|()| part)
    }

    /// The store of a request: of the path, or of the query where the path has none.
    pub fn store(&self, asked: Option<&str>) -> Result<&Store, Problem> {
        let named = match (self.names_store(), asked) {
            (false, asked) => asked.unwrap_or(DEFAULT_STORE).as_bytes().to_vec(),
            (true, None) => self.segment(3),
            (true, Some(_)) => {
                return Err(Problem::bad_request(
                    "the path already names the store; remove the store parameter",
                ));
            }
        };
        self.state.registry.find(&named).ok_or_else(|| {
            let names: Vec<_> = self.state.registry.named().map(|store| store.name()).collect();
            Problem::new(
                StatusCode::NOT_FOUND,
                "NO_SUCH_STORE",
                format!("no such store; existing stores: {}", names.join(", ")),
            )
        })
    }

    /// The name of a node below `/api/cluster/nodes/`.
    pub fn node(&self) -> String {
        String::from_utf8_lossy(&self.segment(4)).into_owned()
    }

    /// Who asks.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Whether the caller may run a command about the node, whose work this request does in another way.
    pub fn permit(&self, command: &str) -> Result<(), Problem> {
        self.runner(self.default_store()).permit(command)
    }

    /// Runs commands on a store for this request.
    pub fn runner(&self, store: &Store) -> Runner<'_> {
        Runner::new(&self.state, &self.caller, store)
    }

    fn names_store(&self) -> bool {
        self.path.starts_with("/api/stores/") || self.path.starts_with(FILTERS)
    }

    /// A part of the path between slashes, decoded; empty where there are fewer.
    fn segment(&self, index: usize) -> Vec<u8> {
        percent_decode_str(self.path.split('/').nth(index).unwrap_or_default()).collect()
    }
}
