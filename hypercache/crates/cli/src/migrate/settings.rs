//! Compares the settings of both sides, carries some over on request, and decides whether it is safe to switch.

use hypercache_redis_link::parity::{
    Area, Comparison, Difference, Fields, Group, Replies, Settings, compare, is_administrator, shell_line,
    standard_commands,
};
use hypercache_redis_link::resp_client::Server;
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;
use hypercache_security::acl::Account;
use hypercache_security::authenticator::DEFAULT_USER;

use crate::migrate::error::{Result, refuse};
use crate::migrate::libraries::Libraries;
use crate::migrate::peer::Peer;
use crate::migrate::{MigrateArgs, Migration, peer};

const RESTARTS_EMPTY: &str = "warning: the target does not persist its data. After a restart it is empty, and so is a \
    Redis that follows it as the way back, with its AOF";
const PERSIST: &str = "\n  fix: start the target with `--persistence aof+snapshot`";

impl MigrateArgs {
    pub(super) fn carries(&self, group: Group) -> bool {
        self.carry_over.iter().any(|word| word == "all" || word == group.word())
    }

    fn corrects(&self, difference: &Difference) -> bool {
        difference.group.is_some_and(|group| self.carries(group))
    }

    /// Why the switch must not go ahead, if it loses something that is not accepted.
    fn objection(&self, comparison: &Comparison) -> Option<String> {
        let (lost, losses) = (comparison.lost(), comparison.losses()?);
        let is_accepted = lost.iter().all(|name| self.accept_loss.iter().any(|word| word == name));
        (!is_accepted).then(|| {
            format!(
                "the switch would lose {losses}; apply the fixes above, or add `--accept-loss {}`",
                lost.join(",")
            )
        })
    }
}

fn user_of(server: &Server) -> String {
    if server.user.is_empty() {
        DEFAULT_USER.to_owned()
    } else {
        String::from_utf8_lossy(&server.user).into_owned()
    }
}

/// The `redis-cli` command that connects as this command does.
fn client_line(server: &Server, args: &MigrateArgs) -> String {
    let (port, user) = (server.address.port.to_string(), user_of(server));
    let mut words = vec!["redis-cli", "-h", &server.address.host, "-p", &port];
    let tls = args.tls.redis_cli_flags();
    words.extend(tls.iter().map(String::as_str).filter(|_| server.tls.is_some()));
    if user != DEFAULT_USER {
        words.extend(["--user", &user]);
    }
    words.extend(server.password.as_ref().map(|_| "--askpass"));
    shell_line(words)
}

/// Those of `names` that the server does not know. None if it does not say.
fn hidden_commands(server: &mut Peer, names: Vec<&'static str>) -> Result<Option<Vec<&'static str>>> {
    let reply = server.try_call(["COMMAND", "INFO"].iter().chain(&names))?;
    let entries = reply.and_then(|reply| peer::items(reply).ok()).filter(|it| it.len() == names.len());
    let unknown = |(name, entry): (&'static str, Frame)| (entry == Frame::Null).then_some(name);
    Ok(entries.map(|entries| names.into_iter().zip(entries).filter_map(unknown).collect()))
}

/// The indexes of database 0, the only one in which Redis has them. None if the server does not say.
fn indexes(server: &mut Peer) -> Result<Option<Vec<Vec<u8>>>> {
    server.select(0)?;
    if server.pinned > Some(0) && server.initial.text("hypercache_version").is_none() {
        return Ok(Some(Vec::new()));
    }
    Ok(match server.try_pipeline(&[OwnedArgs::new(["FT._LIST"])])?.pop() {
        Some(Frame::Error(text)) => text.starts_with(b"ERR unknown command").then(Vec::new),
        reply => {
            reply.and_then(|it| peer::strings(it).ok()).map(|it| it.into_iter().map(Vec::from).collect())
        }
    })
}

fn read(name: &'static str, server: &mut Peer, args: &MigrateArgs) -> Result<Settings> {
    let sections = [server.info("default")?, server.info("commandstats")?];
    let fields = sections.iter().flat_map(|section| section.fields());
    let info: Fields = fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    // A managed service may answer with something other than an error.
    let config = server.try_call(["CONFIG", "GET", "*"])?.and_then(|reply| peer::fields(reply).ok());
    let acl = server.try_call(["ACL", "LIST"])?.and_then(|reply| peer::strings(reply).ok());
    let stores =
        if info.contains_key("hypercache_version") { server.try_call(["STORE", "LIST"])? } else { None };
    let stores = stores.map(peer::items).transpose()?.into_iter().flatten();
    let replies = Replies {
        hidden_commands: hidden_commands(server, standard_commands(&info))?,
        indexes: indexes(server)?,
        info,
        config: config.unwrap_or_default(),
        acl: acl.into_iter().flatten().map(Vec::from).collect(),
        stores: stores.map(peer::fields).collect::<Result<_>>()?,
        login: server.server.password.clone().map(|password| (user_of(&server.server), password)),
        client: client_line(&server.server, args),
    };
    Ok(Settings::reported(name, replies))
}

impl Migration<'_> {
    /// The settings of the source, or of its primary if it is a replica, and the settings of the target.
    fn read_settings(&mut self) -> Result<(Settings, Settings)> {
        let primary = self.source.upstream.as_mut().unwrap_or(&mut self.source.nodes[0]);
        let mut source = read("the source", primary, self.args)?;
        for node in &self.source.nodes[1..] {
            source.add_shard(node.initial.number("maxmemory").unwrap_or(0));
        }
        let mut target = read("the target", &mut self.target, self.args)?;
        target.only = self.route.as_ref().map(|route| (route.store.clone(), route.index.to_string()));
        Ok((source, target))
    }

    fn report_once(&mut self, text: String) {
        if !self.progress.reported.contains(&text) {
            eprintln!("{text}");
            self.progress.reported.push(text);
        }
    }

    /// Reports the differences that no carry-over corrects. Returns a problem if one of them forbids the switch.
    pub(super) fn check_settings(&mut self) -> Result<Option<String>> {
        let (source, target) = self.read_settings()?;
        let (args, mut comparison) = (self.args, compare(&source, &target));
        comparison.differences.retain(|it| !args.corrects(it));
        self.report(&comparison);
        Ok(args.objection(&comparison))
    }

    fn report(&mut self, comparison: &Comparison) {
        comparison.differences.iter().for_each(|difference| self.report_once(difference.to_string()));
        if !comparison.unchecked.is_empty() {
            let names = comparison.unchecked.join(", ");
            self.report_once(format!(
                "warning: a server refuses a command or omits settings; not checked: {names}"
            ));
        }
    }

    /// Carries the persistence settings over. This runs before the data is copied, so that the WAL has every key.
    pub(super) fn carry_over_persistence(&mut self) -> Result<()> {
        if !self.args.carries(Group::Persistence) {
            return Ok(());
        }
        let (source, target) = self.read_settings()?;
        if self.set_parameters(&compare(&source, &target), &[Group::Persistence])? {
            // The target may have keys already.
            self.target.try_call(["BGSAVE", "SCHEDULE"])?;
        }
        Ok(())
    }

    /// Sets the parameters of those `groups` that are requested. Returns whether there were any.
    fn set_parameters(&mut self, comparison: &Comparison, groups: &[Group]) -> Result<bool> {
        let used = self.target.info("memory")?.number("used_memory_dataset").unwrap_or(0);
        let mut words = Vec::new();
        let chosen = |it: &&Difference| {
            self.args.corrects(it) && it.group.is_some_and(|group| groups.contains(&group))
        };
        let parameters = Vec::from_iter(
            comparison.differences.iter().filter(chosen).filter_map(|it| it.parameter.as_ref()),
        );
        for (name, value) in parameters {
            if *name == "maxmemory" && value.parse().is_ok_and(|limit: u64| limit <= used) {
                self.report_once(format!(
                    "warning: maxmemory is not carried over, because the target's data takes {used} bytes"
                ));
            } else {
                words.extend([*name, value]);
            }
        }
        if words.is_empty() {
            return Ok(false);
        }
        self.target.call(["CONFIG", "SET"].iter().chain(&words))?;
        self.progress.stage.note_settings();
        println!("carried over: {}", shell_line(words));
        Ok(true)
    }

    /// Copies the source's users. The user of this connection is last, and changes only if the command can log in
    /// again.
    fn carry_over_users(&mut self, source: &Settings, target: &Settings) -> Result<()> {
        let (mut users, own) = (source.users_missing_from(target), user_of(&self.target.server));
        users.sort_by_key(|(name, _)| *name == own);
        let mut login = None;
        if users.last().is_some_and(|(name, _)| *name == own) {
            let works = |server: &&Server| {
                let opens =
                    |account: &Account| account.opens_with(server.password.as_deref().unwrap_or_default());
                source
                    .carried_account(&user_of(server), target)
                    .is_some_and(|it| is_administrator(&it) && opens(&it))
            };
            login = [&self.target.server, &self.source.nodes[0].server].into_iter().find(works).cloned();
            if login.is_none() {
                users.pop();
                self.report_once(format!(
                    "warning: user {own} is not carried over, because this command would lose its access to the target\n  \
                     fix: create another administrator on the target, and name it in --to"
                ));
            }
        }
        for (name, account) in &users {
            let (start, rules) = ([&b"ACL"[..], b"SETUSER", name.as_bytes(), b"reset"], account.encode());
            let command = OwnedArgs::new(start.into_iter().chain(rules.split(|byte| *byte == b'\n')));
            // The error reply may quote a rule with a hash.
            if let [Frame::Error(text)] = &self.target.try_pipeline(&[command])?[..] {
                let code =
                    String::from_utf8_lossy(text.split(|byte| *byte == b' ').next().unwrap_or_default());
                return refuse(format!("the target refuses ACL SETUSER for user {name} with {code}"));
            }
            println!("carried over: user {name}");
        }
        if let Some(Server { user, password, .. }) = login {
            let is_new = (&user, &password) != (&self.target.server.user, &self.target.server.password);
            let server = Server { user, password, ..self.target.server.clone() };
            self.target = Peer::connect("the target", &server, self.target.timeouts)?;
            if is_new && server.password.is_some() {
                println!(
                    "the target now needs the password of user {} in --to or --to-password-file",
                    user_of(&server)
                );
            }
        }
        if target.has_acl_file() {
            self.target.call(["ACL", "SAVE"])?;
        }
        Ok(())
    }

    /// Carries settings over and compares them, once the data is equal. Fails if the switch must not go ahead.
    pub(super) fn review_settings(&mut self) -> Result<()> {
        let (mut source, mut target) = self.read_settings()?;
        if !self.args.carry_over.is_empty() {
            self.set_parameters(&compare(&source, &target), &[Group::Eviction, Group::Notifications])?;
            if self.args.carries(Group::Users) {
                self.carry_over_users(&source, &target)?;
            }
            (source, target) = self.read_settings()?;
        }
        let mut comparison = compare(&source, &target);
        // A carry-over that has left a difference is no fix for it.
        comparison.differences.iter_mut().filter(|it| self.args.corrects(it)).for_each(|it| it.group = None);
        if matches!(Libraries::of(&mut self.source.nodes[0])?, Libraries::Hidden(_)) {
            comparison.unchecked.push("the code of function libraries");
        }
        if self.source.activity()?.is_unknown() {
            comparison.unchecked.push("whether the source receives writes");
        }
        self.report(&comparison);
        if target.restarts_empty() && self.route.is_none() {
            let has_fix = comparison.differences.iter().any(|it| it.area == Area::Durability);
            self.report_once([RESTARTS_EMPTY, if has_fix { "" } else { PERSIST }].concat());
        }
        let objection = self.args.objection(&comparison);
        self.progress.settings = comparison;
        objection.map_or(Ok(()), refuse)
    }
}

/// The last line of a run whose data is equal.
pub(super) fn conclusion(verdict: &str, settings: &Comparison) -> String {
    let notes = [("Accepted loss", &settings.lost()), ("Not checked", &settings.unchecked)];
    let notes = notes.iter().filter(|(_, names)| !names.is_empty());
    let notes = Vec::from_iter(notes.map(|(label, names)| format!(". {label}: {}", names.join(", "))));
    format!("safe to switch: {verdict}{}", notes.concat())
}
