//! Certificates for tests: authorities of their own, which nobody else knows.

use std::path::Path;
use std::path::PathBuf;

use rcgen::BasicConstraints;
use rcgen::CertificateParams;
use rcgen::CertifiedIssuer;
use rcgen::DnType;
use rcgen::ExtendedKeyUsagePurpose;
use rcgen::IsCa;
use rcgen::KeyPair;

/// An authority with a folder for what it signs.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    folder: tempfile::TempDir,
}

/// A certificate and its private key.
pub struct Files {
    /// The certificate, in PEM format.
    pub cert: PathBuf,
    /// The private key, in PEM format.
    pub key: PathBuf,
}

impl Authority {
    /// Creates an authority in a temporary directory.
    #[expect(clippy::new_without_default, reason = "it generates a key and writes files")]
    pub fn new() -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "an authority for tests");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().expect("a key can be drawn"))
            .expect("names and keys are such that a certificate can have");
        let folder = tempfile::tempdir().expect("there is room for a folder");
        std::fs::write(folder.path().join("ca.crt"), issuer.pem()).expect("there is room for a file");
        Self { issuer, folder }
    }

    /// Where all files are.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Its own certificate.
    pub fn file(&self) -> PathBuf {
        self.folder().join("ca.crt")
    }

    /// A new certificate for these names, in files that are called after the first. Whoever had that name before has it no more.
    pub fn sign(&self, names: &[&str]) -> Files {
        self.sign_until(names, 4096)
    }

    /// The same, until the first day of a year.
    pub fn sign_until(&self, names: &[&str], year: i32) -> Files {
        let mut params =
            CertificateParams::new(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>())
                .expect("names and keys are such that a certificate can have");
        params.distinguished_name.push(DnType::CommonName, names[0]);
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().expect("a key can be drawn");
        let certificate = params
            .signed_by(&key, &self.issuer)
            .expect("names and keys are such that a certificate can have");
        let file = |ending: &str| self.folder().join(format!("{}.{ending}", names[0]));
        let files = Files { cert: file("crt"), key: file("key") };
        std::fs::write(&files.cert, certificate.pem()).expect("there is room for a file");
        std::fs::write(&files.key, key.serialize_pem()).expect("there is room for a file");
        files
    }
}
