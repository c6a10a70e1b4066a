//! Compares the effective settings of two servers, before applications switch from one to the other.
//!
//! `hypercache migrate`, the first import and going back each describe a source and a target as [`Settings`], and report
//! what [`compare`] finds. No text contains a password or its hash.

mod parameters;
mod settings;
#[cfg(test)]
mod tests;
mod users;

use std::fmt;

use hypercache_config::named_enum;
pub use settings::{Fields, Replies, Settings, UNSAVED_USERS, configured_parameters};
pub use users::is_administrator;

named_enum! {
    /// What a difference affects.
    pub enum Area as word {
        Access = "access",
        Durability = "durability",
        Memory = "memory",
        Behaviour = "behaviour",
    }
}

named_enum! {
    /// A group of settings that `hypercache migrate --carry-over` can copy, with its name on the command line.
    pub enum Group as word {
        Users = "users",
        Eviction = "eviction",
        Notifications = "notifications",
        Persistence = "persistence",
    }
}

/// A difference that an application or its operator would notice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub area: Area,
    /// Whether access or durability is lost, so that the switch cannot be reported as safe.
    pub is_loss: bool,
    /// What differs, and the consequence.
    pub text: String,
    /// The group whose carry-over corrects the running target.
    pub group: Option<Group>,
    /// The parameter and the value for that carry-over.
    pub parameter: Option<(&'static str, String)>,
    /// The shell command that corrects the running target.
    pub command: Option<String>,
    /// What else the operator must do, usually to the target's configuration.
    pub instruction: Option<String>,
}

impl Difference {
    fn new(area: Area, is_loss: bool, text: String) -> Self {
        Self { area, is_loss, text, group: None, parameter: None, command: None, instruction: None }
    }

    /// The steps that remove the difference.
    pub fn fixes(&self) -> Vec<String> {
        let carry_over = self.group.map(|group| format!("add --carry-over {}", group.word()));
        let now = match (carry_over, &self.command) {
            (Some(carry_over), Some(command)) => Some(format!("{carry_over}, or run: {command}")),
            (carry_over, command) => carry_over.or(command.as_ref().map(|it| format!("run: {it}"))),
        };
        let prefix = if now.is_some() { "so that it survives a restart, " } else { "" };
        now.into_iter().chain(self.instruction.iter().map(|it| format!("{prefix}{it}"))).collect()
    }
}

/// One line with the difference, and one for each fix.
impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_loss { "loss of" } else { "warning:" };
        write!(f, "{kind} {}: {}", self.area.word(), self.text)?;
        self.fixes().iter().try_for_each(|fix| write!(f, "\n  fix: {fix}"))
    }
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub struct Comparison {
    pub differences: Vec<Difference>,
    /// The settings that one of the servers does not reveal.
    pub unchecked: Vec<&'static str>,
}

impl Comparison {
    /// What would be lost: `access`, `durability` or `access and durability`. None if nothing would be.
    pub fn losses(&self) -> Option<String> {
        let is_lost = |area: &Area| self.differences.iter().any(|it| it.is_loss && it.area == *area);
        let lost = [Area::Access, Area::Durability].into_iter().filter(is_lost).map(Area::word);
        Some(Vec::from_iter(lost).join(" and ")).filter(|lost| !lost.is_empty())
    }
}

/// What changes for the applications of `source` if they switch to `target`.
pub fn compare(source: &Settings, target: &Settings) -> Comparison {
    let mut comparison = Comparison::default();
    users::compare(source, target, &mut comparison);
    parameters::compare(source, target, &mut comparison);
    comparison
}

/// Joins words to a line for a POSIX shell.
pub fn shell_line<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    let quote = |word: &str| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "+-_.:/@=,".contains(c);
        if !word.is_empty() && word.chars().all(is_plain) {
            word.to_owned()
        } else {
            format!("'{}'", word.replace('\'', r"'\''"))
        }
    };
    Vec::from_iter(words.into_iter().map(quote)).join(" ")
}
