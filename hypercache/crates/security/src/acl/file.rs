//! The ACL file, in Redis's format: one `user name rules` line per user.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::{fs, io};

use hypercache_config::text::{self, Kind, no_break_space_hint};

use crate::acl::account::merge_selectors;
use crate::acl::selector::has_blanks;
use crate::acl::users::Everyone;
use crate::acl::{Account, Fault};

/// The maximum file size.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Reads the users of an ACL file. The error lists all problems, in Redis's wording.
pub fn load(path: &Path, all_channels: bool) -> Result<Vec<(String, Account)>, String> {
    let shown = path.display().to_string();
    let failed = |problem| format!("Error loading ACLs, opening file '{shown}': the file {problem}");
    let text = text::read_bytes(path, FILE_BYTES_MAX).map_err(failed)?;
    parse(&text, &shown, all_channels)
        .map_err(|errors| text::mistaken(&text, "an ACL file", &[Kind::Acl]).map_or(errors, failed))
}

/// Parses the contents of an ACL file. `shown` is the file name for error messages.
pub fn parse(text: &[u8], shown: &str, all_channels: bool) -> Result<Vec<(String, Account)>, String> {
    let (mut users, mut names, mut errors) = (Vec::new(), BTreeSet::new(), String::new());
    for (index, line) in text.split(|byte| *byte == b'\n').enumerate() {
        let place = format!("{shown}:{}", index + 1);
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        let parts: Vec<&[u8]> =
            line.split(|byte| matches!(byte, b' ' | b'\t')).filter(|part| !part.is_empty()).collect();
        let [b"user", name, rules @ ..] = parts.as_slice() else {
            errors.push_str(&format!("{place} should start with user keyword followed by the username. "));
            continue;
        };
        let Some(name) = std::str::from_utf8(name).ok().filter(|name| !has_blanks(name.as_bytes())) else {
            let name = String::from_utf8_lossy(name);
            errors.push_str(&format!("'{place}: username '{name}' contains invalid characters. "));
            continue;
        };
        if !names.insert(name) {
            errors.push_str(&format!("WARNING: Duplicate user '{name}' found on line {}. ", index + 1));
            continue;
        }
        let account = read_rules(rules, &place, all_channels, &mut errors);
        users.push((name.to_owned(), account));
    }
    if errors.is_empty() {
        return Ok(users);
    }
    errors.extend(no_break_space_hint(text).map(|hint| format!("{shown}: {hint}. ")));
    errors
        .push_str("WARNING: ACL errors detected, no change to the previously active ACL rules was performed");
    Err(errors)
}

fn read_rules(rules: &[&[u8]], place: &str, all_channels: bool, errors: &mut String) -> Account {
    let mut account = Account::new(all_channels);
    let Ok(rules) = merge_selectors(rules) else {
        errors.push_str(&format!("{place}: Unmatched parenthesis in selector definition. "));
        return account;
    };
    let mut is_reported = false;
    for rule in rules {
        let rule = rule.trim_ascii();
        match account.apply(rule, all_channels) {
            Ok(()) => {}
            // An unknown command name is not a secret, so the message can quote it.
            Err(fault @ Fault::UnknownCommand) => {
                let rule = String::from_utf8_lossy(rule);
                errors
                    .push_str(&format!("{place}: Error in applying operation '{rule}': {}. ", fault.text()));
            }
            // Report only the first such error, because it may cause the later ones.
            Err(fault) if !is_reported => {
                errors.push_str(&format!("{place}: {}. ", fault.text()));
                is_reported = true;
            }
            Err(_) => {}
        }
    }
    account
}

/// Replaces the file atomically with one that lists all users.
pub fn save(path: &Path, everyone: &Everyone) -> io::Result<()> {
    let directory =
        path.parent().filter(|directory| !directory.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut new = path.as_os_str().to_owned();
    new.push(format!(".tmp-{}", std::process::id()));
    let written = (|| {
        let mut file = fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        if let Ok(old) = fs::metadata(path) {
            // The operator's mode stays. Some file systems have no modes.
            drop(file.set_permissions(old.permissions()));
        }
        for user in everyone.values() {
            file.write_all(user.line())?;
            file.write_all(b"\n")?;
        }
        file.sync_all()?;
        fs::rename(&new, path)?;
        fs::File::open(directory)?.sync_all()
    })();
    if written.is_err() {
        // The temporary file may not exist. The original error is the one to return.
        drop(fs::remove_file(&new));
    }
    written
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::Users;

    #[test]
    fn saved_users_load_again() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("users.acl");
        let users = Users::new(Account::unrestricted());
        users.change("alice", &[b"on", b">pw", b"+get", b"~a*", b"&c", b"(+set", b"%W~w*)"]).unwrap();
        save(&path, &users.everyone()).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert!(text.contains("user default on nopass sanitize-payload ~* &* +@all\n"), "{text}");
        let loaded = load(&path, false).unwrap();
        let wanted: Vec<_> =
            users.everyone().iter().map(|(name, user)| (name.to_string(), user.account.clone())).collect();
        assert_eq!(loaded, wanted);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        assert!(save(&directory.path().join("no/such"), &users.everyone()).is_err());
        let missing = load(&directory.path().join("none"), false).unwrap_err();
        assert!(missing.starts_with("Error loading ACLs, opening file"), "{missing}");
    }

    #[test]
    fn comments_tabs_and_repeated_spaces_change_nothing() {
        let plain = parse(b"user a on >p#1 ~k* +get (+set ~w*)\n", "f", false).unwrap();
        let edited = b"# users\r\n\r\n  #user b on\r\nuser  a\ton >p#1   ~k* +get (+set\t~w*) \r\n# end";
        assert_eq!(parse(edited, "f", false).unwrap(), plain);
    }

    #[test]
    fn rules_about_unimplemented_commands_are_kept_and_typos_are_rejected() {
        let rules = "+@all -migrate -cluster|meet +json.get -@search +ft.config|get -flushall";
        let users = parse(format!("user a on {rules}").as_bytes(), "f", false).unwrap();
        assert_eq!(users[0].1.selectors()[0].commands_text(), rules.as_bytes());
        for typo in ["-migrat", "-flushal", "-cluster|mete", "-@serch", "-migrate|"] {
            let errors = parse(format!("user a {typo}").as_bytes(), "f", false).unwrap_err();
            assert!(errors.contains("Unknown command or category name"), "{typo}: {errors}");
        }
    }

    #[test]
    fn an_error_points_out_a_no_break_space() {
        let errors = parse("user a on\nuser\u{a0}b on".as_bytes(), "f", false).unwrap_err();
        assert!(errors.contains("f: line 2 contains a no-break space"), "{errors}");
    }

    #[test]
    fn every_error_is_reported_with_its_line() {
        let text =
            b"user a on\n\nuser a off\nalice on\nuser b +nonsense +get| >p\nuser c (+get\n  user d on  \r\n";
        let errors = parse(text, "f", false).unwrap_err();
        for part in [
            "WARNING: Duplicate user 'a' found on line 3. ",
            "f:4 should start with user keyword followed by the username. ",
            "f:5: Error in applying operation '+nonsense': Unknown command or category name in ACL. ",
            "f:5: Syntax error. ",
            "f:6: Unmatched parenthesis in selector definition. ",
            "no change to the previously active ACL rules was performed",
        ] {
            assert!(errors.contains(part), "{part} in {errors}");
        }
        assert!(!errors.contains("f:7"), "{errors}");
    }
}
