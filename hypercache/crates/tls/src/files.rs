//! Certificates and keys in PEM files.

use std::path::Path;

use hypercache_config::text::{self, Kind};
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem};
use x509_cert::der::Decode as _;

use crate::{Certificate, TlsError, explain};

/// The size limit of a PEM file, which is more than twice the size of a system CA bundle.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads a PEM file, without the indentation and trailing spaces that copying it from a page or a YAML file leaves.
///
/// # Errors
/// The file cannot be read, or is not text.
pub fn read_pem(path: &Path) -> Result<Vec<u8>, TlsError> {
    let text = text::read_bytes(path, FILE_BYTES_MAX).map_err(|problem| TlsError::file(path, problem))?;
    Ok(text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).collect::<Vec<_>>().join(&b'\n'))
}

/// The error for a file that has no valid section of the `kind` that is `wanted`.
fn unusable(path: &Path, text: &[u8], error: &pem::Error, (wanted, kind): (&str, Kind)) -> TlsError {
    let problem = match error {
        pem::Error::NoItemsFound => {
            let header = format!("-----BEGIN {}-----", wanted.to_uppercase());
            let found =
                text::mistaken(text, &format!("a {wanted}"), &[kind]).map(|found| format!("; it {found}"));
            format!("contains no PEM {wanted} ({header}){}", found.unwrap_or_default())
        }
        pem::Error::MissingSectionEnd { .. } => "is not valid PEM: an END line is missing".to_owned(),
        pem::Error::IllegalSectionStart { .. } => {
            "is not valid PEM: a BEGIN line must end with five dashes and a line break".to_owned()
        }
        _ => "is not valid PEM: a section is not Base64".to_owned(),
    };
    TlsError::file(path, problem)
}

/// Reads all certificates in a file. Fails if there are none.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let text = read_pem(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    found
        .and_then(|found| if found.is_empty() { Err(pem::Error::NoItemsFound) } else { Ok(found) })
        .map_err(|error| unusable(path, &text, &error, ("certificate", Kind::Certificate)))
}

/// Reads the CA certificates in a file.
pub fn authorities(path: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        let added = roots.add(certificate);
        added.map_err(|error| {
            TlsError::file(path, format!("contains an unusable certificate: {}", explain(&error)))
        })?;
    }
    Ok(roots)
}

/// The first private key in a file.
pub(super) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let text = read_pem(path)?;
    PrivateKeyDer::from_pem_slice(&text).map_err(|error| {
        if text.windows(9).any(|window| window == b"ENCRYPTED") {
            TlsError::file(path, "is protected by a passphrase: remove it (openssl pkey -in OLD -out NEW)")
        } else {
            unusable(path, &text, &error, ("private key", Kind::PrivateKey))
        }
    })
}

/// Returns the subject of the first certificate and the earliest expiry in the chain.
pub(super) fn describe(chain: &[CertificateDer<'_>]) -> Option<Certificate> {
    let read = chain.iter().map(|certificate| x509_cert::Certificate::from_der(certificate).ok());
    let read: Vec<x509_cert::Certificate> = read.collect::<Option<_>>()?;
    let ends =
        read.iter().map(|read| read.tbs_certificate().validity().not_after.to_unix_duration().as_secs());
    Some(Certificate {
        subject: read.first()?.tbs_certificate().subject().to_string(),
        not_after: ends.min()?,
    })
}
