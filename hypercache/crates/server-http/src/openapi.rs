//! Derives the OpenAPI 3.1 description of a route from its handler.
//!
//! A handler's `#[utoipa::path]` attribute gives its method, its path and the errors that are specific to it. The first
//! paragraph of its doc comment is the summary, and the rest is the description. Its signature gives the query
//! parameters and the bodies. Doc comments on the fields of those types are published too.

pub mod errors;
pub mod schema;
pub mod signature;
