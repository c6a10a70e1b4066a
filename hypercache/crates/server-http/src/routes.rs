//! Turns handlers into a router. Each handler declares its method and path; see `openapi`.

use std::pin::Pin;
use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::MethodFilter;
use axum::{Router, middleware};
pub use pastey::paste;
use tower_http::catch_panic::CatchPanicLayer;
use utoipa::openapi::HttpMethod;

use crate::openapi::signature::{Operation, Signature};
use crate::problem::Problem;
use crate::{HttpState, trace};

pub type MethodRouter = axum::routing::MethodRouter<Arc<HttpState>>;
type ResponseFuture = Pin<Box<dyn Future<Output = Response> + Send>>;

/// Pairs each handler with the type that `#[utoipa::path]` generates for it.
#[macro_export]
macro_rules! endpoints {
    ($($($module:ident)::+ => $($handler:ident)+;)+) => {{
        let mut endpoints = Vec::new();
        $({
            use super::$($module)::+ as module;
            $(endpoints.push($crate::routes::paste!($crate::routes::Endpoint::new::<module::[<__path_ $handler>], _, _, _>(module::$handler)));)+
        })+
        endpoints
    }};
}

/// The handlers of this crate. The order of a path's handlers is the order of its `Allow` header.
pub fn endpoints() -> Vec<Endpoint> {
    endpoints! {
        batch => get put;
        command => run;
        counters => get increment;
        documents => put get patch delete;
        filter => get keys key;
        filter_keys => get add put_item item delete_item;
        hashes => get patch put_field field delete_field;
        keys => list get delete put_ttl delete_ttl;
        lists => get push pop;
        restore => keys;
        sets => get add put_member member delete_member;
        strings => put get delete;
        transaction => run;
        why => of_query of_path;
        zsets => get add put_member member increment delete_member;
    }
}

/// A path and its handlers.
pub struct Resource {
    pub path: &'static str,
    pub methods: Vec<&'static str>,
    pub endpoints: Vec<&'static Endpoint>,
}

impl Resource {
    pub fn router(&self) -> MethodRouter {
        self.endpoints.iter().fold(MethodRouter::new(), |router, it| router.on(it.filter, *it))
    }
}

/// A handler. Its description is built only when a client asks for it.
pub struct Endpoint {
    pub path: String,
    pub methods: Vec<&'static str>,
    pub attribute: fn() -> utoipa::openapi::path::Operation,
    pub signature: fn(&mut Operation),
    filter: MethodFilter,
    /// The handler's type is erased, so that axum's services are compiled once instead of for each route.
    handler: Box<dyn Fn(Request, Arc<HttpState>) -> ResponseFuture + Send + Sync>,
}

impl Handler<(), Arc<HttpState>> for &'static Endpoint {
    type Future = ResponseFuture;

    fn call(self, request: Request, state: Arc<HttpState>) -> ResponseFuture {
        (self.handler)(request, state)
    }
}

impl Endpoint {
    pub fn new<P: utoipa::Path, H, T: 'static, A>(handler: H) -> Self
    where
        H: Handler<T, Arc<HttpState>, Future = ResponseFuture> + Signature<A>,
    {
        let (methods, filter) = methods(&P::methods());
        let handler = Box::new(move |request, state| handler.clone().call(request, state));
        Self { path: P::path(), methods, attribute: P::operation, signature: H::describe, filter, handler }
    }
}

/// The names of the methods, and a filter that accepts them.
fn methods(methods: &[HttpMethod]) -> (Vec<&'static str>, MethodFilter) {
    let convert = |method: &HttpMethod| match method {
        HttpMethod::Get => ("GET", MethodFilter::GET),
        // A `GET` handler also serves `HEAD`.
        HttpMethod::Head => ("HEAD", MethodFilter::GET),
        HttpMethod::Put => ("PUT", MethodFilter::PUT),
        HttpMethod::Post => ("POST", MethodFilter::POST),
        HttpMethod::Patch => ("PATCH", MethodFilter::PATCH),
        HttpMethod::Delete => ("DELETE", MethodFilter::DELETE),
        HttpMethod::Options => ("OPTIONS", MethodFilter::OPTIONS),
        HttpMethod::Trace => ("TRACE", MethodFilter::TRACE),
    };
    let (names, filters): (_, Vec<_>) = methods.iter().map(convert).unzip();
    (names, filters.into_iter().reduce(MethodFilter::or).expect("the attribute requires a method"))
}

/// Builds the router and its middleware. Tracing is outermost, so that rejected requests are recorded too.
pub fn router(resources: &[Resource], state: Arc<HttpState>) -> Router {
    let mut router = Router::new();
    for resource in resources {
        router = router.route(resource.path, resource.router());
    }
    router
        .fallback(not_found)
        .method_not_allowed_fallback(wrong_method)
        .layer(CatchPanicLayer::custom(panicked))
        .layer(middleware::from_fn_with_state(Arc::clone(&state), trace::observe))
        .with_state(state)
}

async fn not_found() -> Problem {
    Problem::not_found("NOT_FOUND", "unknown path; /api/openapi.json lists all paths")
}

async fn wrong_method() -> Problem {
    Problem::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "METHOD_NOT_ALLOWED",
        "method not allowed for this path; see the Allow header",
    )
}

/// The panic hook has already logged the panic.
fn panicked(_: Box<dyn std::any::Any + Send>) -> Response {
    Problem::internal("internal error; see the node's log").into_response()
}
