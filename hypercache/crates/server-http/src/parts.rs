//! How this crate's extractors and responses appear in the OpenAPI description.

use axum::Json;
use serde_json::json;
use utoipa::IntoParams;
use utoipa::openapi::path::ParameterIn;

use crate::body::JsonBody;
use crate::context::{Context, RequestContext};
use crate::openapi::schema::Schema;
use crate::openapi::signature::{Operation, Part};
use crate::strings::ValueResponse;

impl Part for RequestContext {}

impl<T: IntoParams> Part for Context<T> {
    fn describe(operation: &mut Operation) {
        operation.takes_query(&T::into_params(|| Some(ParameterIn::Query)));
    }
}

/// The attribute may declare more content types: `*/*` for a raw value, or another type of JSON.
impl<T: Schema> Part for JsonBody<T> {
    fn describe(operation: &mut Operation) {
        operation.takes_body(T::named());
    }
}

impl<T: Schema> Part for ValueResponse<T> {
    fn describe(operation: &mut Operation) {
        Json::<T>::describe(operation);
        let success = operation.success();
        success["description"] =
            "The value as JSON, or the raw value if `Accept` begins with another of these types.".into();
        for content_type in Self::RAW_TYPES {
            success["content"][content_type] = json!({});
        }
    }
}
