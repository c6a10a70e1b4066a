//! Extracts a request's caller, and the store, key and element that its path names.

use std::marker::PhantomData;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use hypercache_diagnosis::Viewer;
use hypercache_security::home::Home;
use hypercache_store::{Selected, Store};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use utoipa::IntoParams;

use crate::HttpState;
use crate::problem::Problem;
use crate::run::{Caller, Runner};

/// The size limit, in bytes, of a key, field, member or filter item in a path or a body.
pub const NAME_BYTES_MAX: usize = 8 * 1024;
/// The prefix of the filter routes. The store is at the same segment as under `/api/stores/`, and the key follows it
/// directly.
const FILTERS: &str = "/api/filter/";

/// The query string of a route whose only parameter selects a store.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct StoreQuery {
    /// The store's name or database number. The user's starting store if omitted.
    pub store: Option<String>,
}

/// The query string of a route without parameters.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct NoQuery {}

/// A `RequestContext` for a route whose query string is a `Q`.
#[derive(derive_more::Deref)]
pub struct Context<Q = NoQuery>(#[deref] RequestContext, PhantomData<fn() -> Q>);

impl<Q: DeserializeOwned> Context<Q> {
    /// Parses the query string. Unknown parameters and invalid values are a 400 error.
    pub fn query(&self) -> Result<Q, Problem> {
        let parsed = Query::try_from_uri(&self.uri);
        parsed.map(|Query(query)| query).map_err(|error| Problem::bad_request(error.body_text()))
    }
}

impl<Q> FromRequestParts<Arc<HttpState>> for Context<Q> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &Arc<HttpState>) -> Result<Self, Problem> {
        Ok(Self(RequestContext::from_request_parts(parts, state).await?, PhantomData))
    }
}

/// Checks the length of a name. `what` describes it in the error.
pub fn check_name(what: &str, name: &[u8]) -> Result<(), Problem> {
    match name.len() {
        0 => Err(Problem::bad_request(format!("the {what} is empty"))),
        1..=NAME_BYTES_MAX => Ok(()),
        length => Err(Problem::bad_request(format!(
            "the {what} is too long: {length} bytes (the maximum is {NAME_BYTES_MAX})"
        ))),
    }
}

/// Rejects requests from web pages. Routes without a body need this check, because no content type forces a CORS
/// preflight.
pub fn reject_web_pages(headers: &HeaderMap) -> Result<(), Problem> {
    if headers.contains_key(header::ORIGIN) {
        let detail = "administrative routes reject requests from web pages (requests with an Origin header)";
        return Err(Problem::new(StatusCode::FORBIDDEN, "CROSS_SITE", detail));
    }
    Ok(())
}

/// The context of a request: the shared state, the caller, and the path that names its store and key.
pub struct RequestContext {
    pub state: Arc<HttpState>,
    pub caller: Caller,
    uri: Uri,
}

impl FromRequestParts<Arc<HttpState>> for RequestContext {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &Arc<HttpState>) -> Result<Self, Problem> {
        let caller = parts.extensions.get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| Problem::internal("the request was not authenticated"))?;
        let context = Self { state: Arc::clone(state), caller, uri: parts.uri.clone() };
        if let Some(index) = context.unused_database().filter(|_| !parts.method.is_safe()) {
            // `SELECT` checks the caller's permissions and creates the database. `SELECT 0` of its home needs none.
            let index = if index == context.home() { 0 } else { index };
            Box::pin(context.runner(context.default_store()).run(["SELECT", &index.to_string()])).await?;
        }
        Ok(context)
    }
}

impl RequestContext {
    /// The numbered database whose data the request is about, if that database does not exist yet. A request about the
    /// store itself, rather than its data, returns none.
    pub(crate) fn unused_database(&self) -> Option<usize> {
        let named = if self.names_store() {
            let is_store_itself = !self.uri.path().starts_with(FILTERS) && self.segment(4).is_empty();
            (!is_store_itself).then(|| self.segment(3))?
        } else {
            let mut pairs = self.uri.query().unwrap_or_default().split('&');
            match pairs.find_map(|pair| pair.strip_prefix("store=")) {
                Some(named) => percent_decode_str(named).collect(),
                None => return Some(self.home()).filter(|index| self.state.registry.get(*index).is_none()),
            }
        };
        self.state.registry.unused_database(&named)
    }

    /// The index of the store that the caller starts in. If none of its stores exists, database 0 denies the request.
    fn home(&self) -> usize {
        match self.state.authenticator.home(self.caller.user.as_ref()) {
            Home::Store(Selected { index, .. }) | Home::Unused(index) => index,
            Home::Default | Home::Missing => 0,
        }
    }

    pub fn default_store(&self) -> &Store {
        self.state.registry.get(0).expect("the default store always exists")
    }

    /// The percent-decoded key in the path.
    pub fn key(&self) -> Result<Vec<u8>, Problem> {
        let at = match () {
            () if self.uri.path().starts_with(FILTERS) => 4,
            () if self.names_store() => 5,
            () => 3,
        };
        let key = self.segment(at);
        check_name("key", &key).map(|()| key)
    }

    /// The field, member or item in the path. `what` describes it in errors.
    pub fn part(&self, what: &str) -> Result<Vec<u8>, Problem> {
        let part = self.segment(7);
        check_name(what, &part).map(|()| part)
    }

    /// The store in the path, or else the store in the query string, or else the one that the caller starts in.
    pub fn store(&self, requested: Option<&str>) -> Result<&Store, Problem> {
        let named = match (self.names_store(), requested) {
            (false, requested) => {
                requested.map_or_else(|| self.home().to_string(), str::to_owned).into_bytes()
            }
            (true, None) => self.segment(3),
            (true, Some(_)) => {
                return Err(Problem::bad_request(
                    "the path already names the store; remove the store parameter",
                ));
            }
        };
        self.state.registry.find(&named).ok_or_else(|| {
            // A read does not create a database, and one that has never been used has no keys.
            if self.unused_database().is_some() && self.key().is_ok() {
                return Problem::no_such_key();
            }
            let is_visible =
                |store: &&Store| self.state.authenticator.may_see(self.caller.user.as_ref(), store);
            let names: Vec<_> = self.state.registry.all().filter(is_visible).map(Store::name).collect();
            Problem::not_found(
                "NO_SUCH_STORE",
                format!("no such store; existing stores: {}", names.join(", ")),
            )
        })
    }

    /// The name of a node below `/api/cluster/nodes/`.
    pub fn node(&self) -> String {
        String::from_utf8_lossy(&self.segment(4)).into_owned()
    }

    /// The id of a job below `/api/bulk/`, or the name of a rule below `/api/rules/`.
    pub fn item_name(&self) -> Vec<u8> {
        self.segment(3)
    }

    /// What the caller may see of key names.
    pub fn viewer(&self) -> Viewer {
        Viewer::new(&self.state.authenticator, self.caller.user.as_ref(), &self.state.registry)
    }

    /// Checks that the caller may run `command`, for a route that does the same work without running it.
    pub fn permit(&self, command: &str) -> Result<(), Problem> {
        self.runner(self.default_store()).permit(command)
    }

    /// The name of the store that a report is limited to, if any. The caller must be allowed `command` on it.
    pub fn permit_store(&self, command: &str, store: Option<&str>) -> Result<Option<String>, Problem> {
        let Some(store) = store else { return Ok(None) };
        let name = self.store(Some(store))?.name();
        self.permit(&format!("{command} STORE {name}")).map(|()| Some(name))
    }

    /// Runs commands on a store for this request.
    pub fn runner(&self, store: &Store) -> Runner<'_> {
        Runner::new(&self.state, &self.caller, store)
    }

    fn names_store(&self) -> bool {
        self.uri.path().starts_with("/api/stores/") || self.uri.path().starts_with(FILTERS)
    }

    /// A percent-decoded path segment; empty if the path is too short.
    fn segment(&self, index: usize) -> Vec<u8> {
        percent_decode_str(self.uri.path().split('/').nth(index).unwrap_or_default()).collect()
    }
}
