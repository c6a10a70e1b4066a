//! An `ExportTraceServiceRequest` of spans that are encoded already (opentelemetry-proto, `trace_service.proto` and `trace.proto`).
//!
//! To convert and encode a whole batch keeps a processor for milliseconds, and a client whose thread wants the same one waits as long. On the wire
//! a message within another is the same as its bytes: so each span is encoded when it is made, and a batch is only copied.

use bytes::Bytes;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_sdk::trace::SpanData;
use prost::Message;

/// Spans of one resource and one scope.
#[derive(Clone, Message)]
pub(super) struct Request {
    #[prost(message, required, tag = "1")]
    resource_spans: ResourceSpans,
}

#[derive(Clone, Message)]
struct ResourceSpans {
    #[prost(message, required, tag = "1")]
    resource: Resource,
    #[prost(message, required, tag = "2")]
    scope_spans: ScopeSpans,
}

#[derive(Clone, Message)]
struct ScopeSpans {
    #[prost(message, required, tag = "1")]
    scope: InstrumentationScope,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    spans: Vec<Bytes>,
}

impl Request {
    /// One without spans.
    pub(super) fn new(
        resource: &opentelemetry_sdk::Resource,
        scope: &opentelemetry::InstrumentationScope,
    ) -> Self {
        let attributes = ResourceAttributesWithSchema::from(resource).attributes.0;
        let scope_spans = ScopeSpans { scope: (scope, None).into(), spans: Vec::new() };
        let resource = Resource { attributes, ..Resource::default() };
        Self { resource_spans: ResourceSpans { resource, scope_spans } }
    }

    /// The same with these spans, each from [`encode`].
    pub(super) fn with(&self, spans: &[Bytes]) -> Self {
        let mut request = self.clone();
        request.resource_spans.scope_spans.spans = spans.to_vec();
        request
    }
}

/// A span as it stands in a request.
pub(super) fn encode(span: SpanData) -> Bytes {
    Span::from(span).encode_to_vec().into()
}
