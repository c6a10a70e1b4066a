//! The summary that a node prints on a terminal when it has started. It never contains a secret.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use hypercache_admin::NodeState;
use hypercache_base::human::bytes;
use hypercache_command_engine::version::VERSION;
use hypercache_config::{Addresses, AuthClients, Listen, PersistenceMode};

/// What a user must know about a debug build.
pub const BUILD_NOTE: Option<&str> = if cfg!(debug_assertions) {
    Some("unoptimized, not for benchmarks or production; build with --release for those")
} else {
    None
};

pub(super) fn render(state: &NodeState) -> String {
    let config = &state.config;
    let [(_, Listen(resp)), (_, Listen(http)), _] = config.network.listeners();
    let tls = &config.security.tls;
    let mut redis: Vec<_> = resp.iter().flat_map(Addresses::iter).map(|it| it.to_string()).collect();
    redis.extend(config.network.unix_socket.as_deref().map(shell_word));
    let redis = if redis.is_empty() { "off".to_owned() } else { redis.join(", ") };
    let needs =
        [(tls.is_required_for_resp(), ", TLS only"), (state.authenticator.required(), ", password required")];
    let needs: String = needs.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect();
    let scheme = if tls.is_required_for_http() { "https" } else { "http" };
    let console = http.map_or_else(|| "off".to_owned(), |http| format!("{scheme}://{}/", reachable(&http)));
    let command = command(state, resp.as_ref().map(reachable), tls.is_required_for_resp());
    format!(
        "\nHyperCache {VERSION}, node {}\n\n  Redis        {redis}{needs}\n  Console      {console}\n  Persistence  {}\n  \
         Memory       {}\n{}{}\n",
        config.node.id,
        persistence(state),
        memory(state),
        BUILD_NOTE.map(|note| format!("  Build        {note}\n")).unwrap_or_default(),
        command.map(|command| format!("  Try          {command}\n")).unwrap_or_default(),
    )
}

/// The address at which a client on this machine reaches a listener.
pub(crate) fn reachable(addresses: &Addresses) -> SocketAddr {
    let is_local = |it: &SocketAddr| it.ip().is_loopback() || it.ip().is_unspecified();
    let address = addresses.iter().find(is_local).unwrap_or(addresses.first);
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, address.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, address.port()).into(),
        _ => address,
    }
}

fn persistence(state: &NodeState) -> String {
    let all: Vec<_> = state.registry.all().map(|store| store.persistence_mode()).collect();
    let on: Vec<_> = all.iter().filter(|mode| **mode != PersistenceMode::Disabled).collect();
    let directory = shell_word(&state.config.node.data_dir);
    match on[..] {
        [] if state.config.persistence.enabled => {
            "off, data is only in memory (enable with --persistence snapshot_only)".to_owned()
        }
        [] => "off, data is only in memory".to_owned(),
        [first, ..] if all.iter().all(|mode| mode == first) => format!("{} in {directory}", first.word()),
        _ => format!("on for {} of {} stores, in {directory}", on.len(), all.len()),
    }
}

fn memory(state: &NodeState) -> String {
    let size = |limit: u64| bytes(limit as f64);
    match (state.registry.limit_bytes(), state.registry.pressure.limit().bytes) {
        (0, 0) => "no limit (set one with --max-memory)".to_owned(),
        (0, process) => {
            format!("limit of {} for the process (limit the data with --max-memory)", size(process))
        }
        (data, 0) => format!("limit of {} for data", size(data)),
        (data, process) => format!("limit of {} for data, {} for the process", size(data), size(process)),
    }
}

/// A `redis-cli` command that works from this directory. None if no client can connect and log in.
fn command(state: &NodeState, address: Option<SocketAddr>, requires_tls: bool) -> Option<String> {
    let mut line = "redis-cli".to_owned();
    match address.filter(|address| !state.authenticator.rejects_address(address.ip())) {
        Some(address) => {
            if address.ip() != Ipv4Addr::LOCALHOST {
                line += &format!(" -h {}", address.ip());
            }
            line += &format!(" -p {}", address.port());
            if requires_tls {
                line += &tls_flags(state);
            }
        }
        None => line += &format!(" -s {}", shell_word(state.config.network.unix_socket.as_deref()?)),
    }
    if state.authenticator.required() {
        let users = &state.authenticator.users;
        if !users.default_user().account.is_enabled() {
            let everyone = users.everyone();
            let enabled = everyone.iter().filter(|(_, user)| user.account.is_enabled());
            let (name, _) = enabled.min_by_key(|(_, user)| !user.account.is_unrestricted())?;
            line += &format!(" --user {}", shell_word(Path::new(&**name)));
        }
        line += " --askpass";
    }
    // The new name of a renamed command may be a secret.
    let is_usable =
        |command: &&str| state.names.find(command.split(' ').next().unwrap_or_default().as_bytes()).is_some();
    Some(format!("{line} {}", ["PING", "ECHO hello"].into_iter().find(is_usable)?))
}

fn tls_flags(state: &NodeState) -> String {
    let tls = &state.config.security.tls;
    let flag = |name: &str, file: Option<&Path>| file.map(|file| format!(" {name} {}", shell_word(file)));
    // Without a CA file, the node does not know who signed its certificate.
    let mut flags =
        flag("--tls --cacert", tls.ca_cert_file.as_deref()).unwrap_or(" --tls --insecure".to_owned());
    if tls.auth_clients == AuthClients::Yes {
        flags.extend(flag("--cert", tls.cert_file.as_deref()));
        flags.extend(flag("--key", tls.key_file.as_deref()));
    }
    flags
}

/// Quotes a path for a shell, if necessary.
fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy().replace(char::is_control, "?");
    if text.chars().all(|it| it.is_ascii_alphanumeric() || "/._-+:@".contains(it)) {
        text
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}
