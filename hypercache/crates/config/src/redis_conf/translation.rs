//! Applies directives in order and collects the resulting settings.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use crate::environment::Assignment;
use crate::notice::{Notice, Place, hint, in_quotes};
use crate::redis_conf::table::{Action, Directive};
use crate::redis_conf::values::{Kind, integer};
use crate::redis_conf::{DataFiles, table};
use crate::setting::{Conversion, Declared};
use crate::text::no_break_space_hint;
use crate::units::HumanDuration;
use crate::{LogFormat, Rename, SavePoints, Secret, User, Word as _, redis_syntax};

/// The result of translating the directives.
#[derive(Default)]
pub struct Translation {
    /// Redis's defaults, which environment variables override.
    pub defaults: Vec<Assignment>,
    /// What the directives set, which overrides environment variables. The last setting of a key wins.
    pub settings: Vec<Assignment>,
    /// `cache.parameters`.
    pub parameters: BTreeMap<String, String>,
    /// `security.users`.
    pub users: Vec<User>,
    /// `security.renamed_commands`.
    pub renames: Vec<Rename>,
    /// Where Redis would persist its data.
    pub files: DataFiles,
    pub faults: Vec<Notice>,
    /// Errors only for a node that follows a primary.
    pub replica_faults: Vec<Notice>,
    pub warnings: Vec<Notice>,
    /// The directory that Redis would be in now.
    pub(super) directory: PathBuf,
    /// The last value of each directive that is combined with others.
    pub(super) deferred: BTreeMap<&'static str, (Place, String)>,
    /// The `save` rules so far.
    pub(super) save_points: SavePoints,
    /// The files that are being read, outermost first.
    pub(super) open_files: Vec<PathBuf>,
    /// The directives that ask for something outside the data, which the node does not do.
    pub(super) unapplied: BTreeSet<&'static str>,
}

impl Translation {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, ..Self::default() }
    }

    /// Applies the directive in `line`, with `more` as further values.
    pub(super) fn apply(&mut self, place: &Place, line: &[u8], more: &[Vec<u8>]) {
        let name = redis_syntax::leading_name(line.strip_prefix(b"\"").unwrap_or(line));
        // A flag's location already includes its name.
        let key = if matches!(place, Place::Argument(_)) { "" } else { name };
        let words = hypercache_base::quoting::split(line)
            .and_then(|words| redis_syntax::to_text([words, more.to_vec()].concat()));
        let applied = words.map_err(str::to_owned).and_then(|words| {
            let found = words.split_first().and_then(|(first, values)| Some((table::find(first)?, values)));
            let (directive, values) = found.ok_or_else(|| unknown(name, line))?;
            self.run(directive, place, values)
        });
        if let Err(message) = applied {
            self.fail(Some(place), key, message);
        }
    }

    fn run(&mut self, directive: Directive, place: &Place, values: &[String]) -> Result<(), String> {
        let Directive { name, canonical, action } = directive;
        match action {
            Action::Key(declared) if matches!(declared.setting.conversion, Conversion::List) => {
                self.set_declared(directive, declared, place, &joined(values)?)?;
            }
            Action::Key(declared) => self.set_declared(directive, declared, place, single(values)?)?,
            Action::Parameter(kind @ (Kind::Percentiles | Kind::Patterns | Kind::Roles | Kind::Words(_))) => {
                self.parameters.insert(canonical.to_owned(), kind.check(&values.join(" "))?);
            }
            Action::Parameter(kind) => {
                self.parameters.insert(canonical.to_owned(), kind.check(single(values)?)?);
            }
            Action::Deferred(kind) => {
                self.deferred.insert(canonical, (place.clone(), kind.check(single(values)?)?));
            }
            Action::Special(handler) => handler(self, place, values)?,
            Action::Only(accepted, reason) => {
                // This line overrides any earlier line of the directive, so drop that line's error.
                self.faults.retain(|fault| fault.key != name);
                let value = values.join(" ");
                if !accepted.iter().any(|word| word.eq_ignore_ascii_case(&value)) {
                    self.fail(Some(place), name, unsupported(reason));
                }
            }
            Action::Refused(reason) => return Err(unsupported(reason)),
            Action::Unapplied(usual) => {
                let value = single(values)?;
                self.unapplied.remove(name);
                if !usual.iter().any(|word| word.eq_ignore_ascii_case(value)) {
                    self.unapplied.insert(name);
                }
            }
            Action::Ignored => single(values).map(drop)?,
            Action::IgnoredList if values.iter().any(|value| value.starts_with("--")) => {
                return Err("has no value".to_owned());
            }
            Action::IgnoredList => {}
        }
        Ok(())
    }

    fn set_declared(
        &mut self,
        Directive { name, canonical, .. }: Directive,
        Declared { key, setting, .. }: &'static Declared,
        place: &Place,
        value: &str,
    ) -> Result<(), String> {
        let unit = setting.redis_unit.map(|unit| HumanDuration(unit).to_string()).unwrap_or_default();
        let unit = unit.trim_start_matches('1');
        match setting.conversion {
            Conversion::Direct if unit.is_empty() => self.set(place, key, value),
            Conversion::List => self.set(place, key, value),
            Conversion::Direct => self.set(place, key, format!("{}{unit}", integer(value, 0, i64::MAX)?)),
            Conversion::Capped => {
                let most = setting.bound.map_or(u64::MAX, |it| setting.to_redis(it.most));
                let count = self.capped(place, name, value, most);
                self.set(place, key, count);
            }
            Conversion::Threshold => {
                let number = integer(value, -1, i64::MAX)?;
                if number >= 0 {
                    self.parameters.remove(canonical);
                    self.set(place, key, format!("{number}{unit}"));
                } else {
                    self.parameters.insert(canonical.to_owned(), number.to_string());
                }
            }
            Conversion::Deferred(kind) => {
                self.deferred.insert(canonical, (place.clone(), kind.check(value)?));
            }
        }
        Ok(())
    }

    /// Lowers a number that exceeds `most`, with a warning.
    pub(super) fn capped(&mut self, place: &Place, name: &str, value: &str, most: u64) -> String {
        if !value.parse::<u64>().is_ok_and(|number| number > most) {
            return value.to_owned();
        }
        self.warn(place, name, format!("is {value}, but a node's limit is {most}, which applies instead"));
        most.to_string()
    }

    /// Resolves the password and the users, and reports the directives that are not applied.
    pub(super) fn finish(&mut self) {
        // An empty value is Redis's default, and must not remove a password that a variable sets.
        if let Some((place, password)) = self.take("requirepass") {
            let default = self.users.iter().filter(|user| user.name == "default");
            let others =
                Vec::from_iter(default.flat_map(|user| &user.rules).filter_map(|it| it.0.strip_prefix('>')));
            if !others.is_empty() && !others.contains(&password.as_str()) {
                self.fail(
                    Some(&place),
                    "requirepass",
                    "is not a password of `user default`; remove one of them",
                );
            }
            self.set(&place, "security.requirepass", password);
        }
        self.set_path("aclfile", "security.users_file");
        if !self.unapplied.is_empty() {
            let names = Vec::from_iter(self.unapplied.iter().copied()).join(", ");
            self.warnings.push(Notice::new(
                None,
                "",
                format!("these directives have no effect here: {names}"),
            ));
        }
    }

    /// What no directive has set, at `default_place`, is only a default.
    pub(super) fn set(&mut self, place: &Place, key: &'static str, text: impl Into<String>) {
        let layer = if *place == default_place() { &mut self.defaults } else { &mut self.settings };
        layer.push(Assignment { place: place.clone(), key, text: text.into() });
    }

    /// Sets a default, which a directive, a variable or a flag can override.
    pub(crate) fn set_default(&mut self, key: &'static str, text: impl Into<String>) {
        self.set(&default_place(), key, text);
    }

    /// Removes the value of a deferred directive. An empty value counts as none.
    pub(super) fn take(&mut self, name: &str) -> Option<(Place, String)> {
        self.deferred.remove(name).filter(|(_, value)| !value.is_empty())
    }

    /// Sets `key` to the path that a deferred directive names, relative to the final `dir`.
    pub(super) fn set_path(&mut self, name: &str, key: &'static str) {
        if let Some((place, path)) = self.take(name) {
            self.set(&place, key, self.directory.join(path).display().to_string());
        }
    }

    pub(super) fn fail(&mut self, place: Option<&Place>, name: &str, message: impl Into<String>) {
        self.faults.push(Notice::new(place.cloned(), name, message));
    }

    pub(super) fn warn(&mut self, place: &Place, name: &str, message: impl Into<String>) {
        self.warnings.push(Notice::new(Some(place.clone()), name, message));
    }
}

/// `log-format FORMAT`. Valkey's `legacy` and `logfmt` have no equivalent, and no effect.
pub(super) fn log_format(
    translation: &mut Translation,
    place: &Place,
    values: &[String],
) -> Result<(), String> {
    let format = single(values)?;
    if LogFormat::from_word(format).is_some() {
        translation.set(place, "telemetry.log.format", format);
    } else if !format.eq_ignore_ascii_case("legacy") {
        translation.unapplied.insert("log-format");
    }
    Ok(())
}

/// `hide-user-data-from-log yes|no`. Values are never logged, so it concerns only the keys.
pub(super) fn hide_user_data(
    translation: &mut Translation,
    place: &Place,
    values: &[String],
) -> Result<(), String> {
    const KEY: &str = "telemetry.log.keys";
    translation.settings.retain(|it| it.key != KEY);
    if Kind::YesNo.check(single(values)?)? == "yes" {
        translation.set(place, KEY, "off");
    }
    Ok(())
}

/// `shutdown-timeout SECONDS`.
pub(super) fn shutdown_timeout(
    translation: &mut Translation,
    place: &Place,
    values: &[String],
) -> Result<(), String> {
    let seconds = integer(single(values)?, 0, i64::MAX)?;
    translation.set(place, "network.shutdown_timeout", format!("{seconds}s"));
    Ok(())
}

/// The source reported for a value that no directive has set.
pub(super) fn default_place() -> Place {
    Place::Argument("Redis's defaults".to_owned())
}

/// The message for a directive that cannot be honoured.
pub(super) fn unsupported(reason: &str) -> String {
    format!("not supported: {reason}")
}

fn unknown(name: &str, line: &[u8]) -> String {
    if no_break_space_hint(line).is_some() {
        return "contains a no-break space (U+00A0); replace it with an ordinary space".to_owned();
    }
    if table::find(name).is_some() {
        return "the name must be followed by a space and the value".to_owned();
    }
    let advice = hint(name, table::all().map(|directive| directive.name));
    if advice.ends_with('?') {
        format!("unknown directive; {advice}")
    } else {
        "unknown directive".to_owned()
    }
}

/// The value of a directive that takes exactly one.
pub(super) fn single(values: &[String]) -> Result<&str, String> {
    match values {
        [value] => Ok(value),
        [] => Err("has no value".to_owned()),
        [_, next, ..] if next.starts_with('#') => {
            Err("takes one value; a comment needs its own line".to_owned())
        }
        _ => {
            check_quotes(values)?;
            Err(format!("takes one value, but has {}; quote a value that contains spaces", values.len()))
        }
    }
}

/// The values of a directive that takes one or more, with commas between them.
fn joined(values: &[String]) -> Result<String, String> {
    match values {
        [] => Err("has no value".to_owned()),
        [_, rest @ ..] if rest.iter().any(|value| value.starts_with('#')) => {
            Err("a comment needs its own line".to_owned())
        }
        _ => Ok(values.join(",")),
    }
}

/// Fails for a quoted value that no shell has interpreted, such as one in `REDIS_ARGS`.
pub(super) fn check_quotes(values: &[String]) -> Result<(), &'static str> {
    match values {
        [first, _, ..] if first.starts_with(['"', '\'']) => Err(
            "was split at the spaces between its quotes, which no shell has removed; put this directive in a \
             configuration file",
        ),
        _ => Ok(()),
    }
}

/// The values of a directive that takes a list, which may also be quoted as a whole: `--save "60 1"`.
pub(super) fn list(values: &[String]) -> Vec<&str> {
    values.iter().flat_map(|value| value.split_ascii_whitespace()).collect()
}

/// `user NAME RULE...`.
pub(super) fn user(translation: &mut Translation, _: &Place, values: &[String]) -> Result<(), String> {
    let (name, rules) = values.split_first().ok_or("has no user name")?;
    if translation.users.iter().any(|user| user.name == *name) {
        return Err(format!("{} is already defined", in_quotes(name)));
    }
    translation.users.push(User { name: name.clone(), rules: rules.iter().cloned().map(Secret).collect() });
    Ok(())
}

/// `rename-command NAME NEW-NAME`.
pub(super) fn rename_command(
    translation: &mut Translation,
    _: &Place,
    values: &[String],
) -> Result<(), String> {
    translation.renames.push(Rename::of_words(values)?);
    Ok(())
}
