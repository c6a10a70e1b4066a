//! `redis://`, `rediss://` and `redis+sentinel://` URLs. An error never repeats the URL, which may have a password.

use std::path::Path;

use hypercache_config::ServerAddress;
use hypercache_redis_link::resp_client::Server;
use percent_encoding::percent_decode_str;

use crate::TlsFlags;
use crate::migrate::MigrateArgs;
use crate::migrate::error::{Error, refuse};
use crate::migrate::sentinel::Sentinels;

const DEFAULT_PORT: u16 = 6379;
const DEFAULT_SENTINEL_PORT: u16 = 26379;
const EXPECTED: &str = "expected redis://[USER[:PASSWORD]@]HOST[:PORT][/DB] or \
    redis+sentinel://[USER[:PASSWORD]@]HOST[:PORT][,HOST[:PORT]...]/SERVICE, with rediss for TLS";

pub(super) enum Location {
    Server(Server),
    Sentinels(Sentinels),
}

impl Location {
    /// A server with the user and the password of the primary.
    pub(super) fn credentials(&self) -> &Server {
        match self {
            Self::Server(server) => server,
            Self::Sentinels(sentinels) => &sentinels.primary,
        }
    }
}

/// The source, the database that its URL names, and the target.
pub(super) fn parse_both(args: &MigrateArgs) -> Result<(Location, Option<u64>, Server), Error> {
    let about = |flag: &'static str| move |reason| Error::Permanent(format!("{flag}: {reason}"));
    let (mut from, database) =
        parse(&args.from, args.from_password_file.as_deref(), &args.tls).map_err(about("--from"))?;
    let (to, store) = parse(&args.to, args.to_password_file.as_deref(), &args.tls).map_err(about("--to"))?;
    if store > Some(0) || database > Some(0) && args.into.is_none() {
        return refuse("all databases are migrated, unless --from names one and --into names its store");
    }
    let Location::Server(to) = to else {
        return refuse("--to: expected the address of a node, not of Sentinels");
    };
    let password = args.sentinel_password_file.as_deref().map(read_password).transpose();
    let password = password.map_err(about("--sentinel-password-file"))?;
    match &mut from {
        Location::Server(_) if password.is_some() => {
            return refuse("--sentinel-password-file needs a redis+sentinel:// URL in --from");
        }
        Location::Server(_) => {}
        Location::Sentinels(_) if args.primary_address.is_some() => {
            return refuse(
                "--primary-address cannot be used with Sentinel, because a failover changes the address",
            );
        }
        Location::Sentinels(sentinels) => {
            for sentinel in &mut sentinels.servers {
                sentinel.user = args.sentinel_user.clone().unwrap_or_default().into_bytes();
                sentinel.password.clone_from(&password);
            }
        }
    }
    Ok((from, database, to))
}

fn parse(url: &str, password_file: Option<&Path>, tls: &TlsFlags) -> Result<(Location, Option<u64>), String> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("redis", url));
    let sentinel_scheme = scheme.strip_suffix("+sentinel").or(scheme.strip_suffix("-sentinel"));
    let tls = match sentinel_scheme.unwrap_or(scheme) {
        "redis" | "valkey" => None,
        "rediss" | "valkeys" => Some(tls.credentials().client().map_err(|error| error.to_string())?),
        _ => return Err(EXPECTED.to_owned()),
    };
    let (credentials, location) = rest.rsplit_once('@').unwrap_or(("", rest));
    let (user, password) = parse_credentials(credentials, password_file)?;
    let server =
        |address| Server { address, tls: tls.clone(), user: user.clone(), password: password.clone() };
    // Lettuce names the service after a `#`, and other clients in the path.
    let (location, fragment) = match location.split_once('#') {
        Some((location, fragment)) if sentinel_scheme.is_some() => (location, Some(fragment)),
        _ => (location, None),
    };
    let (hosts, path) = location.split_once('/').unwrap_or((location, ""));
    let (service, database) = match fragment {
        Some(service) => (service, path),
        None if sentinel_scheme.is_some() => path.split_once('/').unwrap_or((path, "")),
        None => ("", path),
    };
    let database = (!database.is_empty()).then(|| database.parse()).transpose().map_err(|_| EXPECTED)?;
    if sentinel_scheme.is_none() {
        return Ok((Location::Server(server(parse_address(hosts, DEFAULT_PORT)?)), database));
    }
    if service.is_empty() || service.contains('?') {
        return Err(EXPECTED.to_owned());
    }
    let addresses = hosts.split(',').map(|host| parse_address(host, DEFAULT_SENTINEL_PORT));
    let servers = addresses.map(|address| address.map(server)).collect::<Result<Vec<_>, _>>()?;
    let service = percent_decode_str(service).decode_utf8_lossy().into_owned();
    Ok((Location::Sentinels(Sentinels { primary: servers[0].clone(), servers, service }), database))
}

fn parse_address(text: &str, default_port: u16) -> Result<ServerAddress, String> {
    let has_port = text.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
    let text = if has_port { text.to_owned() } else { format!("{text}:{default_port}") };
    text.parse().map_err(|_| EXPECTED.to_owned())
}

fn parse_credentials(text: &str, password_file: Option<&Path>) -> Result<(Vec<u8>, Option<Vec<u8>>), String> {
    let decode = |text: &str| percent_decode_str(text).collect::<Vec<u8>>();
    Ok(match (text.split_once(':'), password_file) {
        (Some(_), Some(_)) => return Err("give the password in the URL or in a file, not both".to_owned()),
        (Some((user, password)), None) => (decode(user), Some(decode(password))),
        (None, Some(file)) => (decode(text), Some(read_password(file)?)),
        // As in redis-cli, a single word is the password.
        (None, None) => (Vec::new(), Some(decode(text)).filter(|password| !password.is_empty())),
    })
}

fn read_password(file: &Path) -> Result<Vec<u8>, String> {
    let password = hypercache_config::text::client_password(file);
    password.map(String::into_bytes).map_err(|problem| format!("{} {problem}", file.display()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parts(url: &str) -> Result<String, String> {
        let (place, Server { user, password, .. }) = match parse(url, None, &TlsFlags::default())?.0 {
            Location::Server(server) => (server.address.to_string(), server),
            Location::Sentinels(Sentinels { servers, service, primary }) => {
                let addresses: Vec<_> = servers.iter().map(|server| server.address.to_string()).collect();
                (format!("{service} at {}", addresses.join(",")), primary)
            }
        };
        Ok(format!("{place} {} {}", user.escape_ascii(), password.unwrap_or_default().escape_ascii()))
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
            ("redis+sentinel://app:pw@a,[::1]:7/main/0", "main at a:26379,[::1]:7 app pw"),
            ("redis-sentinel://pw@a:1/0#main", "main at a:1  pw"),
        ] {
            assert_eq!(parts(url).unwrap(), expected);
        }
        for url in [
            "",
            "http://cache",
            "redis://cache:port",
            "redis://cache/two",
            "redis://cache?db=1",
            "redis://a,b",
            "redis+sentinel://a",
            "redis+sentinel://a,/main",
            "redis+sentinel://a/main/two",
        ] {
            assert!(parts(url).is_err(), "{url}");
        }
    }

    proptest! {
        #[test]
        fn an_error_never_shows_the_password(scheme in "redis(\\+sentinel)?", rest in "\\PC{0,20}") {
            let result = parts(&format!("{scheme}://app:hunter2@{rest}"));
            prop_assert!(!result.is_err_and(|error| error.contains("hunter2")));
        }
    }
}
