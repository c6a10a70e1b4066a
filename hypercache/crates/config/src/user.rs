//! `security.users`: ACL users that the configuration defines. The server checks their rules.

use crate::read::{Read, Reader};
use crate::yaml::Node;
use crate::{Secret, redis_syntax};

/// An ACL user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    pub name: String,
    /// The rules, as for `ACL SETUSER`. They may contain passwords.
    pub rules: Vec<Secret>,
}

impl User {
    /// Whether a rule contains a password or its hash.
    pub(crate) fn has_passwords(&self) -> bool {
        self.rules.iter().any(|Secret(rule)| is_password(rule))
    }

    /// The user's entry, with `resetpass` for each password, so that it admits no additional client.
    pub(crate) fn without_passwords(&self) -> String {
        let rules = self.rules.iter().map(|Secret(rule)| if is_password(rule) { "resetpass" } else { rule });
        std::iter::once(self.name.as_str())
            .chain(rules)
            .map(redis_syntax::quote)
            .collect::<Vec<_>>()
            .join(" ")
    }
}

fn is_password(rule: &str) -> bool {
    rule.starts_with(['>', '<', '#', '!'])
}

impl Read for User {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let line = String::read(node, path, reader)?;
        let user = redis_syntax::words(&line).and_then(|words| {
            let mut words = words.into_iter();
            Ok(Self { name: words.next().ok_or("has no user name")?, rules: words.map(Secret).collect() })
        });
        user.map_err(|message| reader.refuse(node, path, message)).ok()
    }
}
