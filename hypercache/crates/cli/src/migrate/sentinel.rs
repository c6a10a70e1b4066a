//! Asks Sentinels for the primary of a service.

use std::io;
use std::time::Duration;

use hypercache_config::ServerAddress;
use hypercache_redis_link::resp_client::Server;
use hypercache_resp::frame::Frame;

use crate::migrate::error::{Error, Result, refuse, unexpected};
use crate::migrate::peer;

const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Sentinels {
    pub servers: Vec<Server>,
    pub service: String,
    /// The credentials and the TLS settings of whichever server is the primary.
    pub primary: Server,
}

/// What one Sentinel knows.
pub(super) struct Service {
    pub primary: ServerAddress,
    /// The replicas, including former primaries.
    pub replicas: Vec<ServerAddress>,
    epoch: u64,
    /// A failover is due, and has not promoted a replica yet.
    is_failing: bool,
}

impl Sentinels {
    /// Asks all Sentinels and believes the newest configuration, because a Sentinel may have missed a failover.
    pub(super) fn resolve(&self) -> Result<Service> {
        let results: Vec<Result<Service>> = std::thread::scope(|scope| {
            let asking: Vec<_> = self.servers.iter().map(|server| scope.spawn(|| self.ask(server))).collect();
            asking.into_iter().filter_map(|thread| thread.join().ok()).collect()
        });
        let (services, errors): (Vec<_>, Vec<_>) = results.into_iter().partition(|result| result.is_ok());
        match services.into_iter().flatten().max_by_key(|service| (service.epoch, service.is_failing)) {
            Some(service) if service.is_failing => {
                Err(Error::Unavailable(format!("Sentinel is failing over {}", self.service)))
            }
            Some(service) => Ok(service),
            None => {
                let refusal = errors.iter().position(|error| matches!(error, Err(Error::Permanent(_))));
                errors.into_iter().nth(refusal.unwrap_or(0)).unwrap_or_else(|| Err(unexpected()))
            }
        }
    }

    fn ask(&self, server: &Server) -> Result<Service> {
        let name = format!("the Sentinel {}", server.address);
        let exchange = || -> io::Result<[Frame; 3]> {
            let mut connection = server.connect(TIMEOUT)?;
            for subcommand in ["GET-MASTER-ADDR-BY-NAME", "MASTER", "SLAVES"] {
                connection.send(["SENTINEL", subcommand, &self.service]);
            }
            Ok([connection.success()?, connection.reply()?, connection.reply()?])
        };
        let [address, details, replicas] =
            exchange().map_err(|error| match peer::failure(&name, &error) {
                Error::Permanent(text) if text.contains("NOAUTH") || text.contains("WRONGPASS") => {
                    Error::Permanent(format!("{text} (see --sentinel-user and --sentinel-password-file)"))
                }
                other => other,
            })?;
        if address == Frame::Null {
            return refuse(format!("{name} does not monitor {}", self.service));
        }
        let [host, port] = &peer::strings(address)?[..] else { return Err(unexpected()) };
        let port = String::from_utf8_lossy(port).parse().map_err(|_| unexpected())?;
        let primary = ServerAddress { host: String::from_utf8_lossy(host).into_owned(), port };
        // The Sentinel's user may lack the other subcommands.
        let details = peer::fields(details).unwrap_or_default();
        let address_in = |fields: &std::collections::BTreeMap<String, String>| {
            Some(ServerAddress { host: fields.get("ip")?.clone(), port: fields.get("port")?.parse().ok()? })
        };
        let has_flag = |flag| details.get("flags").is_some_and(|flags| flags.contains(flag));
        let replicas = peer::items(replicas).unwrap_or_default().into_iter();
        Ok(Service {
            replicas: replicas
                .filter_map(|it| address_in(&peer::fields(it).ok()?))
                .chain(address_in(&details))
                .collect(),
            epoch: details.get("config-epoch").and_then(|epoch| epoch.parse().ok()).unwrap_or(0),
            is_failing: (has_flag("o_down") || has_flag("failover_in_progress"))
                && address_in(&details).as_ref() == Some(&primary),
            primary,
        })
    }
}
