//! Turns the library's errors into short messages without secrets.

use std::error::Error;
use std::io;

use hypercache_config::backup::S3Access;

/// The maximum number of characters that are shown of a text from the server.
const CHARACTERS_MAX: usize = 300;
/// Precedes the status and the body of a response in the library's message.
const STATUS_MARK: &str = "status code: ";

/// The error has the kind `NotFound` only if an object or an upload is missing, and `Unsupported` if the server may
/// have refused a checksum header.
pub(crate) fn describe(context: &str, error: &object_store::Error, access: &S3Access) -> io::Error {
    let innermost = std::iter::successors(Some(error as &dyn Error), |error| (*error).source()).last();
    let text = hypercache_tls::tls_cause(error).or_else(|| innermost.map(ToString::to_string));
    let text = redact(text.unwrap_or_default(), access);
    let code = element(&text, "Code");
    let is_missing = matches!(error, object_store::Error::NotFound { .. }) && code != Some("NoSuchBucket");
    let is_unsupported = match code {
        Some("NotImplemented") => true,
        Some("BadDigest" | "XAmzContentChecksumMismatch") | None => false,
        Some(_) => element(&text, "Message").is_some_and(|it| it.to_ascii_lowercase().contains("checksum")),
    };
    let kind = match () {
        () if is_missing => io::ErrorKind::NotFound,
        () if is_unsupported => io::ErrorKind::Unsupported,
        () => io::ErrorKind::Other,
    };
    io::Error::new(kind, format!("{context}: {}", explain(&text, access.endpoint.as_deref())))
}

/// Keeps only the code and the message of a response, because the rest can repeat the request's headers.
fn explain(text: &str, endpoint: Option<&str>) -> String {
    let shown =
        |text: &str| text.chars().filter(|it| !it.is_control()).take(CHARACTERS_MAX).collect::<String>();
    let status = text.split_once(STATUS_MARK).and_then(|(_, rest)| rest.split(':').next());
    let code = element(text, "Code");
    let reason = match (code, status) {
        (Some(code), _) => {
            format!("{}: {}", shown(code), shown(element(text, "Message").unwrap_or("no message")))
        }
        (None, Some(status)) => format!("HTTP {}", shown(status)),
        (None, None) => format!("{}: {}", endpoint.unwrap_or("Amazon S3"), shown(text)),
    };
    let advice = match (code, status) {
        (Some("NoSuchBucket"), _) => "; create the bucket",
        (Some("RequestTimeTooSkewed"), _) => "; check this machine's clock",
        (Some("AuthorizationHeaderMalformed"), _) => "; check the region",
        (Some("AccessDenied"), _) => {
            "; check the S3 credentials and their permissions, and that the bucket exists"
        }
        (_, Some("401 Unauthorized" | "403 Forbidden")) => "; check the S3 credentials and their permissions",
        (None, None) if text.contains("certificate") => "; check backup.s3.ca_cert_file or AWS_CA_BUNDLE",
        _ => "",
    };
    format!("{}{advice}", reason.trim_end_matches('.'))
}

pub(crate) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    xml.split_once(&format!("<{name}>"))?.1.split('<').next()
}

fn redact(text: String, access: &S3Access) -> String {
    let credentials = &access.credentials;
    let secrets = [&credentials.secret_access_key, &credentials.access_key_id];
    // A very short credential is not secret, and would also match parts of ordinary words.
    let secrets = credentials.session_token.iter().chain(secrets).filter(|secret| secret.0.len() >= 6);
    secrets.fold(text, |text, secret| text.replace(&secret.0, "(redacted)"))
}

#[cfg(test)]
mod tests {
    use hypercache_config::backup::S3;

    use super::*;

    #[test]
    fn a_response_is_reduced_to_its_code_and_message() {
        let access = S3::default().access(|name| name.contains("KEY").then(|| "hunter2".to_owned())).unwrap();
        for (body, expected) in [
            (
                "403 Forbidden: <Error><Code>InvalidAccessKeyId</Code><Message>No key\nhunter2.</Message>\
                 <CanonicalRequest>x-amz-security-token:abc</CanonicalRequest></Error>",
                "InvalidAccessKeyId: No key(redacted); check the S3 credentials and their permissions",
            ),
            ("502 Bad Gateway: <html>Authorization: abc</html>", "HTTP 502 Bad Gateway"),
        ] {
            let source = format!("Server returned non-2xx {STATUS_MARK}{body}").into();
            let error =
                describe("cannot list", &object_store::Error::Generic { store: "S3", source }, &access);
            assert_eq!(error.to_string(), format!("cannot list: {expected}"));
        }
    }
}
