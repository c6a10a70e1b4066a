//! An HTTP connection that sends one request at a time.

use std::time::Instant;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::body::Body;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{AUTHORIZATION, HeaderValue};
use hyper_util::rt::TokioIo;
use tokio::time::timeout_at;

use crate::client::{LinkError, connect};
use crate::plan::ClientOptions;
use crate::trace::Trace;

#[derive(Debug)]
pub struct HttpConnection {
    sender: SendRequest<Full<Bytes>>,
    pub host: String,
    /// Appended to each path: empty, or `?store=…`.
    pub query: String,
    authorization: Option<HeaderValue>,
    received: u64,
}

impl HttpConnection {
    /// Connects to `target`. Every request will address the store in `options`, and carry the password as a bearer token.
    pub async fn open(target: &str, options: &ClientOptions, deadline: Instant) -> Result<Self, LinkError> {
        let authorization = options.login.as_ref().map(|(_, password)| bearer(password)).transpose()?;
        let stream = connect(target, deadline).await?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        // The next request reports any failure of this task.
        tokio::spawn(async move { connection.await.ok() });
        let query = options.store.as_ref().map(|store| format!("?store={store}")).unwrap_or_default();
        Ok(Self { sender, host: target.to_owned(), query, authorization, received: 0 })
    }

    /// Sends a request, reads the whole response and returns its status.
    pub async fn send(
        &mut self,
        mut request: Request<Full<Bytes>>,
        trace: Option<Trace>,
        deadline: Instant,
    ) -> Result<u16, LinkError> {
        if let Some(parent) = trace.and_then(|trace| trace.parent().try_into().ok()) {
            request.headers_mut().insert("traceparent", parent);
        }
        request.headers_mut().extend(self.authorization.clone().map(|value| (AUTHORIZATION, value)));
        let result = timeout_at(deadline.into(), async {
            self.sender.ready().await?;
            let response = self.sender.send_request(request).await?;
            let status = response.status().as_u16();
            let mut body = response.into_body();
            while let Some(frame) = body.frame().await {
                self.received += frame?.data_ref().map_or(0, |data| data.len() as u64);
            }
            Ok(status)
        });
        result.await.map_err(|_| LinkError::Timeout)?
    }

    /// Body bytes read since the last call.
    pub fn take_received(&mut self) -> u64 {
        std::mem::take(&mut self.received)
    }
}

fn bearer(password: &str) -> std::io::Result<HeaderValue> {
    HeaderValue::from_bytes(format!("Bearer {password}").as_bytes()).map_err(std::io::Error::other)
}

pub fn body_bytes(request: &Request<Full<Bytes>>) -> u64 {
    request.body().size_hint().exact().unwrap_or(0)
}
