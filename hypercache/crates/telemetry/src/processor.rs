//! Passes the operation spans from `tracing-opentelemetry` to the same export queue as command spans.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry::trace::{Span as _, Status};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Span, SpanData, SpanProcessor};

use crate::export::ExportQueue;
use crate::operation::OPERATIONS;
use crate::own::Reason;
use crate::spans::{RATIO, REASON};

#[derive(derive_more::Debug)]
#[debug("QueueProcessor")]
pub(super) struct QueueProcessor {
    pub(super) queue: Arc<ExportQueue>,
}

impl SpanProcessor for QueueProcessor {
    fn on_start(&self, span: &mut Span, _: &Context) {
        span.set_attribute(KeyValue::new(RATIO, 1.0));
        span.set_attribute(KeyValue::new(REASON, Reason::Operation.label()));
    }

    fn on_end(&self, span: SpanData) {
        let def = OPERATIONS.iter().find(|def| def.name == span.name);
        let took = span.end_time.duration_since(span.start_time).unwrap_or_default();
        let failed = matches!(span.status, Status::Error { .. });
        if failed || def.is_none_or(|def| took >= def.span_above) {
            self.queue.push(span, Reason::Operation);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}
