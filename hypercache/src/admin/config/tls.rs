//! TLS parameters, under Redis's names. Setting one reloads all TLS files, even if its value is unchanged.

use std::path::Path;
use std::path::PathBuf;

use crate::admin::NodeState;
use crate::admin::config::parameters::Parameter;
use crate::admin::config::parameters::encrypted;
use crate::admin::config::parameters::fixed;
use crate::admin::config::values::Encrypt;
use crate::admin::config::values::word;
use crate::config::AuthClients;
use crate::tls::State;

/// They, by name.
pub const PARAMETERS: &[Parameter] = &[
    encrypted(
        "tls-auth-clients",
        |node| node.tls.now().rules.auth_clients.word().to_owned(),
        |value| {
            let auth = match word(value, &["no", "yes", "optional"])? {
                "no" => AuthClients::No,
                "yes" => AuthClients::Yes,
                _ => AuthClients::Optional,
            };
            Ok(Box::new(move |tls| tls.auth_clients = auth))
        },
    ),
    encrypted(
        "tls-ca-cert-file",
        |node| shown(node.tls.now().rules.ca_cert_file.as_deref()),
        |value| file(value, |tls, path| tls.ca_cert_file = path),
    ),
    encrypted(
        "tls-cert-file",
        |node| shown(node.tls.now().rules.cert_file.as_deref()),
        |value| file(value, |tls, path| tls.cert_file = path),
    ),
    fixed("tls-cluster", |node| if node.config.security.tls.cluster { "yes" } else { "no" }.to_owned()),
    encrypted(
        "tls-key-file",
        |node| shown(node.tls.now().rules.key_file.as_deref()),
        |value| file(value, |tls, path| tls.key_file = path),
    ),
    // The same port takes both, unless it takes encrypted connections alone.
    fixed("tls-port", |node| port(node, node.tls.now().resp().is_some())),
];

/// The port of Redis clients if it takes connections of a kind, else 0, as in Redis.
pub(super) fn port(node: &NodeState, takes_them: bool) -> String {
    if takes_them { node.config.network.resp_addr.port() } else { 0 }.to_string()
}

/// Whether Redis clients may connect without encryption.
pub(super) fn takes_plain(node: &NodeState) -> bool {
    !node.tls.now().rules.require.resp()
}

fn shown(path: Option<&Path>) -> String {
    path.map(|path| path.display().to_string()).unwrap_or_default()
}

fn file(value: &str, set: fn(&mut crate::config::Tls, Option<PathBuf>)) -> Result<Encrypt, String> {
    let path = Some(PathBuf::from(value)).filter(|path| !path.as_os_str().is_empty());
    Ok(Box::new(move |tls| set(tls, path.clone())))
}

/// Reads the files as they are to be after these changes.
///
/// # Errors
/// In words: they cannot be used.
pub fn prepare(node: &NodeState, changes: &[&Encrypt]) -> Result<State, String> {
    let mut rules = node.tls.now().rules.clone();
    changes.iter().for_each(|change| change(&mut rules));
    State::load(rules).map_err(|error| error.to_string())
}
