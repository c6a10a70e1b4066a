//! Adapts the S3 responses that the library mishandles.

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::path::Path;

use crate::destination::error::element;

#[derive(Debug)]
pub(crate) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Adapter(ReqwestConnector::default().connect(options)?)))
    }
}

#[derive(Debug)]
struct Adapter(HttpClient);

#[async_trait::async_trait]
impl HttpService for Adapter {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_listing = request.uri().query().is_some_and(|query| query.contains("list-type=2"));
        let response = self.0.execute(request).await?;
        if !is_listing && response.status() != 400 {
            return Ok(response);
        }
        let (mut head, body) = response.into_parts();
        let xml = String::from_utf8_lossy(&body.bytes().await?).into_owned();
        // S3 reports an idle connection with the status 400, which the library does not retry.
        if element(&xml, "Code") == Some("RequestTimeout") {
            head.status = 408.try_into().expect("the status is valid");
        }
        // One key that is not a valid `Path` would fail the whole listing.
        let xml = retain(&retain(&xml, "CommonPrefixes", |_| false), "Contents", has_plain_key);
        Ok(HttpResponse::from_parts(head, xml.into()))
    }
}

/// Whether the library reads an object's key unchanged. A backup has no other keys.
fn has_plain_key(object: &str) -> bool {
    let key = element(object, "Key").and_then(|key| quick_xml::escape::unescape(key).ok());
    key.is_some_and(|key| key.trim_end() == key && Path::parse(&key).is_ok_and(|path| path.as_ref() == key))
}

/// Removes the elements of this name whose content `keep` rejects.
fn retain(xml: &str, name: &str, keep: fn(&str) -> bool) -> String {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    let kept = xml.split_inclusive(&end).map(|piece| match piece.split_once(&start) {
        Some((before, content)) if !keep(content) => before,
        _ => piece,
    });
    kept.collect()
}
