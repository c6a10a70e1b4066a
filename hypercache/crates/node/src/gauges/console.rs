//! The address to which dashboards and alerts link.

use std::net::Ipv6Addr;

use hypercache_config::Config;

use crate::banner::reachable;

/// The base URL at which a browser reaches the console. None if the HTTP port is off.
pub(super) fn url(config: &Config) -> Option<String> {
    let (network, cluster) = (&config.network, &config.cluster);
    if network.is_http_off {
        return None;
    }
    let (announce, listener) = (&cluster.announce, network.http_addr);
    // For a wildcard address, a cluster announces its RPC address.
    let rpc = cluster.enabled.then(|| cluster.rpc_addr.ip());
    let ip = [Some(listener.ip()), rpc].into_iter().flatten().find(|ip| !ip.is_unspecified());
    let named = [&announce.client_host, &announce.host].into_iter().find(|host| !host.is_empty()).cloned();
    let host =
        named.unwrap_or_else(|| ip.unwrap_or_else(|| reachable(&network.http_addrs()).ip()).to_string());
    let host = if host.parse::<Ipv6Addr>().is_ok() { format!("[{host}]") } else { host };
    let port = if announce.http_port == 0 { listener.port() } else { announce.http_port };
    let scheme = if config.security.tls.cert_file.is_some() { "https" } else { "http" };
    Some(format!("{scheme}://{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_is_the_announced_address_or_else_one_that_can_be_reached() {
        let url = |listener: &str, change: fn(&mut Config)| {
            let mut config = Config::default();
            config.network.http_addr = listener.parse().unwrap();
            change(&mut config);
            url(&config).unwrap_or_default()
        };
        assert_eq!(url("10.0.0.5:9080", |_| {}), "http://10.0.0.5:9080");
        assert_eq!(url("0.0.0.0:9080", |_| {}), "http://127.0.0.1:9080");
        assert_eq!(url("[::]:9080", |_| {}), "http://[::1]:9080");
        assert_eq!(url("0.0.0.0:9080", |it| it.network.is_http_off = true), "");
        let clustered =
            |it: &mut Config| (it.cluster.enabled, it.cluster.rpc_addr) = (true, ([10, 0, 0, 7], 1).into());
        assert_eq!(url("0.0.0.0:9080", clustered), "http://10.0.0.7:9080");
        let compose = |it: &mut Config| {
            let announce = &mut it.cluster.announce;
            (announce.host, announce.client_host, announce.http_port) =
                ("node-2".into(), "127.0.0.1".into(), 9081);
        };
        assert_eq!(url("0.0.0.0:9080", compose), "http://127.0.0.1:9081");
        let encrypted = |it: &mut Config| {
            (it.cluster.announce.host, it.security.tls.cert_file) =
                ("cache.example".into(), Some("cert.pem".into()));
        };
        assert_eq!(url("0.0.0.0:9080", encrypted), "https://cache.example:9080");
    }
}
