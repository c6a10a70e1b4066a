//! `redis://` and `rediss://` URLs.

use std::io;
use std::path::Path;

use percent_encoding::percent_decode_str;

use crate::cli::TlsFlags;
use crate::config::ServerAddress;
use crate::resp_client::Server;

const DEFAULT_PORT: u16 = 6379;

/// An error never repeats the URL, which may have a password.
pub(super) fn parse(url: &str, password_file: Option<&Path>, tls: &TlsFlags) -> io::Result<Server> {
    let invalid = || io::Error::other("expected redis://[USER[:PASSWORD]@]HOST[:PORT], or rediss:// for TLS");
    let (uses_tls, rest) = match url.split_once("://") {
        Some(("redis" | "valkey", rest)) => (false, rest),
        Some(("rediss" | "valkeys", rest)) => (true, rest),
        Some(_) => return Err(invalid()),
        None => (false, url),
    };
    let (credentials, location) = rest.rsplit_once('@').unwrap_or(("", rest));
    let (location, database) = location.split_once('/').unwrap_or((location, ""));
    if !matches!(database, "" | "0") {
        return Err(io::Error::other("all databases are migrated, so the URL must not name one"));
    }
    let has_port = location.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
    let location = if has_port { location.to_owned() } else { format!("{location}:{DEFAULT_PORT}") };
    let address: ServerAddress = location.parse().map_err(|_| invalid())?;
    let decode = |text: &str| percent_decode_str(text).collect::<Vec<u8>>();
    let (user, password) = match (credentials.split_once(':'), password_file) {
        (Some(_), Some(_)) => {
            return Err(io::Error::other("give the password in the URL or in a file, not both"));
        }
        (Some((user, password)), None) => (decode(user), Some(decode(password))),
        (None, Some(file)) => {
            let text = std::fs::read_to_string(file).map_err(super::about(&file.display().to_string()))?;
            (decode(credentials), Some(text.trim_end_matches(['\r', '\n']).into()))
        }
        // As in redis-cli, a single word is the password.
        (None, None) => (Vec::new(), Some(decode(credentials)).filter(|password| !password.is_empty())),
    };
    let tls = uses_tls.then(|| tls.credentials().client()).transpose().map_err(io::Error::other)?;
    Ok(Server { address, tls, user, password })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parts(url: &str) -> io::Result<String> {
        let Server { address, user, password, .. } = parse(url, None, &TlsFlags::default())?;
        Ok(format!("{address} {} {}", user.escape_ascii(), password.unwrap_or_default().escape_ascii()))
    }

    #[test]
    fn a_url_has_an_address_and_credentials() {
        for (url, expected) in [
            ("redis://cache", "cache:6379  "),
            ("cache:7000", "cache:7000  "),
            ("redis://[::1]/0", "[::1]:6379  "),
            ("redis://:p%40ss@[::1]:7/", "[::1]:7  p@ss"),
            ("valkey://app:a:b@c@cache:1", "cache:1 app a:b@c"),
            ("redis://secret@cache", "cache:6379  secret"),
        ] {
            assert_eq!(parts(url).unwrap(), expected);
        }
        for url in ["", "http://cache", "redis://cache:port", "redis://cache/2", "redis://cache?db=1"] {
            assert!(parts(url).is_err(), "{url}");
        }
    }

    proptest! {
        #[test]
        fn an_error_never_shows_the_password(rest in "\\PC{0,20}") {
            let result = parts(&format!("redis://app:hunter2@{rest}"));
            prop_assert!(!result.is_err_and(|error| error.to_string().contains("hunter2")));
        }
    }
}
