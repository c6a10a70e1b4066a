//! The OTLP/HTTP transport. It is also the HTTP client of the `opentelemetry-otlp` exporters.

use std::error::Error;
use std::io::Write;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use flate2::write::GzEncoder;
use http_body_util::{BodyExt, Collected, Limited};
use hyper::{HeaderMap, Request, header};
use hypercache_system::background::Yielder;
use hypercache_tls::http::Client;
use opentelemetry_http::{HttpClient, HttpError};
use parking_lot::Mutex;
use prost::Message;

use crate::export::response::{Failure, PartialSuccess, Response};
use crate::export::settings::Settings;

const PROTOBUF: &str = "application/x-protobuf";
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// The bytes to compress between two yields.
const GZIP_STEP_BYTES: usize = 4096;

/// It carries one export at a time.
#[derive(derive_more::Debug)]
// Omits the headers, which may hold credentials.
#[debug("HttpTransport(url: {url:?})")]
pub(super) struct HttpTransport {
    client: tokio::sync::Mutex<Client>,
    url: String,
    headers: HeaderMap,
    gzip: bool,
    /// The result of the latest attempt by an `opentelemetry-otlp` exporter.
    latest: Mutex<Option<Result<PartialSuccess, Failure>>>,
}

impl HttpTransport {
    pub(super) fn new(settings: &Settings) -> Result<Self, Box<dyn Error>> {
        Ok(Self {
            client: Client::new(&settings.url, &settings.credentials)?.into(),
            url: settings.url.clone(),
            headers: settings.headers.clone(),
            gzip: settings.gzip,
            latest: Mutex::default(),
        })
    }

    /// Posts an encoded request once.
    pub(super) async fn send(&self, body: Vec<u8>) -> Result<PartialSuccess, Failure> {
        let request = self.request(body).map_err(|error| Failure::permanent(error.to_string()))?;
        interpret(&self.exchange(request).await)
    }

    pub(super) fn take_latest(&self) -> Option<Result<PartialSuccess, Failure>> {
        self.latest.lock().take()
    }

    fn request(&self, mut body: Vec<u8>) -> Result<Request<Bytes>, HttpError> {
        let mut request = Request::post(&self.url)
            .header(header::CONTENT_TYPE, PROTOBUF)
            .header(header::USER_AGENT, concat!("hypercache/", env!("CARGO_PKG_VERSION")));
        if self.gzip {
            let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
            let mut yielder = Yielder::begin();
            for piece in body.chunks(GZIP_STEP_BYTES) {
                encoder.write_all(piece)?;
                yielder.step();
            }
            body = encoder.finish()?;
            request = request.header(header::CONTENT_ENCODING, "gzip");
        }
        Ok(request.body(body.into())?)
    }

    async fn exchange(&self, mut request: Request<Bytes>) -> Result<hyper::Response<Bytes>, HttpError> {
        request.headers_mut().extend(self.headers.clone());
        let (head, body) = self.client.lock().await.send(request).await?.into_parts();
        // Once the status has arrived, an unreadable body must not cause a retry, which would duplicate the items.
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_or(Bytes::from_static(b"unreadable response body"), Collected::to_bytes);
        Ok(hyper::Response::from_parts(head, body))
    }
}

#[async_trait::async_trait]
impl HttpClient for HttpTransport {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<hyper::Response<Bytes>, HttpError> {
        let response = self.exchange(request).await;
        *self.latest.lock() = Some(interpret(&response));
        response
    }
}

fn interpret(response: &Result<hyper::Response<Bytes>, HttpError>) -> Result<PartialSuccess, Failure> {
    let response = response.as_ref().map_err(|error| Failure::transient(error.to_string()))?;
    let (status, body) = (response.status(), &response.body()[..]);
    if status.is_success() {
        let warning =
            |_| PartialSuccess { rejected: 0, message: "the response is not an OTLP message".into() };
        return Ok(Response::decode(body).map_or_else(warning, |response| response.partial_success));
    }
    let detail = tonic_types::Status::decode(body)
        .map_or_else(|_| String::from_utf8_lossy(body).into_owned(), |status| status.message);
    let retry_after = matches!(status.as_u16(), 429 | 502..=504)
        .then(|| retry_after(response.headers()).unwrap_or_default());
    Err(Failure { message: format!("HTTP {status}: {}", detail.trim()), retry_after })
}

/// Reads `Retry-After`, which holds seconds or a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    let date = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    text.parse().ok().map(Duration::from_secs).or_else(date)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: u16, retry_after: &str) -> Result<PartialSuccess, Failure> {
        let response = hyper::Response::builder().status(status).header(header::RETRY_AFTER, retry_after);
        interpret(&Ok(response.body(Bytes::from_static(b"not protobuf")).unwrap()))
    }

    #[test]
    fn only_the_specified_statuses_are_retried_and_no_sooner_than_asked() {
        let delay = |status, header| answer(status, header).unwrap_err().retry_after;
        let retried: Vec<u16> = (300..600).filter(|status| delay(*status, "soon").is_some()).collect();
        assert_eq!(retried, [429, 502, 503, 504]);
        assert_eq!(delay(429, "7"), Some(Duration::from_secs(7)));
        let tomorrow = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(86_400));
        assert!(delay(503, &tomorrow) > Some(Duration::from_secs(80_000)));
    }

    #[test]
    fn a_body_that_is_not_otlp_is_reported() {
        assert_eq!(answer(200, "").unwrap().message, "the response is not an OTLP message");
        assert_eq!(answer(404, "").unwrap_err().message, "HTTP 404 Not Found: not protobuf");
    }
}
