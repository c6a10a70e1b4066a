//! TLS tests with real sockets and generated certificates.

use std::future::pending;
use std::time::Duration;

use hypercache_config::RequireTls;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use super::*;
use crate::acceptor::{Failure, Opened};
use crate::client::Credentials;
use crate::fixture::{Authority, Files};
use crate::nodes::NodeStream;

fn rules(authority: &Authority, Files { cert, key }: Files) -> config::Tls {
    let ca_cert_file = Some(authority.file());
    config::Tls { cert_file: Some(cert), key_file: Some(key), ca_cert_file, ..config::Tls::default() }
}

async fn connected() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let connecting = TcpStream::connect(listener.local_addr().unwrap());
    let (client, server) = tokio::join!(connecting, listener.accept());
    (client.unwrap(), server.unwrap().0)
}

/// Connects a client that trusts `authority` and presents `identity`, if any. Returns the listener's result
/// and the byte that the client read.
async fn meet(
    state: &State,
    authority: &Authority,
    identity: Option<Files>,
) -> (Result<Opened, Failure>, std::io::Result<u8>) {
    let identity = identity.map(|Files { cert, key }| (cert, key));
    let credentials = Credentials { ca_cert_files: vec![authority.file()], identity, any_name: false };
    let config = credentials.client().unwrap();
    let (client, server) = connected().await;
    let connect_and_read = async {
        let name = ServerName::try_from("localhost").unwrap();
        let mut stream = TlsConnector::from(config).connect(name, client).await?;
        stream.read_u8().await
    };
    let answer = async {
        let opened = state.resp().unwrap().open(server, b"", pending()).await;
        match opened {
            Ok(Opened::Encrypted(mut stream)) => {
                stream.write_all(b"!").await.unwrap();
                stream.flush().await.unwrap();
                Ok(Opened::Encrypted(stream))
            }
            other => other,
        }
    };
    tokio::join!(answer, connect_and_read)
}

fn reason(opened: Result<Opened, Failure>) -> &'static str {
    match opened {
        Ok(Opened::Encrypted(_)) => "ok",
        Ok(Opened::Plain(_)) => "plain",
        Ok(Opened::Nothing) => "nothing",
        Err(failure) => {
            assert!(
                acceptor::REASONS.contains(&failure.reason) && !failure.message.is_empty(),
                "{failure:?}"
            );
            failure.reason
        }
    }
}

#[tokio::test]
async fn client_certificates_are_verified() {
    let (authority, other) = (Authority::new(), Authority::new());
    let rules = rules(&authority, authority.sign(&["localhost"]));
    for (auth, by, until, wanted) in [
        (AuthClients::No, None, 4096, "ok"),
        (AuthClients::Optional, None, 4096, "ok"),
        (AuthClients::Optional, Some(&other), 4096, "bad_certificate"),
        (AuthClients::Yes, None, 4096, "no_certificate"),
        (AuthClients::Yes, Some(&authority), 4096, "ok"),
        (AuthClients::Yes, Some(&authority), 2020, "bad_certificate"),
        (AuthClients::Yes, Some(&other), 4096, "bad_certificate"),
    ] {
        let state = State::load(config::Tls { auth_clients: auth, ..rules.clone() }).unwrap();
        let (opened, received) =
            meet(&state, &authority, by.map(|by| by.sign_until(&["client"], until))).await;
        assert_eq!(reason(opened), wanted, "{auth:?} {until}");
        assert_eq!(received.ok(), (wanted == "ok").then_some(b'!'), "{auth:?} {until}");
    }
}

#[test]
fn each_port_accepts_plaintext_only_as_configured() {
    let authority = Authority::new();
    let rules = rules(&authority, authority.sign(&["localhost"]));
    // Whether RESP ports 1 and 2 and HTTP require TLS; none for a port without TLS.
    for (port, auth_clients, expected) in [
        (0, AuthClients::Optional, [Some(false); 3]),
        (0, AuthClients::Yes, [Some(true); 3]),
        (2, AuthClients::No, [None, Some(true), Some(false)]),
        (2, AuthClients::Yes, [None, Some(true), Some(true)]),
    ] {
        let state = State::load(config::Tls { port, auth_clients, ..rules.clone() }).unwrap();
        let acceptors = [state.resp_at(1), state.resp_at(2), state.http()];
        assert_eq!(acceptors.map(|it| it.map(|it| it.is_required)), expected, "{port} {auth_clients:?}");
    }
}

#[tokio::test]
async fn a_client_rejects_an_untrusted_server_certificate() {
    let (authority, other) = (Authority::new(), Authority::new());
    for (trusted, files) in [
        (&other, authority.sign(&["localhost"])),
        (&authority, authority.sign_until(&["localhost"], 2020)),
        (&authority, authority.sign(&["elsewhere"])),
    ] {
        let state = State::load(rules(&authority, files)).unwrap();
        let (opened, received) = meet(&state, trusted, None).await;
        assert_eq!((reason(opened), received.is_err()), ("refused_by_client", true));
    }
}

#[tokio::test]
async fn a_port_accepts_plaintext_unless_tls_is_required() {
    let authority = Authority::new();
    let rules = rules(&authority, authority.sign(&["localhost"]));
    for (require, input, wanted, expected_reply) in [
        (RequireTls::None, &b"PING\r\n"[..], "plain", &b""[..]),
        (RequireTls::Http, b"PING\r\n", "plain", b""),
        (RequireTls::Resp, b"PING\r\n", "plaintext", b"hint"),
        (RequireTls::All, b"", "timeout", b""),
        // A stalled handshake and a malformed one.
        (RequireTls::None, b"\x16", "timeout", b""),
        (RequireTls::None, b"\x16nonsense", "protocol_error", b"\x15"),
    ] {
        let handshake_timeout = Duration::from_millis(if wanted == "timeout" { 50 } else { 60_000 });
        let state = State::load(config::Tls { require, handshake_timeout, ..rules.clone() }).unwrap();
        let (mut client, server) = connected().await;
        client.write_all(input).await.unwrap();
        let opened = state.resp().unwrap().open(server, b"hint", pending()).await;
        if let Ok(Opened::Plain(mut stream)) = opened {
            let mut received = vec![0; input.len()];
            stream.read_exact(&mut received).await.unwrap();
            assert_eq!((wanted, &received[..]), ("plain", input), "no input is lost");
            continue;
        }
        assert_eq!(reason(opened), wanted, "{require:?} {input:?}");
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert!(
            received.starts_with(expected_reply) && received.is_empty() == expected_reply.is_empty(),
            "{received:?}"
        );
    }
}

#[tokio::test]
async fn waiting_for_a_silent_client_can_be_cancelled() {
    let authority = Authority::new();
    let rules = rules(&authority, authority.sign(&["localhost"]));
    for (require, wanted) in [(RequireTls::None, "plain"), (RequireTls::All, "nothing")] {
        let state = State::load(config::Tls { require, ..rules.clone() }).unwrap();
        let (_client, server) = connected().await;
        let opened = state.resp().unwrap().open(server, b"", async {}).await;
        assert_eq!(reason(opened), wanted);
    }
}

#[tokio::test]
async fn nodes_authenticate_each_other_by_certificate() {
    let (authority, other) = (Authority::new(), Authority::new());
    let node = |signed_by: &Authority, name: &str| {
        let rules = rules(&authority, signed_by.sign(&[name]));
        Tls::load(config::Tls { cluster: true, ..rules }).unwrap()
    };
    let (one, two, untrusted) =
        (node(&authority, "node-1"), node(&authority, "node-2"), node(&other, "node-3"));
    let meet = async |caller: &Tls, listener: &Tls| {
        let (client, server) = connected().await;
        let call = async {
            let mut stream = caller.call_node(Box::new(client)).await?;
            stream.write_all(b"?").await?;
            stream.flush().await?;
            stream.read_u8().await.map(|_| stream)
        };
        let answer = async {
            let mut stream = listener.accept_node(Box::new(server)).await?;
            stream.read_u8().await?;
            stream.write_all(b"!").await?;
            stream.flush().await.map(|()| stream)
        };
        let (called, answered): (std::io::Result<NodeStream>, std::io::Result<NodeStream>) =
            tokio::join!(call, answer);
        let outcome = |met: std::io::Result<NodeStream>, name: &str| match met {
            Ok(stream) => stream.certifies(name).map_or_else(|reason| reason, |()| "ok".to_owned()),
            Err(error) => error.to_string(),
        };
        (outcome(called, "node-2"), outcome(answered, "node-1"))
    };
    assert_eq!(meet(&one, &two).await, ("ok".to_owned(), "ok".to_owned()));
    let (called, answered) = meet(&two, &one).await;
    assert!(
        called.contains("not valid for that name") && answered.contains("not valid for that name"),
        "{called} | {answered}"
    );
    let (called, answered) = meet(&untrusted, &two).await;
    assert!(
        called.contains("rejected the TLS handshake") && answered.contains("not signed by"),
        "{called} | {answered}"
    );
    let (called, _) = meet(&one, &untrusted).await;
    assert!(called.contains("not signed by"), "{called}");
    let (_, answered) = meet(&Tls::default(), &two).await;
    assert!(answered.contains("does not use TLS"), "{answered}");
}

#[test]
fn unusable_files_are_reported_with_the_reason() {
    let authority = Authority::new();
    let (one, two) = (authority.sign(&["one"]), authority.sign(&["two"]));
    let good = rules(&authority, one);
    let file = |text: &str| {
        let path = authority.directory().join("file");
        std::fs::write(&path, text).unwrap();
        Some(path)
    };
    let refused = |rules: config::Tls, wanted: &str| {
        let error = State::load(rules).unwrap_err().to_string();
        assert!(error.contains(wanted), "{error}");
    };
    refused(config::Tls { cert_file: Some("/nowhere".into()), ..good.clone() }, "/nowhere cannot be read");
    refused(config::Tls { cert_file: file("text"), ..good.clone() }, "contains no PEM certificate");
    refused(
        config::Tls { ca_cert_file: good.key_file.clone(), ..good.clone() },
        "contains no PEM certificate",
    );
    refused(
        config::Tls { key_file: good.cert_file.clone(), ..good.clone() },
        "looks like a certificate, not a private key",
    );
    refused(
        config::Tls { cert_file: file("-----BEGIN CERTIFICATE-----\nAAAA"), ..good.clone() },
        "an END line is missing",
    );
    refused(config::Tls { key_file: Some(two.key), ..good.clone() }, "cannot be used together");
    let protected = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    refused(config::Tls { key_file: file(protected), ..good.clone() }, "passphrase");
    refused(config::Tls { key_file: None, ..good.clone() }, "security.tls.cert_file requires a private key");
    let certificate = std::fs::read_to_string(good.cert_file.as_ref().unwrap()).unwrap();
    let edited = format!("\u{feff}{}", certificate.replace('\n', " \r  "));
    let state = State::load(config::Tls { cert_file: file(&edited), ..good }).unwrap();
    assert_eq!(state.certificate().unwrap().subject, "CN=one");
    assert_eq!(state.certificate().unwrap().not_after, 67_090_118_400);
}

/// `openssl req -x509` creates a self-signed CA certificate.
#[test]
fn a_directly_trusted_certificate_needs_no_issuer() {
    let (authority, other) = (Authority::new(), Authority::new());
    let trusts = |authority: &Authority| Credentials {
        ca_cert_files: vec![authority.file()],
        ..Credentials::default()
    };
    let certificate = files::certificates(&authority.file()).unwrap().remove(0);
    for (by, any_name, is_trusted) in
        [(&authority, true, true), (&authority, false, false), (&other, true, false)]
    {
        let credentials = Credentials { any_name, ..trusts(by) };
        let verifier = credentials.verifier().unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let now = rustls::pki_types::UnixTime::now();
        let verified = rustls::client::danger::ServerCertVerifier::verify_server_cert(
            &verifier,
            &certificate,
            &[],
            &name,
            &[],
            now,
        );
        assert_eq!(verified.is_ok(), is_trusted);
    }
}
