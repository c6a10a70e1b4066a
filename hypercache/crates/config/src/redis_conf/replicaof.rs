//! The directives of a replica.

use crate::notice::{Notice, Place};
use crate::redis_conf::Translation;
use crate::redis_conf::translation::unsupported;

/// The directives of which a replica honours only one value, and why.
const FIXED: [(&str, &str, &str); 4] = [
    ("replica-read-only", "yes", "a replica is always read-only"),
    ("replica-serve-stale-data", "yes", "a replica serves reads while its link is down"),
    ("replica-ignore-maxmemory", "yes", "a replica evicts no keys of its own"),
    ("tls-client-key-file-pass", "", "the private key must not have a passphrase"),
];

/// `replicaof HOST PORT`, or `replicaof no one`.
pub(super) fn address(translation: &mut Translation, place: &Place, values: &[String]) -> Result<(), String> {
    if values.is_empty() {
        return Err("has no value".to_owned());
    }
    translation.set(place, "replicaof.address", values.join(" "));
    Ok(())
}

/// With `tls-replication yes`, the link uses the TLS files even if there is no `tls-port`.
pub(super) fn resolve(translation: &mut Translation) {
    let directive = translation.take("tls-replication");
    let uses_tls = directive.as_ref().is_some_and(|(_, value)| value == "yes");
    if let Some((place, value)) = directive {
        translation.set(&place, "replicaof.tls", value);
    }
    for (names, key) in [
        (&["tls-ca-cert-file"][..], "replicaof.ca_cert_file"),
        (&["tls-client-cert-file", "tls-cert-file"], "replicaof.cert_file"),
        (&["tls-client-key-file", "tls-key-file"], "replicaof.key_file"),
    ] {
        let mut given = names.iter().filter_map(|name| translation.deferred.get(name).cloned());
        if let Some((place, path)) = given.find(|(_, path)| uses_tls && !path.is_empty()) {
            translation.set(&place, key, translation.directory.join(path).display().to_string());
        }
    }
    for (name, honoured, reason) in FIXED {
        let Some((place, value)) = translation.deferred.remove(name) else { continue };
        if value != honoured {
            // A primary often has the same file as its replicas.
            translation.unapplied.insert(name);
            translation.replica_faults.push(Notice::new(Some(place), name, unsupported(reason)));
        }
    }
}
