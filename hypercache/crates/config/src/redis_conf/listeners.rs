//! The directives about addresses, TLS and client buffers.

use crate::Config;
use crate::address::OFF;
use crate::notice::Place;
use crate::redis_conf::Translation;
use crate::redis_conf::translation::{default_place, list, unsupported};
use crate::redis_conf::values::{Kind, integer};
use crate::sections::network::INPUT_BYTES_MAX;

const DEFAULT_PORT: &str = "6379";
const DEFAULT_BIND: &str = "* -::*";
const TLS_FILES: [(&str, &str); 3] = [
    ("tls-cert-file", "security.tls.cert_file"),
    ("tls-key-file", "security.tls.key_file"),
    ("tls-ca-cert-file", "security.tls.ca_cert_file"),
];

/// `bind ADDRESS...`. `bind ""` disables TCP.
pub fn bind(translation: &mut Translation, place: &Place, values: &[String]) -> Result<(), String> {
    if values.is_empty() {
        return Err("has no value".to_owned());
    }
    translation.deferred.insert("bind", (place.clone(), list(values).join(" ")));
    Ok(())
}

/// `tls-protocols VERSION...`. A node always accepts TLS 1.2 and 1.3. A list without TLS 1.2 is refused, because the
/// node would be less strict than the list. Adding TLS 1.3 weakens nothing.
pub fn tls_protocols(_: &mut Translation, _: &Place, values: &[String]) -> Result<(), String> {
    let versions = list(values);
    if !versions.is_empty() && !versions.iter().any(|version| version.eq_ignore_ascii_case("TLSv1.2")) {
        return Err(unsupported("TLS 1.2 and TLS 1.3 are always enabled"));
    }
    Ok(())
}

/// `client-output-buffer-limit CLASS HARD SOFT SECONDS...`.
pub fn output_limits(translation: &mut Translation, place: &Place, values: &[String]) -> Result<(), String> {
    let words = list(values);
    let (groups @ [_, ..], []) = words.as_chunks::<4>() else {
        return Err("expected a class, a hard limit, a soft limit and a number of seconds".to_owned());
    };
    for [class, hard, soft, seconds] in groups {
        let keys = match Kind::Word(&["normal", "pubsub", "replica", "slave"]).check(class)?.as_str() {
            "normal" => [
                "network.output_limits.normal.hard",
                "network.output_limits.normal.soft",
                "network.output_limits.normal.soft_time",
            ],
            "pubsub" => [
                "network.output_limits.pubsub.hard",
                "network.output_limits.pubsub.soft",
                "network.output_limits.pubsub.soft_time",
            ],
            _ => continue,
        };
        let seconds = format!("{}s", integer(seconds, 0, i64::MAX)?);
        for (key, text) in keys.into_iter().zip([*hard, *soft, seconds.as_str()]) {
            translation.set(place, key, text);
        }
    }
    Ok(())
}

/// Combines the deferred directives.
pub fn resolve(translation: &mut Translation) {
    let given_port = translation.take("port");
    let bind = translation.deferred.remove("bind");
    let tls_port = translation.take("tls-port");
    let given = bind.as_ref().or(given_port.as_ref()).or(tls_port.as_ref().filter(|(_, port)| port != "0"));
    let place = given.map_or_else(default_place, |(place, _)| place.clone());
    let (port_place, port) = given_port.clone().unwrap_or_else(|| (default_place(), DEFAULT_PORT.to_owned()));
    let mut ports = Vec::from_iter(Some(port).filter(|port| port != "0"));
    match tls_port {
        Some((_, port)) if port == "0" => {}
        Some((place, port)) => {
            tls(translation, &place, &port, given_port.as_ref().map(|(_, port)| port.as_str()));
            ports.push(port);
        }
        // These are also the node's own flags, which enable TLS on its ports.
        None => tls_settings(translation),
    }
    let hosts = bind.as_ref().map_or(DEFAULT_BIND, |(_, hosts)| hosts);
    if ports.is_empty() || hosts.is_empty() {
        translation.set(if ports.is_empty() { &port_place } else { &place }, "network.resp_addr", OFF);
        // HTTP would let every local user bypass the permissions of the Unix socket.
        translation.set_default("network.http_addr", OFF);
    } else {
        translation.set(&place, "network.resp_addr", addresses(hosts, &ports));
    }
    // `bind` lists every address.
    translation.set_default("network.ipv6_loopback", "false");
    translation.set_path("unixsocket", "network.unix_socket");
    if let Some((place, mode)) = translation.take("unixsocketperm").filter(|(_, mode)| mode != "0") {
        translation.set(&place, "network.unix_socket_permissions", mode);
    }
    input_limits(translation);
}

/// Every host with every port. The first address is never optional.
fn addresses(hosts: &str, ports: &[String]) -> String {
    let mut hosts: Vec<&str> = hosts.split(' ').collect();
    hosts.sort_by_key(|host| host.starts_with('-'));
    let address = |host: &str, port: &str| {
        let (sign, host) = host.strip_prefix('-').map_or(("", host), |host| ("-", host));
        match host {
            "::*" => format!("{sign}[::]:{port}"),
            _ if host.contains(':') => format!("{sign}[{host}]:{port}"),
            _ => format!("{sign}{host}:{port}"),
        }
    };
    let all: Vec<String> =
        ports.iter().flat_map(|port| hosts.iter().map(move |host| address(host, port))).collect();
    let text = all.join(",");
    text.strip_prefix('-').unwrap_or(&text).to_owned()
}

/// `tls-port` accepts only TLS, and `port` only plaintext. `plaintext_port` is none unless a directive gives it.
fn tls(translation: &mut Translation, place: &Place, port: &str, plaintext_port: Option<&str>) {
    if plaintext_port == Some(port) || plaintext_port.is_none() && port == DEFAULT_PORT {
        return translation.fail(Some(place), "tls-port", "is the same as `port`; set `port 0`");
    }
    if translation.deferred.get("tls-cert-file").is_none_or(|(_, path)| path.is_empty()) {
        return translation.fail(Some(place), "tls-port", "requires tls-cert-file and tls-key-file");
    }
    let needs_certificate = translation.deferred.get("tls-auth-clients").is_none_or(|(_, it)| it == "yes");
    if needs_certificate && plaintext_port.is_none() {
        let message = "requires client certificates, but the default port would accept clients without one; set \
                       `port 0`, or `port 6379` to allow that";
        translation.fail(Some(place), "tls-port", message);
    }
    translation.set_default("security.tls.auth_clients", "yes");
    tls_settings(translation);
    translation.set(place, "security.tls.port", port);
    if plaintext_port == Some("0") {
        translation.set_default("security.tls.require", "resp");
    }
}

fn tls_settings(translation: &mut Translation) {
    for (name, key) in TLS_FILES {
        translation.set_path(name, key);
    }
    if let Some((place, auth)) = translation.take("tls-auth-clients") {
        translation.set(&place, "security.tls.auth_clients", auth);
    }
}

/// Redis allows a query buffer that is smaller than the longest argument, and the buffer is then the limit.
fn input_limits(translation: &mut Translation) {
    let defaults = Config::default().network;
    let [bulk, buffer] = ["proto-max-bulk-len", "client-query-buffer-limit"].map(|name| {
        let (place, bytes) = translation.take(name)?;
        let bytes = translation.capped(&place, name, &bytes, INPUT_BYTES_MAX);
        Some((place, bytes))
    });
    let bytes = |given: &Option<(Place, String)>, default: usize| {
        given.as_ref().and_then(|(_, bytes)| bytes.parse().ok()).unwrap_or(default)
    };
    let limit = bytes(&bulk, defaults.max_bulk_bytes).min(bytes(&buffer, defaults.max_query_buffer));
    if let Some((place, _)) = bulk.as_ref().or(buffer.as_ref()) {
        translation.set(place, "network.max_bulk_bytes", limit.to_string());
    }
    if let Some((place, bytes)) = buffer {
        translation.set(&place, "network.max_query_buffer", bytes);
    }
}
