//! The trace context that callers send: W3C Trace Context, levels 1 and 2.

use std::str::FromStr;

use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState};

/// The longest `tracestate` that is propagated. The standard requires at least 512 bytes.
const STATE_BYTES_MAX: usize = 1024;

/// The caller's position in a distributed trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceContext {
    /// Never 0.
    pub trace_id: u128,
    /// The caller's span; never 0.
    pub span_id: u64,
    /// Whether the caller's span is sampled.
    pub sampled: bool,
    /// Whether the caller is another process.
    pub remote: bool,
    /// The `tracestate`, which is propagated unchanged.
    pub state: Option<Box<str>>,
}

impl TraceContext {
    /// Parses the two headers. Returns `None` if `traceparent` is invalid.
    ///
    /// An invalid `tracestate` is dropped without dropping the parent, as the standard requires.
    pub fn parse(traceparent: &str, tracestate: Option<&str>) -> Option<Self> {
        let text = traceparent.as_bytes();
        if text.len() < 55 || !text.is_ascii() {
            return None;
        }
        let version = hex(&traceparent[..2])?;
        let exact = version == 0 && text.len() == 55;
        let later = version > 0 && version < 255 && (text.len() == 55 || text[55] == b'-');
        let dashes = text[2] == b'-' && text[35] == b'-' && text[52] == b'-';
        if !(exact || later) || !dashes {
            return None;
        }
        let trace_id = hex(&traceparent[3..35])?;
        let span_id = u64::try_from(hex(&traceparent[36..52])?).ok()?;
        let flags = hex(&traceparent[53..55])?;
        if trace_id == 0 || span_id == 0 {
            return None;
        }
        let state = tracestate
            .map(str::trim)
            .filter(|state| !state.is_empty() && state.len() <= STATE_BYTES_MAX)
            .filter(|state| TraceState::from_str(state).is_ok())
            .map(Box::from);
        Some(Self { trace_id, span_id, sampled: flags & 1 == 1, remote: true, state })
    }

    /// Runs `work` in this context, so that its log lines carry the trace and span IDs.
    pub fn scope<T>(&self, work: impl FnOnce() -> T) -> T {
        let _attached = Context::current().with_remote_span_context(self.span_context()).attach();
        work()
    }

    /// The context of the enclosing `scope`, if it is sampled.
    pub fn current() -> Option<Self> {
        Context::map_current(|context| {
            let span = context.span();
            let context = span.span_context();
            (context.is_valid() && context.is_sampled()).then(|| Self::of(context))
        })
    }

    /// The context for this span's children on other nodes.
    pub(super) fn of(span: &SpanContext) -> Self {
        Self {
            trace_id: u128::from_be_bytes(span.trace_id().to_bytes()),
            span_id: u64::from_be_bytes(span.span_id().to_bytes()),
            sampled: span.is_sampled(),
            remote: true,
            state: None,
        }
    }

    pub(super) fn trace_state(&self) -> TraceState {
        self.state.as_deref().and_then(|state| TraceState::from_str(state).ok()).unwrap_or_default()
    }

    /// Converts to the OpenTelemetry type.
    pub(super) fn span_context(&self) -> SpanContext {
        let state = self.trace_state();
        let flags = if self.sampled { TraceFlags::SAMPLED } else { TraceFlags::default() };
        SpanContext::new(TraceId::from(self.trace_id), SpanId::from(self.span_id), flags, self.remote, state)
    }
}

/// Parses lower-case hexadecimal. The standard forbids upper case.
fn hex(text: &str) -> Option<u128> {
    let lower = text.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte));
    if lower { u128::from_str_radix(text, 16).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn a_valid_traceparent_is_read() {
        let context = TraceContext::parse(GOOD, Some("vendor=1,ot=th:8")).unwrap();
        assert_eq!(context.trace_id, 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736);
        assert_eq!(context.span_id, 0x00f0_67aa_0ba9_02b7);
        assert!(context.sampled);
        assert_eq!(context.state.as_deref(), Some("vendor=1,ot=th:8"));
        assert_eq!(context.span_context().trace_state().header(), "vendor=1,ot=th:8");
    }

    #[test]
    fn the_level_2_random_flag_does_not_mean_sampled() {
        let context = TraceContext::parse(&GOOD.replace("-01", "-02"), None).unwrap();
        assert!(!context.sampled);
        assert!(TraceContext::parse(&GOOD.replace("-01", "-03"), None).unwrap().sampled);
    }

    #[test]
    fn later_versions_may_be_longer_but_version_0_may_not() {
        assert!(TraceContext::parse(&format!("{}-extra", GOOD.replacen("00", "cc", 1)), None).is_some());
        assert!(TraceContext::parse(&format!("{}extra", GOOD.replacen("00", "cc", 1)), None).is_none());
        assert!(TraceContext::parse(&format!("{GOOD}-extra"), None).is_none());
    }

    #[test]
    fn invalid_traceparents_are_rejected() {
        let zero_trace = GOOD.replace("4bf92f3577b34da6a3ce929d0e0e4736", &"0".repeat(32));
        let zero_span = GOOD.replace("00f067aa0ba902b7", &"0".repeat(16));
        let broken = [
            "",
            "00",
            &GOOD[..54],
            &GOOD.to_uppercase(),
            &GOOD.replacen("00", "ff", 1),
            &GOOD.replacen('-', "_", 1),
            &GOOD.replace("4bf9", "4bg9"),
            &GOOD.replace("4bf9", "+bf9"),
            &GOOD.replace("4bf92", "äf92"),
            &zero_trace,
            &zero_span,
        ];
        for text in broken {
            assert_eq!(TraceContext::parse(text, None), None, "{text}");
        }
    }

    #[test]
    fn an_invalid_tracestate_is_dropped_but_the_parent_is_kept() {
        for state in ["", "no equals sign", "UPPER=1", &format!("a={}", "x".repeat(2000))] {
            assert_eq!(TraceContext::parse(GOOD, Some(state)).unwrap().state, None, "{state}");
        }
    }

    #[test]
    fn events_inside_a_scope_see_its_ids() {
        let context = TraceContext::parse(GOOD, None).unwrap();
        let seen = context.scope(|| Context::current().span().span_context().clone());
        assert_eq!(seen.trace_id(), TraceId::from(context.trace_id));
        assert!(!Context::current().span().span_context().is_valid());
    }
}
