//! Compares the effective settings of two servers, before applications switch from one to the other.
//!
//! `hypercache migrate`, the first import and going back each describe a source and a target as [`Settings`], and report
//! what [`compare`] finds. No text contains a password or its hash.

mod commands;
mod parameters;
mod settings;
#[cfg(test)]
mod tests;
mod users;

use std::fmt;

pub use commands::standard_commands;
use hypercache_config::named_enum;
pub use settings::{CLIENTS_CEILING, Fields, Replies, Settings, UNSAVED_USERS, configured_parameters};
pub use users::is_administrator;

named_enum! {
    /// What a difference affects, with its name in `hypercache migrate --accept-loss`.
    pub enum Area as word {
        Access = "access",
        /// The access of clients without a password.
        AnonymousAccess = "anonymous-access",
        Encryption = "encryption",
        Durability = "durability",
        Commands = "commands",
        Indexes = "indexes",
        Memory = "memory",
        Behaviour = "behaviour",
    }
}

impl Area {
    /// The areas in which a difference can be a loss.
    pub const LOSSES: [Self; 6] = [
        Self::Access,
        Self::AnonymousAccess,
        Self::Encryption,
        Self::Durability,
        Self::Commands,
        Self::Indexes,
    ];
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
    /// Whether the switch cannot be reported as safe.
    pub is_loss: bool,
    /// What differs, and the consequence.
    pub text: String,
    /// The group whose carry-over corrects the running target.
    pub group: Option<Group>,
    /// The parameter and the value for that carry-over.
    pub parameter: Option<(&'static str, String)>,
    /// The shell command that corrects the running target.
    pub command: Option<String>,
    /// What the operator must do if there is no such command, usually to the target's configuration.
    pub instruction: Option<String>,
}

impl Difference {
    fn new(area: Area, is_loss: bool, text: String) -> Self {
        Self { area, is_loss, text, group: None, parameter: None, command: None, instruction: None }
    }

    fn with_instruction(self, instruction: String) -> Self {
        Self { instruction: Some(instruction), ..self }
    }
}

/// One line with the difference, and one with the alternative fixes.
impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_loss { "loss of" } else { "warning:" };
        let carry_over = self.group.map(|group| format!("add --carry-over {}", group.word()));
        let command = self.command.as_ref().map(|command| format!("run: {command}"));
        let fixes = Vec::from_iter([carry_over, self.instruction.clone(), command].into_iter().flatten());
        let fix = if fixes.is_empty() {
            "no fix exists".to_owned()
        } else {
            format!("fix: {}", fixes.join(", or "))
        };
        write!(f, "{kind} {}: {}\n  {fix}", self.area.word(), self.text)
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
    /// The names of what would be lost.
    pub fn lost(&self) -> Vec<&'static str> {
        let is_lost = |area: &Area| self.differences.iter().any(|it| it.is_loss && it.area == *area);
        Area::LOSSES.into_iter().filter(is_lost).map(Area::word).collect()
    }

    /// What would be lost, such as `access and durability`. None if nothing would be.
    pub fn losses(&self) -> Option<String> {
        Some(self.lost().join(" and ")).filter(|lost| !lost.is_empty())
    }
}

/// What changes for the applications of `source` if they switch to `target`.
pub fn compare(source: &Settings, target: &Settings) -> Comparison {
    let mut comparison = Comparison::default();
    users::compare(source, target, &mut comparison);
    parameters::compare(source, target, &mut comparison);
    commands::compare(source, target, &mut comparison);
    comparison.unchecked.dedup();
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
