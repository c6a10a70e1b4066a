//! A blocking client for one S3 bucket.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use hypercache_config::backup::{S3, S3Access};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::multipart::MultipartStore as _;
use object_store::path::Path;
use object_store::{Certificate, ClientOptions, ObjectStoreExt as _, RetryConfig, StaticCredentialProvider};
use tokio::runtime::Runtime;

use crate::destination::{Entry, Interrupt, absent_as_none, error, interruptible, responses};

/// With the library's backoff, the retries of a request that fails immediately take a few seconds.
const RETRIES_MAX: usize = 5;
/// How long the request that removes an upload's parts may go on after an interruption.
const ABORT_GRACE: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct Bucket(Arc<Client>);

struct Client {
    name: String,
    store: AmazonS3,
    /// Sends a checksum header with each write, which a bucket with Object Lock requires.
    checksum_store: AmazonS3,
    /// Whether the server has refused the checksum header, which some S3-compatible servers do not implement.
    refuses_checksums: AtomicBool,
    access: S3Access,
    interrupt: Interrupt,
    /// `None` only while the bucket is being dropped.
    runtime: Option<Runtime>,
}

impl Drop for Client {
    fn drop(&mut self) {
        // A DNS query may still be running.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl Bucket {
    /// Reads the credentials. Sends no request.
    pub fn open(name: &str, settings: &S3, interrupt: Interrupt) -> io::Result<Self> {
        let access = settings.access(hypercache_config::environment::variable).map_err(io::Error::other)?;
        let build = |builder: AmazonS3Builder| {
            builder.build().map_err(|cause| error::describe("cannot set up the S3 client", &cause, &access))
        };
        let builder = builder(name, &access)?;
        let checksum_store = build(builder.clone().with_checksum_algorithm(Checksum::SHA256))?;
        let (store, refuses_checksums) = (build(builder)?, AtomicBool::new(false));
        let runtime = Some(tokio::runtime::Builder::new_current_thread().enable_all().build()?);
        Ok(Self(Arc::new(Client {
            name: name.to_owned(),
            store,
            checksum_store,
            refuses_checksums,
            access,
            interrupt,
            runtime,
        })))
    }

    pub(crate) fn list(&self, prefix: &str, start: &str) -> io::Result<Vec<Entry>> {
        let (mut entries, mut page_token, start) = (Vec::new(), None, format!("{prefix}{start}"));
        loop {
            let options = PaginatedListOptions {
                delimiter: Some("/".into()),
                page_token: page_token.clone(),
                ..Default::default()
            };
            let start = Some(start.as_str()).filter(|start| !start.is_empty());
            let page = self.run("list", prefix, self.store().list_paginated(start, options))?;
            entries.extend(page.result.objects.iter().filter_map(|object| {
                let name = object.location.as_ref().strip_prefix(prefix)?;
                Some(Entry { name: name.to_owned(), bytes: object.size })
            }));
            match page.page_token.filter(|token| !token.is_empty()) {
                None => return Ok(entries),
                next if next == page_token => {
                    let name = &self.0.name;
                    return Err(io::Error::other(format!(
                        "cannot list s3://{name}/{prefix}: a page is repeated"
                    )));
                }
                next => page_token = next,
            }
        }
    }

    pub(crate) fn put(&self, key: &str, bytes: Bytes) -> io::Result<()> {
        let path = path(key)?;
        self.write(|store| self.run("write", key, store.put(&path, bytes.clone().into()))).map(drop)
    }

    /// Runs a write with a checksum header, or without one if the server refuses that.
    pub(crate) fn write<T>(&self, mut write: impl FnMut(&AmazonS3) -> io::Result<T>) -> io::Result<T> {
        if !self.0.refuses_checksums.load(Relaxed) {
            match write(&self.0.checksum_store) {
                Err(error) if self.gives_up_checksums(&error) => {}
                result => return result,
            }
        }
        write(self.store())
    }

    /// Whether the error is about the checksum header. Later writes then omit it.
    pub(crate) fn gives_up_checksums(&self, error: &io::Error) -> bool {
        let is_refusal = error.kind() == io::ErrorKind::Unsupported;
        self.0.refuses_checksums.fetch_or(is_refusal, Relaxed);
        is_refusal
    }

    pub(crate) fn delete(&self, key: &str) -> io::Result<()> {
        self.run("delete", key, self.store().delete(&path(key)?))
    }

    /// Removes the parts of a multipart upload, if it still exists.
    pub fn abort(&self, key: &str, upload_id: &str) -> io::Result<()> {
        let (path, id) = (path(key)?, upload_id.to_owned());
        let aborted = self.run_with_grace(
            "abort the upload of",
            key,
            ABORT_GRACE,
            self.store().abort_multipart(&path, &id),
        );
        absent_as_none(aborted).map(drop)
    }

    pub(crate) fn store(&self) -> &AmazonS3 {
        &self.0.store
    }

    /// Waits for a request that does `action` to `key`.
    pub(crate) fn run<T>(
        &self,
        action: &str,
        key: &str,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> io::Result<T> {
        self.run_with_grace(action, key, Duration::ZERO, request)
    }

    fn run_with_grace<T>(
        &self,
        action: &str,
        key: &str,
        grace: Duration,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> io::Result<T> {
        let Client { name, access, interrupt, runtime, .. } = &*self.0;
        let runtime = runtime.as_ref().expect("only the drop takes the runtime");
        let result = runtime.block_on(interruptible(request, interrupt, grace)).map_err(io::Error::other)?;
        result.map_err(|cause| error::describe(&format!("cannot {action} s3://{name}/{key}"), &cause, access))
    }
}

pub(crate) fn path(key: &str) -> io::Result<Path> {
    Path::parse(key).map_err(io::Error::other)
}

fn builder(bucket: &str, access: &S3Access) -> io::Result<AmazonS3Builder> {
    let credential = AwsCredential {
        key_id: access.credentials.access_key_id.0.clone(),
        secret_key: access.credentials.secret_access_key.0.clone(),
        token: access.credentials.session_token.clone().map(|token| token.0),
    };
    // A request that has timed out is repeated once.
    let retry =
        RetryConfig { max_retries: RETRIES_MAX, retry_timeout: access.timeout * 3 / 2, ..Default::default() };
    // With an explicit credential provider, the library does not create a provider that queries a metadata service.
    let mut builder = AmazonS3Builder::new()
        .with_credentials(Arc::new(StaticCredentialProvider::new(credential)))
        .with_bucket_name(bucket)
        .with_region(&access.region)
        .with_virtual_hosted_style_request(!access.path_style)
        .with_client_options(client_options(access)?)
        .with_http_connector(responses::Connector)
        .with_retry(retry)
        // Not every compatible server has `DeleteObjects`.
        .with_disable_bulk_delete(true);
    if let Some(endpoint) = &access.endpoint {
        let host_prefix = if access.path_style { "://".to_owned() } else { format!("://{bucket}.") };
        builder = builder.with_endpoint(checked_url(endpoint.replacen("://", &host_prefix, 1))?);
    }
    Ok(builder)
}

/// The library panics at the first request to a URL that it cannot parse.
fn checked_url(url: String) -> io::Result<String> {
    match url::Url::parse(&url) {
        Ok(_) => Ok(url),
        Err(error) => Err(io::Error::other(format!("cannot set up the S3 client: {url}: {error}"))),
    }
}

fn client_options(access: &S3Access) -> io::Result<ClientOptions> {
    let is_plain = access.endpoint.as_ref().is_some_and(|url| url.starts_with("http://"));
    // Loading the system's certificates fails in an image that has none.
    let mut options = ClientOptions::new()
        .with_timeout(access.timeout)
        .with_allow_http(is_plain)
        .with_no_system_certificates(is_plain || access.ca_cert_file.is_some());
    if let Some(file) = access.ca_cert_file.as_ref().filter(|_| !is_plain) {
        let invalid =
            |reason: &dyn std::fmt::Display| io::Error::other(format!("{}: {reason}", file.display()));
        let pem = hypercache_tls::read_pem(file).map_err(io::Error::other)?;
        hypercache_tls::authorities(file).map_err(io::Error::other)?;
        let certificates = Certificate::from_pem_bundle(&pem).ok().filter(|found| !found.is_empty());
        for certificate in certificates.ok_or_else(|| invalid(&"expected certificates in PEM format"))? {
            options = options.with_root_certificate(certificate);
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use hypercache_config::Secret;

    use super::*;

    #[test]
    fn an_endpoint_that_makes_no_valid_url_is_an_error() {
        let open = |endpoint: &str, path_style| {
            let secret = Some(Secret("x".to_owned()));
            let settings = S3 {
                endpoint: Some(endpoint.to_owned()),
                path_style,
                access_key_id: secret.clone(),
                secret_access_key: secret,
                ..S3::default()
            };
            builder("shop", &settings.access(|_| None).unwrap()).map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(open("http://127.0.0.1:1", true), Ok(()));
        assert!(open("http://127.0.0.1:1", false).unwrap_err().contains("http://shop.127.0.0.1:1: invalid"));
        assert!(open("http://127.0.0.300:1", true).unwrap_err().contains("invalid IPv4 address"));
    }
}
