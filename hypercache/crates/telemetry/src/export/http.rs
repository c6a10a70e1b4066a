//! The OTLP/HTTP transport.

use std::error::Error;
use std::io::Write;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use flate2::write::GzEncoder;
use http_body_util::{BodyExt, Collected, LengthLimitError, Limited};
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Request, header};
use hypercache_system::background::Yielder;
use hypercache_tls::http::Client;
use prost::Message;

use crate::export::USER_AGENT;
use crate::export::response::{Failure, PartialSuccess, Response};
use crate::export::settings::Settings;

const PROTOBUF: &str = "application/x-protobuf";
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// The bytes to compress between two yields.
const GZIP_STEP_BYTES: usize = 4096;

/// It carries one export at a time.
pub(super) struct HttpTransport {
    client: Client,
    url: String,
    headers: HeaderMap,
    gzip: bool,
}

impl HttpTransport {
    pub(super) fn new(settings: &Settings) -> Result<Self, Box<dyn Error>> {
        Ok(Self {
            client: Client::new(&settings.url, &settings.credentials)?,
            url: settings.url.clone(),
            headers: settings.headers.clone(),
            gzip: settings.gzip,
        })
    }

    /// Posts an encoded request once.
    pub(super) async fn send(&mut self, body: Vec<u8>) -> Result<PartialSuccess, Failure> {
        let request = self.request(body).map_err(|error| Failure::permanent(error.to_string()))?;
        let response =
            self.client.send(request).await.map_err(|error| Failure::transient(error.to_string()))?;
        let (head, body) = response.into_parts();
        // Once the status has arrived, an unreadable body must not cause a retry, which would duplicate the items.
        let body = match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
            Err(error) if error.is::<LengthLimitError>() => {
                return Err(Failure::permanent(format!("HTTP {}: the response is too large", head.status)));
            }
            body => body.map_or(Bytes::from_static(b"unreadable response body"), Collected::to_bytes),
        };
        interpret(&hyper::Response::from_parts(head, body))
    }

    fn request(&self, mut body: Vec<u8>) -> Result<Request<Bytes>, Box<dyn Error>> {
        let mut headers = self.headers.clone();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(PROTOBUF));
        headers.entry(header::USER_AGENT).or_insert(HeaderValue::from_static(USER_AGENT));
        if self.gzip {
            let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
            let mut yielder = Yielder::begin();
            for piece in body.chunks(GZIP_STEP_BYTES) {
                encoder.write_all(piece)?;
                yielder.step();
            }
            body = encoder.finish()?;
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        let mut request = Request::post(&self.url).body(body.into())?;
        *request.headers_mut() = headers;
        Ok(request)
    }
}

fn interpret(response: &hyper::Response<Bytes>) -> Result<PartialSuccess, Failure> {
    let (status, body) = (response.status(), &response.body()[..]);
    if status.is_success() {
        let warning =
            |_| PartialSuccess { rejected: 0, message: "the response is not an OTLP message".into() };
        return Ok(Response::decode(body).map_or_else(warning, |response| response.partial_success));
    }
    let detail = tonic_types::Status::decode(body)
        .map_or_else(|_| String::from_utf8_lossy(body).into_owned(), |status| status.message);
    let retry_after = matches!(status.as_u16(), 408 | 429 | 502..=504)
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
        interpret(&response.body(Bytes::from_static(b"not protobuf")).unwrap())
    }

    #[test]
    fn only_the_specified_statuses_are_retried_and_no_sooner_than_asked() {
        let delay = |status, header| answer(status, header).unwrap_err().retry_after;
        let retried: Vec<u16> = (300..600).filter(|status| delay(*status, "soon").is_some()).collect();
        assert_eq!(retried, [408, 429, 502, 503, 504]);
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
