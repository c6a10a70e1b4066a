//! Events about TLS handshakes and certificates.

use std::net::SocketAddr;

use crate::catalogue;
use crate::event::events;

events! {
    DEBUG Node ["network"] ["connection" "start"] success "tls.handshake_completed"
    "Client {client} completed a TLS {version} handshake"
    HandshakeCompleted<'a> {
        protocol: &'static str as "network.protocol",
        client: SocketAddr as "client.address",
        /// 1.2 or 1.3.
        version: &'static str as "tls.version",
        /// The cipher suite, by its registered name.
        cipher: &'a str as "tls.cipher",
    } => |e| catalogue::TLS_HANDSHAKES.of(&[e.protocol, "ok"]).increment(1);

    WARN Node ["network"] ["connection" "denied"] failure "tls.handshake_failed"
    "The TLS handshake with {client} failed" [": {message}"]
    HandshakeFailed<'a> {
        protocol: &'static str as "network.protocol",
        client: SocketAddr as "client.address",
        /// One of: timeout, plaintext, no_certificate, bad_certificate, refused_by_client, incompatible,
        /// protocol_error, io_error.
        reason: &'static str as "event.reason",
        message: &'a str as "error.message",
    } => |e| catalogue::TLS_HANDSHAKES.of(&[e.protocol, e.reason]).increment(1);

    /// Logged at startup and after a reload. New connections use the certificate.
    INFO Node ["configuration"] ["info"] success "tls.certificate_loaded"
    "TLS certificate {subject} was loaded, and is valid until {not_after}"
    CertificateLoaded<'a> {
        subject: &'a str as "tls.server.subject",
        /// The earliest expiry in the certificate chain.
        not_after: &'a str as "hypercache.tls.not_after",
        file: &'a str as "file.path",
    };

    WARN Node ["configuration"] ["error"] failure "tls.certificate_expired"
    "TLS certificate {subject} expired at {not_after}"
    CertificateExpired<'a> {
        subject: &'a str as "tls.server.subject",
        not_after: &'a str as "hypercache.tls.not_after",
        file: &'a str as "file.path",
    };

    ERROR Node ["configuration"] ["error"] failure "tls.certificate_refused"
    "The new TLS certificate cannot be loaded, so the previous one stays in use" [": {message}"]
    CertificateRefused<'a> {
        message: &'a str as "error.message",
    };
}
