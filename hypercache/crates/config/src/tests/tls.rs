//! Tests of the TLS settings.

use super::*;

#[test]
fn tls_settings_round_trip() {
    let text = "security:\n  tls: {cert_file: a.crt, key_file: a.key, ca_cert_file: ca.crt, auth_clients: optional, require: http, \
                cluster: true, handshake_timeout: 2s}\ntelemetry:\n  tracing: {endpoint: 'https://h:1', ca_cert_file: b.crt}\n";
    let config = loaded(text);
    let tls = &config.security.tls;
    assert_eq!((tls.auth_clients, tls.require, tls.cluster), (AuthClients::Optional, RequireTls::Http, true));
    assert!(tls.require.http() && !tls.require.resp());
    assert_eq!(config.telemetry.tracing.ca_cert_file.as_deref(), Some(Path::new("b.crt")));
    assert_eq!(loaded(&config.to_yaml()), config);
}

#[test]
fn incomplete_or_invalid_tls_settings_are_rejected() {
    for (given, expected) in [
        ("cert_file: a", "x.yaml:2: security.tls.cert_file: requires a private key"),
        ("key_file: a", "x.yaml:2: security.tls.key_file: requires a certificate"),
        ("cert_file: a, key_file: b, port: 1", "x.yaml:2: security.tls.port: is 1, must be a port of"),
        ("require: all", "x.yaml:2: security.tls.require: requires TLS"),
        ("cluster: true", "x.yaml:2: security.tls.cluster: requires TLS"),
        (
            "cert_file: a, key_file: b, auth_clients: yes",
            "x.yaml:2: security.tls.auth_clients: requires ca_cert_file",
        ),
        (
            "cert_file: a, key_file: b, auth_clients: maybe",
            "x.yaml:2: security.tls.auth_clients: \"maybe\" is not valid",
        ),
        ("handshake_timeout: 1ms", "x.yaml:2: security.tls.handshake_timeout: is 1ms, must be 100ms to 5m"),
    ] {
        let faults = faults(&format!("security:\n  tls: {{{given}}}\n"));
        assert_eq!(faults.len(), 1, "{faults:?}");
        assert!(faults[0].starts_with(expected), "{faults:?}");
    }
}

#[test]
fn client_tls_without_cluster_tls_is_a_warning() {
    let text = |more: &str| {
        format!(
            "cluster: {{enabled: true, rpc_addr: '10.0.0.1:7966', secret: 0123456789abcdef}}\n\
             security:\n  tls: {{cert_file: a, key_file: b, ca_cert_file: c{more}}}\n"
        )
    };
    let warned = |text: &str| {
        let warnings = File::new(text).load().unwrap().warnings;
        warnings.iter().any(|warning| warning.key == "security.tls.cluster")
    };
    assert!(warned(&text("")));
    assert!(!warned(&text(", cluster: true")));
}
