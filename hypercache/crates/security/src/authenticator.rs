//! Authenticates clients and authorizes their commands.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use arc_swap::ArcSwap;
use hypercache_base::named_enum;
use hypercache_command::error::Cause;
use hypercache_command::families::search::no_such_index;
use hypercache_command::{Call, Command, ReplyError, error};
use hypercache_config::setting::Slot;
use hypercache_config::{Secret, Security};
use hypercache_diagnosis_workload::failures::{Class, Occurrence};
use hypercache_resp::Args;
use hypercache_search::Definition;
use hypercache_session::identity::Identity;
use hypercache_session::{Client, Clients, Session};
use hypercache_store::clock::unix_millis;
use hypercache_store::indexes::StoredIndex;
use hypercache_store::{Registry, Store};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::security::{AuthenticationFailed, CommandDenied};

use crate::acl::log::{AclLog, DenialContext, Reason};
use crate::acl::users::Everyone;
use crate::acl::{Account, Denial, Scope, Selector, Users, access, file};
use crate::attempts::Attempts;
use crate::catch_up::CatchUp;

/// The user of a client that has not authenticated.
pub const DEFAULT_USER: &str = "default";

/// The minimum length of a bearer token for a user other than the default one. `ACL GENPASS` generates 64
/// bytes.
pub const TOKEN_BYTES_MIN: usize = 32;

/// Remote clients are refused while no password is set.
const PROTECTED_MODE: Slot = Slot::of("security.protected_mode");

/// Formats a client for `ACL LOG`.
type Describe = Box<dyn Fn(&Client) -> String + Send + Sync>;

/// Holds the users, and checks logins and commands against them.
pub struct Authenticator {
    /// The current users.
    pub users: Users,
    /// The log of denials.
    pub log: AclLog,
    file: Option<PathBuf>,
    /// The default user's account if the ACL file does not define it.
    default: Account,
    /// The users from the configuration and the ACL file, as of the last time that the file was read or written.
    configured: ArcSwap<Everyone>,
    /// Set once a standalone node has its data directory, where it persists the changes to its users.
    pub directory: OnceLock<PathBuf>,
    /// How far a cluster node has caught up with the cluster's users.
    pub catch_up: CatchUp,
    describe: Describe,
    /// `security.allowed_hosts`.
    pub allowed_hosts: Vec<String>,
    /// The limit on failed attempts per address and user.
    pub attempts: Attempts,
    registry: Option<Arc<Registry>>,
}

named_enum! {
    /// Why authentication failed.
    pub enum Refusal as label {
        /// A password was given, but none is set.
        NoPasswordSet = "no_password_set",
        /// There is no such user.
        UnknownUser = "unknown_user",
        /// The user is disabled.
        UserDisabled = "user_disabled",
        /// The user exists, but the password is wrong.
        WrongPassword = "wrong_password",
        /// The address has failed too often as this user, so the password was not checked.
        TooManyFailures = "too_many_failures",
    }
}

impl Refusal {
    /// The name of the user that the client tried to log in as, if that user is known to exist.
    pub fn user(self, name: Option<&[u8]>) -> Option<&str> {
        let name = name.map_or(Some(DEFAULT_USER), |name| std::str::from_utf8(name).ok());
        name.filter(|_| !matches!(self, Self::UnknownUser | Self::TooManyFailures))
    }

    /// Whether the credentials were wrong, which counts as a failed attempt.
    pub fn is_wrong_credentials(self) -> bool {
        matches!(self, Self::UnknownUser | Self::UserDisabled | Self::WrongPassword)
    }

    /// The error reply. It does not reveal whether the name or the password was wrong.
    pub fn reply(self) -> ReplyError {
        match self {
            Self::NoPasswordSet => NO_PASSWORD,
            Self::UnknownUser | Self::UserDisabled | Self::WrongPassword => error::WRONG_PASS,
            Self::TooManyFailures => TOO_MANY_FAILURES,
        }
    }
}

const NO_PASSWORD: ReplyError = ReplyError::err(
    "AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
);

const TOO_MANY_FAILURES: ReplyError =
    ReplyError::err("too many authentication failures from this address, try again in a minute")
        .caused_by(Cause::LockedOut);

/// Why a command was denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denied {
    /// A rule about commands, keys, channels or stores denies it.
    Rules(Denial),
    /// This `SORT` option reads undeclared keys, and the user may not read every key.
    Sort(&'static str),
}

impl Denied {
    /// Redis's error message without the error code. `None` if the command has its own error.
    pub fn text(self, user: &str, command: &Command) -> Option<String> {
        Some(match self {
            Self::Rules(Denial::Command) => {
                format!("User {user} has no permissions to run the '{}' command", command.lower_name())
            }
            Self::Rules(Denial::Key(_)) => "No permissions to access a key".to_owned(),
            Self::Rules(Denial::Channel(_)) => "No permissions to access a channel".to_owned(),
            Self::Rules(Denial::Store(_)) => "No permissions to access database".to_owned(),
            Self::Rules(Denial::Budget) => {
                "Only a user with access to all stores may set, raise or remove a store's budget".to_owned()
            }
            Self::Rules(Denial::Index) => {
                "User does not have the required permissions to query the index".to_owned()
            }
            Self::Rules(Denial::Documents) => {
                "No permissions to delete the documents of the index".to_owned()
            }
            Self::Rules(Denial::NoIndex) | Self::Sort(_) => return None,
        })
    }

    /// The reply to a command that is denied when it is received, inside or outside `MULTI`.
    pub fn reply(self, user: &str, call: &Call<'_>) -> ReplyError {
        match (self, self.text(user, call.command)) {
            (Self::Rules(Denial::NoIndex), _) => no_such_index(call.args),
            (Self::Sort(option), _) => ReplyError::text(format!(
                "{option} option of SORT denied due to insufficient ACL permissions."
            )),
            (_, text) => ReplyError::with_prefix("NOPERM", text.unwrap_or_default()),
        }
    }

    /// The reply to a command that was allowed when it was queued, but is denied at `EXEC`.
    pub fn reply_in_exec(self, user: &str, call: &Call<'_>) -> ReplyError {
        let reason = match self {
            Self::Rules(Denial::Command) => "no permission to execute the command or subcommand",
            Self::Rules(Denial::Key(_) | Denial::Index | Denial::Documents) => {
                "no permission to touch the specified keys"
            }
            Self::Rules(Denial::Channel(_)) => {
                "no permission to access one of the channels used as arguments to the command"
            }
            Self::Rules(Denial::Store(_) | Denial::Budget) => "no permission to access the database",
            Self::Rules(Denial::NoIndex) | Self::Sort(_) => return self.reply(user, call),
        };
        let text = format!(
            "ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command \
             is no longer allowed for the following reason: {reason}"
        );
        ReplyError::with_prefix("NOPERM", text)
    }
}

/// The rule that `requirepass` applies after `resetpass`.
pub fn password_rule(password: &[u8]) -> Vec<u8> {
    if password.is_empty() { b"nopass".to_vec() } else { [b">", password].concat() }
}

impl Default for Authenticator {
    fn default() -> Self {
        Self::new(None)
    }
}

impl Authenticator {
    /// Starts with only the default user, which has the configured password.
    pub fn new(password: Option<Secret>) -> Self {
        Self::with_passwords(password)
    }

    /// As `new`, for a default user that accepts any of several passwords.
    pub fn with_passwords(passwords: impl IntoIterator<Item = Secret>) -> Self {
        let mut default = Account::unrestricted();
        for Secret(password) in passwords {
            let rule = [b">", password.as_bytes()].concat();
            default.apply(&rule, false).expect("any password can be set");
        }
        let users = Users::new(default.clone());
        Self {
            configured: ArcSwap::new(users.everyone()),
            directory: OnceLock::new(),
            catch_up: CatchUp::default(),
            users,
            log: AclLog::default(),
            file: None,
            default,
            describe: Box::new(|client| format!("id={} addr={}", client.id, client.address)),
            allowed_hosts: Vec::new(),
            attempts: Attempts::new(Security::default().max_auth_failures),
            registry: None,
        }
    }

    /// Sets how `ACL LOG` formats clients.
    pub fn describing(mut self, describe: impl Fn(&Client) -> String + Send + Sync + 'static) -> Self {
        self.describe = Box::new(describe);
        self
    }

    /// Sets the additional host names by which a browser may reach a node that has no password.
    pub fn with_allowed_hosts(mut self, hosts: Vec<String>) -> Self {
        self.allowed_hosts = hosts;
        self
    }

    /// Sets the registry, which has the current settings and in which store rules are resolved.
    pub fn over(mut self, registry: Arc<Registry>) -> Self {
        self.registry = Some(registry);
        self
    }

    /// Adds the users of `security.users`. `all_channels` is `acl-pubsub-default`, which also applies to the
    /// ACL file.
    pub fn with_users(self, accounts: Vec<(String, Account)>, all_channels: bool) -> Self {
        self.users.set_all_channels(all_channels);
        if !accounts.is_empty() {
            self.users.replace(self.guarded(accounts));
            self.configured.store(self.users.everyone());
        }
        self
    }

    /// Sets the ACL file and loads its users. The error describes the file's problems.
    pub fn with_file(mut self, file: Option<PathBuf>) -> Result<Self, String> {
        self.file = file;
        if self.file.is_some() {
            self.load()?;
        }
        Ok(self)
    }

    /// The path of the ACL file, if there is one.
    pub fn file(&self) -> Option<&PathBuf> {
        self.file.as_ref()
    }

    /// Reloads all users from the ACL file, if there is one. Returns the users that were replaced or removed,
    /// or the file's problems.
    pub fn load(&self) -> Result<Everyone, String> {
        if self.file.is_none() {
            return Ok(Everyone::new());
        }
        let gone = self.users.replace(self.read_file(self.users.all_channels())?);
        self.configured.store(self.users.everyone());
        Ok(gone)
    }

    /// Reads the users of the ACL file. The default user comes from the configuration unless the file has it.
    pub fn read_file(&self, all_channels: bool) -> Result<Vec<(String, Account)>, String> {
        let loaded = self.file.as_ref().map(|path| file::load(path, all_channels));
        let mut accounts = loaded.transpose()?.unwrap_or_default();
        if !accounts.iter().any(|(name, _)| name == DEFAULT_USER) {
            accounts.push((DEFAULT_USER.to_owned(), self.default.clone()));
        }
        Ok(self.guarded(accounts))
    }

    /// Gives the configured password to a default user that has none. `ACL SAVE` on an open node writes such a user, which
    /// must not keep the node open once a password is configured.
    fn guarded(&self, mut accounts: Vec<(String, Account)>) -> Vec<(String, Account)> {
        for (_, open) in
            accounts.iter_mut().filter(|(name, it)| name == DEFAULT_USER && it.needs_no_password())
        {
            for hash in self.default.hashes() {
                open.apply(format!("#{hash}").as_bytes(), false).expect("the hash is valid");
            }
        }
        accounts
    }

    /// Writes all users to the ACL file, if there is one.
    pub fn save(&self) -> std::io::Result<()> {
        let (Some(path), everyone) = (&self.file, self.users.everyone()) else { return Ok(()) };
        file::save(path, &everyone)?;
        self.configured.store(everyone);
        Ok(())
    }

    /// The users as the configuration and the ACL file define them.
    pub fn configured(&self) -> Arc<Everyone> {
        self.configured.load_full()
    }

    /// Whether a user may see a store's keys and statistics.
    pub fn may_see(&self, user: Option<&Arc<Identity>>, store: &Store) -> bool {
        !store.is_shadow() && self.users.of(user).account.may_use(Some(store))
    }

    /// Whether a user may see the keys and statistics of every store.
    pub fn may_see_all(&self, user: Option<&Arc<Identity>>) -> bool {
        self.users.of(user).account.data_selectors().any(Selector::allows_all_stores)
    }

    /// Whether protected mode refuses a client from this address.
    pub fn rejects_address(&self, from: IpAddr) -> bool {
        let is_protected = self.registry.as_ref().is_none_or(|it| it.settings.get(PROTECTED_MODE) != 0);
        is_protected && !from.to_canonical().is_loopback() && !self.required()
    }

    pub(crate) fn registry(&self) -> Option<&Registry> {
        self.registry.as_deref()
    }

    /// The scope in which this session's store rules are checked.
    pub fn scope(&self, session: &Session) -> Scope<'_> {
        Scope { registry: self.registry(), selected: session.store }
    }

    /// Whether a client has to authenticate.
    pub fn required(&self) -> bool {
        let default = self.users.default_user();
        !default.account.needs_no_password() || !default.account.is_enabled()
    }

    /// The identity of a client that has not authenticated, or `None` if authentication is required.
    pub fn anonymous(&self) -> Option<Arc<Identity>> {
        (!self.required()).then(|| Arc::clone(&self.users.default_user().identity))
    }

    /// Checks a password from the address `from`. Without a `user`, it is checked for the default user.
    pub fn authenticate(
        &self,
        from: IpAddr,
        user: Option<&[u8]>,
        password: &[u8],
    ) -> Result<Arc<Identity>, Refusal> {
        let login = (from, user.unwrap_or(DEFAULT_USER.as_bytes()));
        self.attempts.limit(login, password, Instant::now(), || self.check_password(user, password))
    }

    /// Checks a bearer token from the address `from`. A token is a password that also identifies its user.
    /// The default user's may have any length. Another user's must have at least [`TOKEN_BYTES_MIN`] bytes
    /// and belong to that user alone.
    pub fn authenticate_token(&self, from: IpAddr, token: &[u8]) -> Result<Arc<Identity>, Refusal> {
        // Such a token is too long to guess, so the failures of others at the address need not lock it out.
        let holder = (token.len() >= TOKEN_BYTES_MIN).then(|| self.users.holder(token)).flatten();
        match holder.filter(|_| self.check_password(None, token).is_err()) {
            Some(user) => Ok(Arc::clone(&user.identity)),
            None => self.authenticate(from, None, token),
        }
    }

    fn check_password(&self, user: Option<&[u8]>, password: &[u8]) -> Result<Arc<Identity>, Refusal> {
        let found = self.users.find(user.unwrap_or(DEFAULT_USER.as_bytes())).ok_or(Refusal::UnknownUser)?;
        if user.is_none() && found.account.needs_no_password() {
            return Err(Refusal::NoPasswordSet);
        }
        if !found.account.is_enabled() {
            return Err(Refusal::UserDisabled);
        }
        if !found.account.opens_with(password) {
            return Err(Refusal::WrongPassword);
        }
        Ok(Arc::clone(&found.identity))
    }

    /// Records a failed login in the audit log, among the failures of `clients`, and in `ACL LOG`.
    pub fn note_refusal(
        &self,
        refusal: Refusal,
        (client, clients): (&Client, &Clients),
        method: &'static str,
        user: Option<&[u8]>,
        scene: DenialContext,
    ) {
        let (meant, reason) = (refusal.user(user), refusal.label());
        AuthenticationFailed { client: client.address, client_id: client.id, user: meant, method, reason }
            .emit();
        if refusal != Refusal::NoPasswordSet {
            clients.note_failure(
                client,
                Occurrence { user: meant, ..Occurrence::new(Class::Authentication, reason) },
            );
            let user = user.unwrap_or(DEFAULT_USER.as_bytes());
            self.log.add(
                (Reason::Auth, scene),
                method.as_bytes(),
                user,
                (self.describe)(client),
                unix_millis(),
            );
        }
    }

    /// Checks a command against the rules of the session's user. Logs a denial by the rules. The error
    /// includes the user's name.
    pub fn check(
        &self,
        call: &Call<'_>,
        session: &Session,
        scene: DenialContext,
    ) -> Result<(), (Denied, Arc<str>)> {
        if session.user.as_ref().is_some_and(|user| user.is_unrestricted()) {
            return Ok(());
        }
        self.check_limited(call.command, call.args, session, scene)
    }

    /// Checks a search command against the definition that it is about to use, which may be newer than the one that `check`
    /// has seen.
    pub fn check_index(
        &self,
        call: &Call<'_>,
        session: &Session,
        index: &StoredIndex,
    ) -> Result<(), ReplyError> {
        if session.user.as_ref().is_some_and(|user| user.is_unrestricted()) {
            return Ok(());
        }
        let definition = Definition::parse(index.arguments().view())
            .map_err(|error| ReplyError::text(error.to_string()))?;
        let user = self.users.of(session.user.as_ref());
        access::check_index(&user.account, call.command, call.args, self.scope(session), &definition)
            .map_err(|denial| Denied::Rules(denial).reply(user.identity.name(), call))
    }

    #[cold]
    fn check_limited(
        &self,
        command: &Command,
        args: Args<'_>,
        session: &Session,
        scene: DenialContext,
    ) -> Result<(), (Denied, Arc<str>)> {
        let was_gone = session.user.as_ref().is_some_and(|user| user.is_gone());
        let user = self.users.of(session.user.as_ref());
        // A script that outlives its user must not continue with the default user's permissions, nor may a command
        // whose user was deleted during the lookup.
        if let Some(deleted) =
            session.user.as_ref().filter(|it| it.is_gone() && (scene == DenialContext::Lua || !was_gone))
        {
            return Err((Denied::Rules(Denial::Command), Arc::clone(deleted.name())));
        }
        let name = user.identity.name();
        let lower = std::cell::LazyCell::new(|| command.lower_name());
        let scope = self.scope(session);
        let (denial, reason, object) = match access::check(&user.account, command, args, scope) {
            Err(denial @ (Denial::Command | Denial::Budget)) => (denial, Reason::Command, lower.as_bytes()),
            Err(denial @ Denial::Key(at)) => (denial, Reason::Key, &args[at]),
            Err(denial @ Denial::Channel(at)) => (denial, Reason::Channel, &args[at]),
            Err(denial @ Denial::Store(at)) => {
                (denial, Reason::Database, at.map_or_else(|| lower.as_bytes(), |at| &args[at]))
            }
            Err(denial @ (Denial::Index | Denial::Documents)) => (denial, Reason::Key, &args[1]),
            Err(denial @ Denial::NoIndex) => return Err((Denied::Rules(denial), Arc::clone(name))),
            Ok(()) => {
                return match access::sort_denial(&user.account, command, args, scope) {
                    Some(option) => Err((Denied::Sort(option), Arc::clone(name))),
                    None => Ok(()),
                };
            }
        };
        let client = &session.client;
        self.log.add((reason, scene), object, name.as_bytes(), (self.describe)(client), unix_millis());
        CommandDenied {
            client: client.address,
            client_id: client.id,
            user: name,
            command: &command.name,
            reason: reason.word(),
            scene: scene.word(),
        }
        .emit();
        Err((Denied::Rules(denial), Arc::clone(name)))
    }
}

#[cfg(test)]
mod tests {
    use hypercache_data::keyspace::key::HashSeed;

    use super::*;

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn name(found: Option<Arc<Identity>>) -> Option<String> {
        found.map(|identity| identity.name().to_string())
    }

    #[test]
    fn without_a_password_only_the_default_user_can_log_in() {
        let open = Authenticator::default();
        assert_eq!(name(open.anonymous()).as_deref(), Some("default"));
        assert!(open.authenticate(HERE, Some(b"default"), b"x").is_ok());
        assert_eq!(open.authenticate(HERE, Some(b"eve"), b"x").unwrap_err(), Refusal::UnknownUser);
        assert_eq!(open.authenticate(HERE, None, b"x").unwrap_err(), Refusal::NoPasswordSet);
    }

    #[test]
    fn only_the_correct_password_is_accepted() {
        let closed = Authenticator::new(Some(Secret("s3cret".to_owned())));
        assert_eq!(name(closed.anonymous()), None);
        assert!(closed.authenticate(HERE, None, b"s3cret").is_ok());
        for password in [&b"s3cre"[..], b"s3creT", b"", b"s3cret "] {
            assert_eq!(closed.authenticate(HERE, None, password).unwrap_err(), Refusal::WrongPassword);
        }
        let unknown = closed.authenticate(HERE, Some(b"eve"), b"s3cret").unwrap_err();
        assert_eq!((unknown, unknown.reply()), (Refusal::UnknownUser, error::WRONG_PASS));
        closed.users.change(DEFAULT_USER, &[b"nopass"]).unwrap();
        assert!(!closed.required());
    }

    #[test]
    fn a_disabled_user_cannot_log_in() {
        let open = Authenticator::default();
        open.users.change("eve", &[b">pw"]).unwrap();
        assert_eq!(open.authenticate(HERE, Some(b"eve"), b"pw").unwrap_err(), Refusal::UserDisabled);
        open.users.change("eve", &[b"on"]).unwrap();
        assert_eq!(name(open.authenticate(HERE, Some(b"eve"), b"pw").ok()).as_deref(), Some("eve"));
        open.users.change(DEFAULT_USER, &[b"off"]).unwrap();
        assert!(open.required() && open.anonymous().is_none());
    }

    #[test]
    fn protected_mode_admits_only_loopback_clients_without_a_password() {
        let addresses =
            ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1", "192.0.2.1", "::2", "::ffff:192.0.2.1"];
        let let_in = |authenticator: &Authenticator| {
            addresses.map(|address| !authenticator.rejects_address(address.parse().unwrap()))
        };
        let open = Authenticator::default();
        assert_eq!(let_in(&open), [true, true, true, true, false, false, false]);
        let config = hypercache_config::Config::default();
        let registry = Arc::new(Registry::new(&config.stores, &config.cache, HashSeed(7)));
        let open = open.over(Arc::clone(&registry));
        assert_eq!(let_in(&open), [true, true, true, true, false, false, false]);
        registry.settings.set(PROTECTED_MODE, 0);
        assert_eq!(let_in(&open), [true; 7]);
        assert_eq!(let_in(&Authenticator::new(Some(Secret("s3cret".to_owned())))), [true; 7]);
    }

    #[test]
    fn a_token_identifies_its_user() {
        let closed = Authenticator::new(Some(Secret("s3cret".to_owned())));
        let (long, twice) = ("t".repeat(TOKEN_BYTES_MIN), "u".repeat(TOKEN_BYTES_MIN));
        let rules = |passwords: &[&str]| -> Vec<Vec<u8>> {
            passwords.iter().map(|password| format!(">{password}").into_bytes()).collect()
        };
        for (user, passwords) in [("scraper", rules(&["short", &long, &twice])), ("other", rules(&[&twice]))]
        {
            let mut all: Vec<&[u8]> = vec![b"on"];
            all.extend(passwords.iter().map(Vec::as_slice));
            closed.users.change(user, &all).unwrap();
        }
        closed.users.change("anybody", &[b"on", b"nopass"]).unwrap();
        let owner = |token: &str| name(closed.authenticate_token(HERE, token.as_bytes()).ok());
        assert_eq!(owner("s3cret").as_deref(), Some("default"));
        assert_eq!(owner(&long).as_deref(), Some("scraper"));
        for nobodys in ["short", &twice, &"x".repeat(TOKEN_BYTES_MIN), ""] {
            assert_eq!(owner(nobodys), None, "{nobodys}");
        }
        closed.users.change("scraper", &[b"off"]).unwrap();
        assert_eq!(owner(&long), None);
    }

    #[test]
    fn password_attempts_are_rate_limited() {
        let closed = Authenticator::new(Some(Secret("s3cret".to_owned())));
        let refused = |guess: u32| closed.authenticate(HERE, None, guess.to_string().as_bytes()).unwrap_err();
        assert!(
            (0..Security::default().max_auth_failures).all(|guess| refused(guess) == Refusal::WrongPassword)
        );
        assert_eq!(closed.authenticate(HERE, None, b"s3cret").unwrap_err(), Refusal::TooManyFailures);
        assert_eq!(closed.authenticate_token(HERE, b"s3cret").unwrap_err(), Refusal::TooManyFailures);
        assert!(closed.authenticate(IpAddr::from([192, 0, 2, 1]), None, b"s3cret").is_ok());
        let token = "t".repeat(TOKEN_BYTES_MIN);
        closed.users.change("app", &[b"on", b">pw", format!(">{token}").as_bytes()]).unwrap();
        assert!(closed.authenticate(HERE, Some(b"app"), b"pw").is_ok());
        assert!(closed.authenticate_token(HERE, token.as_bytes()).is_ok());
    }
}
