//! TLS parameters, under Redis's names. Setting one reloads all TLS files, even if its value is unchanged.

use std::path::PathBuf;

use hypercache_config::AuthClients;
use hypercache_tls::State;

use crate::NodeState;
use crate::config::parameter::{Change, Parameter, fixed, text};
use crate::config::values::{TlsChange, choice, format_bool, format_path};

pub const PARAMETERS: &[Parameter] = &[
    text(
        "security.tls.auth_clients",
        |node| node.tls.now().rules.auth_clients.word().to_owned(),
        Change::Tls(|value| {
            let choices = [AuthClients::No, AuthClients::Yes, AuthClients::Optional];
            let auth = choice(value, &choices.map(|auth| (auth.word(), auth)))?;
            Ok(Box::new(move |tls| tls.auth_clients = auth))
        }),
    ),
    text(
        "security.tls.ca_cert_file",
        |node| format_path(node.tls.now().rules.ca_cert_file.as_ref()),
        Change::Tls(|value| file(value, |tls, path| tls.ca_cert_file = path)),
    ),
    text(
        "security.tls.cert_file",
        |node| format_path(node.tls.now().rules.cert_file.as_ref()),
        Change::Tls(|value| file(value, |tls, path| tls.cert_file = path)),
    ),
    fixed("tls-cluster", |node| format_bool(node.config.security.tls.cluster)),
    text(
        "security.tls.key_file",
        |node| format_path(node.tls.now().rules.key_file.as_ref()),
        Change::Tls(|value| file(value, |tls, path| tls.key_file = path)),
    ),
    fixed("tls-port", |node| port(node, |tls, port| tls.resp_at(port).is_some())),
];

/// The first RESP port that `accepts`, or 0, as in Redis. TLS and plaintext may share a port.
fn port(node: &NodeState, accepts: fn(&State, u16) -> bool) -> String {
    let (tls, addresses) = (node.tls.now(), node.config.network.resp_addrs());
    addresses.iter().map(|address| address.port()).find(|port| accepts(&tls, *port)).unwrap_or(0).to_string()
}

pub(super) fn plaintext_port(node: &NodeState) -> String {
    port(node, |tls, port| !tls.rules.is_required_for_resp() && port != tls.rules.port)
}

fn file(value: &str, set: fn(&mut hypercache_config::Tls, Option<PathBuf>)) -> Result<TlsChange, String> {
    let path = Some(PathBuf::from(value)).filter(|path| !path.as_os_str().is_empty());
    Ok(Box::new(move |tls| set(tls, path.clone())))
}

/// Loads the TLS files with these changes applied. The error is a message for the client.
pub fn prepare(node: &NodeState, changes: &[&TlsChange]) -> Result<State, String> {
    let mut rules = node.tls.now().rules.clone();
    changes.iter().for_each(|change| change(&mut rules));
    State::load(rules).map_err(|error| error.to_string())
}
