//! A user's account: whether it is enabled, its passwords and its permissions.

use std::borrow::Cow;

use crate::acl::password::Hash;
use crate::acl::{Fault, Selector};

/// A user's rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    enabled: bool,
    no_password: bool,
    skip_sanitize: bool,
    pub(super) passwords: Vec<Hash>,
    /// Never empty. The first is the root selector, which holds the rules outside parentheses.
    selectors: Vec<Selector>,
}

/// A rule that could not be applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RuleError {
    /// This rule is invalid.
    Rule(Vec<u8>, Fault),
    /// The parenthesis that this argument opens is never closed.
    Unmatched(Vec<u8>),
}

impl RuleError {
    /// Redis's error message for `ACL SETUSER`. A password in the rule is redacted.
    pub fn text(&self) -> String {
        let shown = |rule: &[u8]| match rule.first() {
            Some(sign @ (b'>' | b'<')) => format!("{}(hidden)", char::from(*sign)),
            _ => String::from_utf8_lossy(rule).into_owned(),
        };
        match self {
            Self::Rule(rule, fault) => {
                format!("Error in ACL SETUSER modifier '{}': {}", shown(rule), fault.text())
            }
            Self::Unmatched(start) => {
                format!("Unmatched parenthesis in acl selector starting at '{}'.", shown(start))
            }
        }
    }
}

/// Joins each selector that spans several arguments into one rule.
pub fn merge_selectors<'a>(rules: &[&'a [u8]]) -> Result<Vec<Cow<'a, [u8]>>, RuleError> {
    let mut merged = Vec::new();
    let mut open: Option<(Vec<u8>, &[u8])> = None;
    for &rule in rules {
        let closes = rule.last() == Some(&b')');
        if let Some((text, _)) = &mut open {
            text.push(b' ');
            text.extend_from_slice(rule);
            if closes {
                merged.extend(open.take().map(|(text, _)| Cow::Owned(text)));
            }
        } else if rule.first() == Some(&b'(') && !closes {
            open = Some((rule.to_vec(), rule));
        } else {
            merged.push(Cow::Borrowed(rule));
        }
    }
    match open {
        Some((_, start)) => Err(RuleError::Unmatched(start.to_vec())),
        None => Ok(merged),
    }
}

impl Account {
    /// A disabled user with no permissions, except all channels if `all_channels` is set.
    pub fn new(all_channels: bool) -> Self {
        Self {
            enabled: false,
            no_password: false,
            skip_sanitize: false,
            passwords: Vec::new(),
            selectors: vec![Selector::new(all_channels)],
        }
    }

    /// The initial default user: enabled, without a password, and allowed everything.
    pub fn unrestricted() -> Self {
        let mut account = Self::new(true);
        account.enabled = true;
        account.no_password = true;
        for rule in [&b"+@all"[..], b"~*"] {
            account.root().apply(rule).expect("these rules hold for every selector");
        }
        account
    }

    /// Whether the user may log in.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Whether any password is accepted (`nopass`).
    pub fn needs_no_password(&self) -> bool {
        self.no_password
    }

    /// Whether the user has at least one password.
    pub fn has_passwords(&self) -> bool {
        !self.passwords.is_empty()
    }

    /// Whether one of the user's passwords has this hash.
    pub fn has(&self, hash: &Hash) -> bool {
        hash.is_among(&self.passwords)
    }

    /// Whether this password is accepted.
    pub fn opens_with(&self, password: &[u8]) -> bool {
        self.no_password || self.has(&Hash::of(password))
    }

    /// The selectors, starting with the root selector.
    pub fn selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// Whether one of its selectors allows everything.
    pub fn is_unrestricted(&self) -> bool {
        self.selectors.iter().any(Selector::is_unrestricted)
    }

    /// The password hashes in hexadecimal.
    pub fn hashes(&self) -> impl ExactSizeIterator<Item = String> {
        self.passwords.iter().map(Hash::hex)
    }

    /// The flag names, in Redis's order.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.enabled { "on" } else { "off" }];
        flags.extend(self.no_password.then_some("nopass"));
        flags.push(if self.skip_sanitize { "skip-sanitize-payload" } else { "sanitize-payload" });
        flags
    }

    /// The rules as one line, from which the account can be recreated.
    pub fn text(&self) -> Vec<u8> {
        self.join_rules(b' ', |selector| vec![selector.text()])
    }

    /// The rules as the cluster metadata stores them: one per line, with passwords as hashes. Unlike `text`,
    /// this is unambiguous when a pattern contains a parenthesis.
    pub fn encode(&self) -> Vec<u8> {
        self.join_rules(b'\n', Selector::rules)
    }

    fn join_rules(&self, separator: u8, rules_of: fn(&Selector) -> Vec<Vec<u8>>) -> Vec<u8> {
        let mut rules: Vec<Vec<u8>> = self.flags().into_iter().map(Vec::from).collect();
        rules.extend(self.hashes().map(|hash| format!("#{hash}").into_bytes()));
        for (index, selector) in self.selectors.iter().enumerate() {
            if index == 0 {
                rules.extend(rules_of(selector));
            } else {
                rules.push([&b"("[..], &rules_of(selector).join(&b' '), b")"].concat());
            }
        }
        rules.join(&separator)
    }

    /// The inverse of `encode`.
    pub fn decode(encoded: &[u8]) -> Result<Self, RuleError> {
        let mut account = Self::new(false);
        for rule in encoded.split(|byte| *byte == b'\n') {
            account.apply(rule, false).map_err(|fault| RuleError::Rule(rule.to_vec(), fault))?;
        }
        Ok(account)
    }

    /// Whether every client that could log in as `other` can log in as this user.
    pub fn admits_clients_of(&self, other: &Self) -> bool {
        let has_passwords = !other.no_password && other.passwords.iter().all(|hash| self.has(hash));
        self.enabled && (self.no_password || has_passwords)
    }

    /// Applies rules in order. After an error the account is partly updated and must be discarded.
    pub fn apply_all(&mut self, rules: &[&[u8]], all_channels: bool) -> Result<(), RuleError> {
        for rule in merge_selectors(rules)? {
            self.apply(&rule, all_channels).map_err(|fault| RuleError::Rule(rule.into_owned(), fault))?;
        }
        Ok(())
    }

    /// Applies one rule. `all_channels` is the channel default for new selectors.
    pub fn apply(&mut self, rule: &[u8], all_channels: bool) -> Result<(), Fault> {
        match rule.to_ascii_lowercase().as_slice() {
            b"" => {}
            b"on" => self.enabled = true,
            b"off" => self.enabled = false,
            b"skip-sanitize-payload" => self.skip_sanitize = true,
            b"sanitize-payload" => self.skip_sanitize = false,
            b"nopass" => self.reset_passwords(true),
            b"resetpass" => self.reset_passwords(false),
            b"clearselectors" => self.selectors.truncate(1),
            b"reset" => *self = Self::new(all_channels),
            _ => return self.apply_marked(rule, all_channels),
        }
        Ok(())
    }

    fn apply_marked(&mut self, rule: &[u8], all_channels: bool) -> Result<(), Fault> {
        match rule {
            [b'>', password @ ..] => self.add_password(Hash::of(password)),
            [b'#', hash @ ..] => self.add_password(Hash::parse(hash).ok_or(Fault::BadHash)?),
            [b'<', password @ ..] => return self.remove_password(&Hash::of(password)),
            [b'!', hash @ ..] => return self.remove_password(&Hash::parse(hash).ok_or(Fault::BadHash)?),
            [b'(', rules @ .., b')'] => {
                let mut selector = Selector::new(all_channels);
                let mut rules = rules.split(u8::is_ascii_whitespace).filter(|rule| !rule.is_empty());
                rules.try_for_each(|rule| selector.apply(rule))?;
                self.selectors.push(selector);
            }
            _ => return self.root().apply(rule),
        }
        Ok(())
    }

    fn root(&mut self) -> &mut Selector {
        self.selectors.first_mut().expect("the first selector is never removed")
    }

    fn reset_passwords(&mut self, none_needed: bool) {
        self.no_password = none_needed;
        self.passwords.clear();
    }

    fn add_password(&mut self, hash: Hash) {
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
        self.no_password = false;
    }

    fn remove_password(&mut self, hash: &Hash) -> Result<(), Fault> {
        let at = self.passwords.iter().position(|known| known == hash).ok_or(Fault::NoSuchPassword)?;
        self.passwords.remove(at);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
