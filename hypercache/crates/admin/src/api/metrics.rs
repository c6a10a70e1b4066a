//! `/metrics`: the Prometheus endpoint.

use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use hypercache_server_http::context::RequestContext;
use hypercache_server_http::problem::Problem;
use hypercache_telemetry::Format;

const OPEN_METRICS: &str = "application/openmetrics-text";
const TEXT: &str = "text/plain";

/// Returns Prometheus metrics: text format 0.0.4, or OpenMetrics if the client prefers it.
#[utoipa::path(
    get,
    path = "/metrics",
    responses((status = 200, description = "The metrics.", content(("text/plain"))))
)]
pub async fn page(context: RequestContext, headers: HeaderMap) -> Result<Response, Problem> {
    let viewer = context.viewer();
    context.permit("INFO")?;
    let (telemetry, format) = (context.state.telemetry.clone(), preferred_format(&headers));
    // Rendering takes a few milliseconds of CPU time, too long for a thread that serves requests.
    let rendering = tokio::task::spawn_blocking(move || {
        telemetry.render_as(format, &|page| viewer.filter_metrics(page, &telemetry))
    });
    let page = rendering.await.map_err(|_| Problem::internal("cannot render the metrics"))?;
    let kind = HeaderValue::from_static(match format {
        Format::Text => "text/plain; version=0.0.4; charset=utf-8",
        Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
    });
    Ok(([(header::CONTENT_TYPE, kind), (header::VARY, HeaderValue::from_static("accept"))], page)
        .into_response())
}

fn preferred_format(headers: &HeaderMap) -> Format {
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let open = quality(accepted, OPEN_METRICS);
    if open > 0.0 && open >= quality(accepted, TEXT) { Format::OpenMetrics } else { Format::Text }
}

/// The highest quality value that an `Accept` header gives a content type (RFC 9110, section 12.5.1).
fn quality(accepted: &str, kind: &str) -> f32 {
    let quality = |range: &str| {
        let mut parts = range.split(';').map(str::trim);
        if !parts.next().unwrap_or_default().eq_ignore_ascii_case(kind) {
            return 0.0;
        }
        let stated = parts.find_map(|part| part.strip_prefix("q=").or_else(|| part.strip_prefix("Q=")));
        stated.map_or(1.0, |stated| stated.parse().unwrap_or(0.0))
    };
    accepted.split(',').map(quality).fold(0.0, f32::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accept_header_selects_open_metrics() {
        let prometheus = "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,\
                          application/openmetrics-text;version=0.0.1;q=0.5,text/plain;version=1.0.0;q=0.4,\
                          text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
        for (accept, format) in [
            (prometheus, Format::OpenMetrics),
            ("application/openmetrics-text", Format::OpenMetrics),
            ("text/plain, application/openmetrics-text;q=0.9", Format::Text),
            ("application/openmetrics-text;q=0", Format::Text),
            ("*/*", Format::Text),
            ("", Format::Text),
        ] {
            let headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(accept))]);
            assert_eq!(preferred_format(&headers), format, "{accept}");
        }
    }
}
