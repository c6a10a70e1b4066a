//! Client configuration and server certificate verification for outbound connections.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};

use crate::{Identity, TlsError, explain, files, provider};

/// The trusted certificates and the identity of a TLS client.
#[derive(Debug, Clone, Default)]
pub struct Credentials {
    /// PEM files with trusted CA or server certificates. If empty, the system trust store is used.
    pub ca_cert_files: Vec<PathBuf>,
    /// PEM files with the client certificate and private key, for servers that request a certificate.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// Skips host name verification, for a server that is identified by its address.
    pub any_name: bool,
}

impl Credentials {
    /// Builds the rustls client configuration.
    ///
    /// # Errors
    /// A file cannot be used.
    pub fn client(&self) -> Result<Arc<ClientConfig>, TlsError> {
        let verifier = self.verifier()?;
        let identity = self.identity.as_ref().map(|(certificate, key)| Identity::read(certificate, key));
        let config = verifier.into_config(identity.transpose()?.as_ref());
        config.map_err(|error| TlsError::Keys(format!("cannot set up TLS: {}", explain(&error))))
    }

    pub(super) fn verifier(&self) -> Result<Verifier, TlsError> {
        let (mut trusted, mut roots) = (Vec::new(), RootCertStore::empty());
        for file in &self.ca_cert_files {
            trusted.extend(files::certificates(file)?);
            roots.roots.extend(files::authorities(file)?.roots);
        }
        if self.ca_cert_files.is_empty() {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        if roots.is_empty() {
            let problem =
                "this system has no trusted CA certificates: install ca-certificates or specify a CA file";
            return Err(TlsError::Keys(problem.to_owned()));
        }
        Ok(Verifier { roots: Arc::new(roots), trusted, has_any_name: self.any_name, provider: provider() })
    }
}

/// Verifies server certificates. Unlike the default verifier, it also accepts a certificate that is itself in
/// the trusted set, such as a self-signed test certificate.
#[derive(Debug)]
pub(super) struct Verifier {
    roots: Arc<RootCertStore>,
    trusted: Vec<CertificateDer<'static>>,
    has_any_name: bool,
    provider: Arc<CryptoProvider>,
}

impl Verifier {
    /// Accepts any certificate signed by one of `roots`, without verifying its name.
    pub(super) fn of_any_name(roots: Arc<RootCertStore>) -> Self {
        Self { roots, trusted: Vec::new(), has_any_name: true, provider: provider() }
    }

    /// A client configuration with this verifier, which presents `identity` to servers that request a certificate.
    pub(super) fn into_config(self, identity: Option<&Identity>) -> Result<Arc<ClientConfig>, rustls::Error> {
        let builder =
            ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(self));
        Ok(Arc::new(match identity {
            None => builder.with_no_client_auth(),
            Some(Identity { chain, key }) => builder.with_client_auth_cert(chain.clone(), key.clone_key())?,
        }))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let certificate = ParsedCertificate::try_from(end_entity)?;
        if !self.trusted.contains(end_entity) {
            let algorithms = self.provider.signature_verification_algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &certificate,
                &self.roots,
                intermediates,
                now,
                algorithms,
            )?;
        }
        if !self.has_any_name {
            verify_server_name(&certificate, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
