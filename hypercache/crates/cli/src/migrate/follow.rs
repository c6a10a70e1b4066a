//! Migration by replication: `REPLICAOF`, the wait for the link, and the cut-over.

use std::time::{Duration, Instant};

use hypercache_redis_link::follower::{Route, is_loss};
use hypercache_redis_link::resp_client::Info;
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;

use crate::ProgressDisplay;
use crate::migrate::error::{Error, Result, refuse};
use crate::migrate::peer::is_temporary;
use crate::migrate::source::followed_address;
use crate::migrate::stage::Stage;
use crate::migrate::verify::{Verified, list_keys};
use crate::migrate::{Migration, POLL_BACKOFF, QUIET_TIME, peer};

/// How often a wait for the link checks the source for a failover.
const SOURCE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A new link that cannot be established for this long is given up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A failing link is stopped after this many full syncs, because each full sync costs the source a fork.
const FULL_SYNCS_MAX: u64 = 5;

impl Migration<'_> {
    /// Makes the target follow the source, or restarts its link if the link is down.
    pub(super) fn attach(&mut self, is_following: bool) -> Result<()> {
        if is_following {
            self.progress.stage.set(Stage::Following);
            let link = self.target.info("replication")?;
            check_not_held(&link)?;
            if let Some("connected" | "sync") = link.text("master_link_state")
                && let Some(followed) = followed_address(&link)
            {
                // Add the guard, in case a plain `REPLICAOF` created the link. A link with a route has it already,
                // and if that has just ended, this command would replace all stores.
                if self.route.is_none() {
                    self.target.call(["REPLICAOF", &followed.host, &followed.port.to_string(), "GUARD"])?;
                }
                return Ok(());
            }
            self.check_no_loss()?;
        }
        if self.route.is_some() && !is_following {
            // An abandoned migration into another store has left the credentials of its own source.
            self.target.call(["CONFIG", "UNSET", "masteruser", "masterauth", "tls-replication"])?;
        }
        let mut command = OwnedArgs::new(["CONFIG", "SET"]);
        for (name, value) in self.link_settings() {
            command.push(name.as_bytes());
            command.push(&value);
        }
        if command.view().len() > 2 {
            self.target.pipeline(&[command])?;
        }
        self.progress.has_attached = !is_following;
        self.progress.stage.set(Stage::Following);
        match self.point_at_source() {
            Err(Error::Permanent(reason)) if !is_following => {
                self.unset_link_settings()?;
                self.progress.stage.set(Stage::Unchanged);
                refuse(reason)
            }
            result => result,
        }
    }

    /// Refuses a source that has restarted empty. `REPLICAOF` would accept it if the link has not noticed the restart
    /// yet.
    fn check_no_loss(&mut self) -> Result<()> {
        let own: u64 = self.target.keyspace()?.iter().map(|(_, keys)| keys).sum();
        let offered = self.source.count_keys()?;
        if is_loss(own, offered, false) && !self.args.replace {
            return refuse(format!(
                "the source has {offered} keys, but the target has {own}; if {} is the right --to, use --replace \
                 to delete them",
                self.target.server.address
            ));
        }
        Ok(())
    }

    fn point_at_source(&mut self) -> Result<()> {
        let address = self.primary_address();
        let port = address.port.to_string();
        let guarded = match &self.route {
            Some(Route { database, store, .. }) => OwnedArgs::new([
                "REPLICAOF",
                &address.host,
                &port,
                "DB",
                &database.to_string(),
                "INTO",
                store,
            ]),
            None => OwnedArgs::new(["REPLICAOF", &address.host, &port, "GUARD"]),
        };
        if let [Frame::Error(text)] = &self.target.try_pipeline(&[guarded])?[..] {
            return refuse(format!("the target refuses REPLICAOF: {}", String::from_utf8_lossy(text)));
        }
        println!("the target follows {address}, also after this command has ended");
        Ok(())
    }

    /// The parameters that make the target connect to the source with this command's credentials and TLS setting.
    fn link_settings(&self) -> Vec<(&'static str, Vec<u8>)> {
        let primary = &self.source.nodes[0].server;
        let settings = [
            ("masteruser", Some(primary.user.clone()).filter(|user| !user.is_empty())),
            ("masterauth", primary.password.clone()),
            ("tls-replication", primary.tls.as_ref().map(|_| b"yes".to_vec())),
        ];
        settings.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    fn unset_link_settings(&mut self) -> Result<()> {
        self.link_settings()
            .into_iter()
            .try_for_each(|(name, _)| self.target.call(["CONFIG", "UNSET", name]).map(drop))
    }

    /// Waits for the sync, compares, and cuts over if asked to. Returns the verdict.
    pub(super) fn follow(&mut self) -> Result<String> {
        let written = |link: &Info| link.number("master_link_written_offset");
        let (last_write, is_shared) = (written(&self.catch_up()?), self.source.has_other_databases);
        let (before, began) = (self.source.activity()?, Instant::now());
        let Verified { keys, uncompared } = self.verify()?;
        if self.args.cut_over {
            std::thread::sleep(QUIET_TIME.saturating_sub(began.elapsed()));
        }
        // The checks below come last, so that they notice a target that has restarted or stopped following meanwhile.
        self.review_settings()?;
        let link = self.catch_up()?;
        link.text("master_link_warnings").into_iter().for_each(|text| eprintln!("warning: {text}"));
        let is_idle = self.source.is_idle_since(&before)? || is_shared && written(&link) == last_write;
        self.source.check_current()?;
        list_keys("not compared", &uncompared);
        if !self.args.cut_over {
            let except = match uncompared.len() {
                0 => String::new(),
                count => format!(", except {count} that change too often to be compared"),
            };
            return Ok(format!(
                "the target follows the source, and all {keys} keys are equal{except}. Stop the source's writers, then \
                 run this command with --cut-over, or send REPLICAOF NO ONE to the target"
            ));
        }
        if !is_idle {
            return refuse("the source still receives writes; stop its writers first");
        }
        if !uncompared.is_empty() {
            return refuse(format!(
                "{} keys could not be compared; it is not safe to switch",
                uncompared.len()
            ));
        }
        self.progress.stage.set(Stage::CuttingOver);
        self.target.call(["REPLICAOF", "NO", "ONE"])?;
        self.unset_link_settings()?;
        // An error from this check is ignored, because a source that has just failed accepts no more writes.
        if !is_shared && matches!(self.source.is_idle_since(&before), Ok(false)) {
            return refuse("the source has received a write during the cut-over, which the target may lack");
        }
        if let Some(service) = self.sentinel_service() {
            println!("run SENTINEL RESET {service} on each Sentinel, so that it forgets the target");
        }
        Ok(format!("all {keys} keys are equal, and the target accepts writes"))
    }

    /// The name under which Sentinels monitor the source, or a placeholder if the URL does not have it.
    fn sentinel_service(&mut self) -> Option<String> {
        if let Some(sentinels) = &self.source.sentinels {
            return Some(sentinels.service.to_string());
        }
        let reply = self.source.nodes[0].try_call(["PUBSUB", "CHANNELS", "__sentinel__:hello"]).ok()??;
        (!peer::items(reply).ok()?.is_empty()).then(|| "<name>".to_owned())
    }

    /// Waits until the target has everything that the source has now. Returns the target's `INFO replication`.
    pub(super) fn catch_up(&mut self) -> Result<Info> {
        let (mut position, mut backoff) = (self.source.position()?, POLL_BACKOFF);
        let (mut last_check, mut last_progress, mut first_syncs) = (Instant::now(), Instant::now(), None);
        let total_keys = self.progress.last_source.as_ref().map_or(0, |(_, keys)| *keys);
        let (bytes, keys) = (ProgressDisplay::default(), ProgressDisplay::counting_keys());
        loop {
            self.check_deadline("waiting for the target to catch up")?;
            let link = self.link()?;
            if position.is_reached_by(&link) {
                self.progress.has_synced = true;
                return Ok(link);
            }
            let state = link.text("master_link_state").unwrap_or_default();
            let is_receiving = state == "connected" && link.text("master_replid") == Some(&position.id);
            if state == "sync" {
                show_sync(&link, &bytes, &keys, total_keys);
                self.progress.has_synced = true;
            }
            if is_receiving || state == "sync" {
                last_progress = Instant::now();
            }
            if last_check.elapsed() >= SOURCE_CHECK_INTERVAL {
                self.source.check_current()?;
                // The replication ID changes when a primary gets its first replica.
                position =
                    Some(self.source.position()?).filter(|now| now.id != position.id).unwrap_or(position);
                // Sentinel reconfigures only the replicas that it has already discovered.
                let is_elsewhere = !is_receiving && followed_address(&link) != Some(self.primary_address());
                if is_elsewhere && self.source.sentinels.is_some() {
                    self.point_at_source()?;
                    last_progress = Instant::now();
                }
                let syncs = self.source.nodes[0].info("stats")?.number("sync_full").unwrap_or(0);
                let repeated = syncs.saturating_sub(*first_syncs.get_or_insert(syncs));
                // `sync_full` also counts other replicas, so the link must have failed too.
                if repeated >= FULL_SYNCS_MAX && link.text("master_link_error").is_some() {
                    return self.stop_full_syncs();
                }
                last_check = Instant::now();
            }
            self.check_link(&link, last_progress.elapsed())?;
            std::thread::sleep(backoff.next_delay());
        }
    }

    /// The target's `INFO replication`. Fails if the link needs the operator.
    fn link(&mut self) -> Result<Info> {
        let link = self.target.info("replication")?;
        check_not_held(&link)?;
        match link.text("master_link_state") {
            None => {
                self.progress.stage.set(Stage::Detached);
                refuse("the target no longer follows the source")
            }
            Some("stopped") => refuse(format!(
                "the link has stopped: {}",
                link.text("master_link_error").unwrap_or_default()
            )),
            Some(_) => Ok(link),
        }
    }

    fn stop_full_syncs<T>(&mut self) -> Result<T> {
        if self.progress.has_attached {
            self.target.call(["REPLICAOF", "NO", "ONE", "FORCE"])?;
            self.progress.stage.set(Stage::Detached);
            self.unset_link_settings()?;
        }
        refuse(format!(
            "the full sync has been repeated {FULL_SYNCS_MAX} times; check client-output-buffer-limit and \
             repl-timeout on the source"
        ))
    }

    /// Gives up a link that has made no progress for `stalled`.
    fn check_link(&mut self, link: &Info, stalled: Duration) -> Result<()> {
        let error =
            link.text("master_link_error").unwrap_or("it is not the source, which may have failed over");
        let followed = followed_address(link).map(|address| address.to_string()).unwrap_or_default();
        // While the link is connecting, the source may be waiting for another snapshot to finish.
        if !matches!(link.text("master_link_state"), Some("connect" | "connected")) {
            return Ok(());
        }
        let is_new = self.progress.has_attached
            && !self.progress.has_synced
            && link.text("master_link_error").is_some()
            && link.text("master_link_down_since_seconds").is_some_and(|seconds| seconds == "-1");
        let psync_error = link.text("master_link_psync_error");
        let refusal = psync_error.filter(|it| it.starts_with("NOPERM") || it.starts_with("ERR unknown"));
        let limit = match (is_new, refusal) {
            (true, Some(_)) => Duration::ZERO,
            (true, None) if !is_temporary(error) => CONNECT_TIMEOUT,
            _ => self.args.wait,
        };
        if stalled < limit {
            return Ok(());
        }
        if !is_new {
            return refuse(format!("the target cannot follow {followed}: {error}"));
        }
        // An error reply means that a full sync has begun between two polls.
        let is_intact = self.target.try_call(["REPLICAOF", "NO", "ONE"])?.is_some();
        self.target.call(["REPLICAOF", "NO", "ONE", "FORCE"])?;
        self.progress.stage.set(if is_intact { Stage::Unchanged } else { Stage::Detached });
        self.unset_link_settings()?;
        match psync_error.filter(|_| !is_temporary(error)) {
            Some(reason) => Err(Error::PsyncRefused(format!("the source refuses PSYNC ({reason})"))),
            None => refuse(format!(
                "the target cannot follow {followed}: {error}; see --primary-address and --method scan"
            )),
        }
    }
}

fn check_not_held(link: &Info) -> Result<()> {
    if link.text("master_link_state") != Some("held") {
        return Ok(());
    }
    refuse(format!("the link is held: {}", link.text("master_link_error").unwrap_or_default()))
}

/// Shows the progress of a full sync: first in bytes, and then in keys.
fn show_sync(link: &Info, bytes: &ProgressDisplay, keys: &ProgressDisplay, total_keys: u64) {
    let number = |name| link.number(name).unwrap_or(0);
    if number("master_sync_keys") > 0 {
        bytes.clear();
        keys.show("loading", number("master_sync_keys").min(total_keys), total_keys);
    } else {
        bytes.show("receiving", number("master_sync_read_bytes"), number("master_sync_total_bytes"));
    }
}
