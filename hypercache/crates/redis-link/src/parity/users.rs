//! Compares which users can log in, and what each user may do.

use std::collections::BTreeMap;

use hypercache_command::table::table;
use hypercache_config::{Config, Secret};
use hypercache_security::acl::{Account, Fault, Selector, configured, file};
use hypercache_security::authenticator::{DEFAULT_USER, password_rule};

use crate::parity::settings::{Replies, Settings, UNSAVED_USERS};
use crate::parity::{Area, Comparison, Difference, Group};

/// What `hypercache migrate` sends to its target, apart from commands that read keys.
const ADMINISTRATION: [&str; 10] = [
    "acl|list",
    "acl|save",
    "acl|setuser",
    "config|get",
    "config|set",
    "config|unset",
    "info",
    "replicaof",
    "restore",
    "scan",
];

#[derive(Default)]
pub(crate) struct Users {
    /// None for a user whose rules a node does not accept.
    accounts: BTreeMap<String, Option<Account>>,
    /// Whether all users and their rules are known. If not, users may be missing, and only the passwords are accurate.
    is_complete: bool,
    /// Whether an enabled user that shows no password may have one, as on some managed services.
    hides_passwords: bool,
    /// The user with which the server was read.
    login: String,
}

impl Users {
    pub(crate) fn reported(replies: &Replies) -> Self {
        let (login, password) =
            replies.login.clone().unwrap_or_else(|| (DEFAULT_USER.to_owned(), Vec::new()));
        let mut accounts = BTreeMap::from_iter(replies.acl.iter().filter_map(|line| parse(line)));
        if !accounts.is_empty() {
            let mut hides_passwords = !accounts.values().flatten().any(can_log_in)
                || replies.config.get("tls-auth-clients-user").is_some_and(|field| field != "off");
            // The login has succeeded, so its password is valid whatever the listing says.
            if let Some(Some(own)) = accounts.get_mut(&login)
                && own.is_enabled()
                && !own.opens_with(&password)
                && (replies.login.is_some() || !own.has_passwords())
            {
                own.apply(&password_rule(&password), false).expect("any password can be set");
                hides_passwords = true;
            }
            return Self { accounts, is_complete: true, hides_passwords, login };
        }
        // A node hides its password.
        let required =
            replies.config.get("requirepass").filter(|_| !replies.info.contains_key("hypercache_version"));
        let required = required.filter(|password| !password.is_empty());
        let required = required.map(|password| (DEFAULT_USER.to_owned(), password.as_bytes().to_vec()));
        let known = required.into_iter().chain([(login.clone(), password)]);
        let major = replies
            .info
            .get("redis_version")
            .and_then(|version| version.split('.').next()?.parse::<u32>().ok());
        Self {
            accounts: known.map(|(name, password)| (name, Some(with_password(&password)))).collect(),
            // ACLs came with Redis 6.
            is_complete: major.is_some_and(|major| major < 6),
            hides_passwords: false,
            login,
        }
    }

    pub(crate) fn configured(config: &Config) -> Self {
        let listed = match &config.security.users_file {
            Some(path) => file::load(path, configured::all_channels(config)),
            None => configured::accounts(config),
        };
        let Ok(listed) = listed else { return Self::default() };
        let password =
            config.security.requirepass.as_ref().map_or(&[][..], |Secret(password)| password.as_bytes());
        let all = [(DEFAULT_USER.to_owned(), with_password(password))].into_iter().chain(listed);
        Self {
            accounts: all.map(|(name, account)| (name, Some(account))).collect(),
            is_complete: true,
            ..Self::default()
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Account> {
        self.accounts.get(name)?.as_ref()
    }

    /// Whether clients may be logging in with this account.
    fn admits(&self, account: &Account) -> bool {
        can_log_in(account) || self.hides_passwords && account.is_enabled()
    }

    /// Whether giving a user this account would remove a password, or let a client without one do more.
    fn would_open(&self, name: &str, wanted: &Account) -> bool {
        let allows_as_much = |name| self.get(name).is_some_and(|it| is_open(it) && covers(it, wanted));
        is_open(wanted)
            && (self.get(name).is_some_and(Account::has_passwords)
                || !allows_as_much(name) && !allows_as_much(DEFAULT_USER))
    }

    fn is_last_administrator(&self, name: &str) -> bool {
        let administers =
            |user: &&String| self.get(user).is_some_and(|it| can_log_in(it) && is_administrator(it));
        self.accounts.keys().filter(administers).eq([name])
    }

    /// Whether a client needs no password, if that is known.
    pub(crate) fn is_open(&self) -> Option<bool> {
        self.get(DEFAULT_USER).map(is_open)
    }
}

/// An unrestricted account. An empty password means none.
fn with_password(password: &[u8]) -> Account {
    let mut account = Account::unrestricted();
    account.apply(&password_rule(password), false).expect("any password can be set");
    account
}

/// Reads a line of `ACL LIST`.
fn parse(line: &[u8]) -> Option<(String, Option<Account>)> {
    let words = Vec::from_iter(line.split(|byte| *byte == b' '));
    let [b"user", name, rules @ ..] = &words[..] else { return None };
    // The server has accepted these rules, so an unknown name is a command or category that only that server has.
    let is_foreign = |rule: &[u8]| Selector::new(false).apply(rule) == Err(Fault::UnknownCommand);
    let rules = rules.iter().filter_map(|&rule| match rule.strip_suffix(b")") {
        Some(last_of_selector) if is_foreign(last_of_selector) => Some(&b")"[..]),
        None if is_foreign(rule) => None,
        _ => Some(rule),
    });
    let rules = Vec::from_iter(rules);
    // Redis 6.0 has no channel rules, and allows all channels.
    let all_channels = !rules.iter().any(|rule| rule.starts_with(b"&") || *rule == b"resetchannels");
    let mut account = Account::new(all_channels);
    let is_valid = account.apply_all(&rules, false).is_ok();
    Some((String::from_utf8_lossy(name).into_owned(), is_valid.then_some(account)))
}

/// Whether a user can run a migration on the target.
pub fn is_administrator(account: &Account) -> bool {
    let allows_all = |selector: &Selector| {
        let allows = |name: &&str| {
            table().find(name.as_bytes()).is_some_and(|command| selector.allows(command.id, None))
        };
        selector.keys_text() == b"~*" && selector.allows_all_stores() && ADMINISTRATION.iter().all(allows)
    };
    account.is_enabled() && account.selectors().iter().any(allows_all)
}

fn is_open(account: &Account) -> bool {
    account.is_enabled() && account.needs_no_password()
}

fn can_log_in(account: &Account) -> bool {
    account.is_enabled() && (account.needs_no_password() || account.has_passwords())
}

/// Whether `wide` allows everything that `narrow` does. Patterns are compared as text.
fn selector_covers(wide: &Selector, narrow: &Selector) -> bool {
    let has_all = |wide: Vec<u8>, narrow: Vec<u8>, everything: &[u8]| {
        let rules = Vec::from_iter(wide.split(|byte| *byte == b' '));
        wide == everything
            || narrow.split(|byte| *byte == b' ').all(|rule| rule.is_empty() || rules.contains(&rule))
    };
    // A rule such as `+select|1` allows a command with one first argument.
    let rules = narrow.commands_text();
    let first_arguments =
        rules.split(|byte| *byte == b' ').filter_map(|rule| rule.split(|byte| *byte == b'|').nth(1));
    let first_arguments = Vec::from_iter(first_arguments.map(Some).chain([None]));
    let has_command =
        |id| first_arguments.iter().all(|first| !narrow.allows(id, *first) || wide.allows(id, *first));
    has_all(wide.keys_text(), narrow.keys_text(), b"~*")
        && has_all(wide.channels_text(), narrow.channels_text(), b"&*")
        && (wide.allows_all_stores() || wide.stores_text() == narrow.stores_text())
        && table().all().iter().all(|command| has_command(command.id))
}

fn covers(wide: &Account, narrow: &Account) -> bool {
    narrow.selectors().iter().all(|narrow| wide.selectors().iter().any(|wide| selector_covers(wide, narrow)))
}

/// The rules that replace a user's permissions, and leave its passwords.
fn permission_rules(account: &Account) -> Vec<String> {
    let flags_and_passwords = account.flags().len() + account.hashes().len();
    let encoded = String::from_utf8_lossy(&account.encode()).into_owned();
    let resets = ["resetkeys", "resetchannels", "alldbs", "clearselectors"];
    resets.into_iter().chain(encoded.split('\n').skip(flags_and_passwords)).map(str::to_owned).collect()
}

impl Settings {
    /// The accounts that give `target` the users of this server. A carry-over never removes a password, opens
    /// the target, enables a user, or changes what it cannot see.
    pub fn users_missing_from(&self, target: &Self) -> Vec<(String, Account)> {
        let missing = self
            .users
            .accounts
            .keys()
            .filter_map(|name| Some((name.clone(), self.carried_account(name, target)?)));
        missing.filter(|(name, account)| target.users.get(name) != Some(account)).collect()
    }

    /// The account that a user has on `target` after a carry-over, or none if the carry-over does not set that user.
    pub fn carried_account(&self, name: &str, target: &Self) -> Option<Account> {
        let (wanted, present) = (self.users.get(name)?, target.users.get(name));
        let is_admitted = self.users.admits(wanted);
        let would_enable = is_admitted && present.is_some_and(|account| !account.is_enabled());
        if !target.users.is_complete || would_enable || target.users.would_open(name, wanted) {
            return None;
        }
        let with_passwords = |account: &Account, other: &Account| {
            let mut account = account.clone();
            other.hashes().try_for_each(|hash| account.apply(format!("#{hash}").as_bytes(), false)).ok()?;
            Some(account)
        };
        let mut account = match present {
            _ if !self.users.is_complete => with_passwords(present?, wanted)?,
            // The target's own clients, such as its health check, keep their password.
            Some(present) => with_passwords(wanted, present)?,
            None => wanted.clone(),
        };
        if !is_admitted {
            account.apply(b"off", false).ok()?;
        }
        // With a hidden password, the account would lock the user's clients out.
        (can_log_in(&account) == is_admitted).then_some(account)
    }
}

pub(crate) fn compare(source: &Settings, target: &Settings, comparison: &mut Comparison) {
    if !source.users.is_complete || !target.users.is_complete {
        comparison.unchecked.push("ACL users and their rules");
    } else if source.users.hides_passwords {
        comparison.unchecked.push("passwords");
    }
    // A login without a password proves that the user has none.
    let is_known = |name: &&String| target.users.is_complete || target.users.get(name).is_some_and(is_open);
    let names = source.users.accounts.keys().filter(is_known);
    let differences = names.filter_map(|name| difference(name, source, target));
    match &target.only {
        Some(store) => comparison.differences.extend(compare_for_store(store, source, target, differences)),
        None => comparison.differences.extend(differences),
    }
}

/// The target's users belong to other applications too, so the fix is a user for the store. With one, the `differences`
/// between users of the same name do not matter.
fn compare_for_store(
    (name, index): &(String, String),
    source: &Settings,
    target: &Settings,
    differences: impl Iterator<Item = Difference>,
) -> Vec<Difference> {
    let names_store = |selector: &Selector| {
        let rule = selector.stores_text().unwrap_or_default();
        rule.split(['=', ',']).skip(1).any(|store| store == name || store == index)
    };
    let reaches_store =
        |it: &Account| it.selectors().iter().any(|it| it.allows_all_stores() || names_store(it));
    if source.users.is_open() == Some(false)
        && target.users.get(DEFAULT_USER).is_some_and(|it| is_open(it) && reaches_store(it))
    {
        let text = format!("clients need a password on {}, but none for the store {name}", source.name);
        let instruction = "give the user default a password, or a db= rule without that store".to_owned();
        return vec![Difference::new(Area::Access, true, text).with_instruction(instruction)];
    }
    let mut accounts = target.users.accounts.values().flatten();
    let has_user = accounts.any(|it| can_log_in(it) && it.selectors().iter().any(names_store));
    // The user `default` is shared.
    let (user, rule) = (if name == DEFAULT_USER { "app" } else { name }, format!("db={name}"));
    let fix = ["ACL", "SETUSER", user, "on", ">PASSWORD", "~*", "&*", "+@all", "-@admin", &rule];
    let with_fix = |it: Difference| Difference {
        command: target.command(fix),
        ..Difference::new(it.area, true, it.text)
    };
    differences.filter(|it| it.is_loss && !has_user).map(with_fix).collect()
}

/// How a user differs between the running servers: whether the difference is a loss, its description, and the ACL rules
/// that correct it, unless they contain a secret.
fn mismatch(name: &str, source: &Settings, target: &Settings) -> Option<(bool, String, Vec<String>)> {
    let (from, to, wanted) = (source.name, target.name, source.users.get(name)?);
    let loss =
        |text, rules: &[&str]| Some((true, text, rules.iter().map(|rule| (*rule).to_owned()).collect()));
    let present =
        match (source.users.admits(wanted), target.users.get(name).filter(|account| can_log_in(account))) {
            (false, None) => return None,
            (true, None) => return loss(format!("can log in to {from}, but not to {to}"), &[]),
            (false, Some(_)) => {
                return loss(format!("is disabled on {from}, but can log in to {to}"), &["off"]);
            }
            (true, Some(present)) => present,
        };
    match (wanted.needs_no_password(), present.needs_no_password()) {
        (false, true) => loss(format!("has a password on {from}, but none on {to}"), &[]),
        (true, false) => loss(format!("needs no password on {from}, but needs one on {to}"), &[]),
        _ if !present.admits_clients_of(wanted) => {
            loss(format!("has a password on {from} that {to} does not accept"), &[])
        }
        _ if !source.users.is_complete || !target.users.is_complete => None,
        _ if !covers(present, wanted) => {
            Some((true, format!("has permissions on {from} that it lacks on {to}"), permission_rules(wanted)))
        }
        _ if !covers(wanted, present) => {
            Some((false, format!("has more permissions on {to} than on {from}"), permission_rules(wanted)))
        }
        _ => None,
    }
}

fn difference(name: &str, source: &Settings, target: &Settings) -> Option<Difference> {
    let (from, to, shown) = (source.name, target.name, name.escape_debug());
    let by_hand = Some(format!("give the user its password and rules on {to}, with ACL SETUSER"));
    let Some(wanted) = source.users.get(name) else {
        let text = format!("user {shown} has rules on {from} that {to} does not support");
        let is_loss = !target.users.get(name).is_some_and(|it| it.is_enabled() && it.has_passwords());
        return Some(Difference { instruction: by_hand, ..Difference::new(Area::Access, is_loss, text) });
    };
    let unsaved = target.parameters.get(UNSAVED_USERS);
    let Some((is_loss, text, rules)) = mismatch(name, source, target) else {
        let is_unsaved = unsaved?.split(' ').any(|user| user == name);
        let is_initial =
            if name == DEFAULT_USER { source.users.is_open() == Some(true) } else { !can_log_in(wanted) };
        let text = format!("user {shown} is not saved on {to}, so a restart resets it");
        return (is_unsaved && !is_initial).then(|| Difference {
            group: target.has_acl_file().then_some(Group::Users),
            command: target.command(["ACL", "SAVE"]).filter(|_| target.has_acl_file()),
            instruction: (!target.has_acl_file())
                .then(|| format!("restart {to} with a writable data directory")),
            ..Difference::new(Area::Access, true, text)
        });
    };
    let mut difference = Difference::new(Area::Access, is_loss, format!("user {shown} {text}"));
    if target.users.would_open(name, wanted) {
        difference.area = Area::AnonymousAccess;
        return Some(difference.with_instruction(format!("give the clients a password for {to}")));
    }
    if target.client.is_none() {
        let directive = if name == DEFAULT_USER && rules.is_empty() { "requirepass" } else { "user" };
        difference.instruction =
            Some(format!("give {to} the user as on {from}, with `--{directive}` or `--aclfile`"));
        return Some(difference);
    }
    difference.group = source.carried_account(name, target).map(|_| Group::Users);
    let stays_administrator =
        !source.users.is_complete || source.users.admits(wanted) && is_administrator(wanted);
    if target.users.is_last_administrator(name) && !stays_administrator {
        // A carry-over first adds the user with which it reads the source.
        let successor = source.carried_account(&source.users.login, target);
        difference.group = difference.group.filter(|_| successor.as_ref().is_some_and(is_administrator));
        let instruction = format!("first create another administrator on {to}, and name it in --to");
        return Some(difference.with_instruction(instruction));
    }
    if !rules.is_empty() {
        difference.command =
            target.command(["ACL", "SETUSER", name].into_iter().chain(rules.iter().map(String::as_str)));
    }
    difference.instruction = by_hand.filter(|_| difference.group.is_none() && difference.command.is_none());
    Some(difference)
}
