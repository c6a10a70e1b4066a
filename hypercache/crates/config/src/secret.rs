//! Passwords and other secrets, given inline or in a file.

use std::path::{Path, PathBuf};

use crate::notice::Findings;
use crate::text;

/// A string that is redacted in `Debug` output.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("Secret(…)")]
pub struct Secret(pub String);

/// Resolves a secret given inline at `key` or in the file named by `<key>_file`. `what` names the secret in
/// messages.
pub(super) fn secret(
    key: &str,
    what: &str,
    given: Option<Secret>,
    file: Option<PathBuf>,
    findings: &mut Findings,
) -> Option<Secret> {
    let Some(path) = file else {
        return given;
    };
    let key_of_file = format!("{key}_file");
    if given.is_some() {
        findings
            .fault(&key_of_file, format!("names a {what} file, but {key} is also set; remove one of them"));
        return None;
    }
    let secret = secret_of_file(&path, what).map_err(|message| findings.fault(&key_of_file, message)).ok()?;
    if secret.0.trim() != secret.0 {
        let message = format!(
            "the line in {} starts or ends with whitespace, which is part of the {what}",
            path.display()
        );
        findings.warn(&key_of_file, message);
    }
    Some(secret)
}

/// The only non-blank line of the file at `path`. Spaces on that line are part of the secret.
pub(super) fn secret_of_file(path: &Path, what: &str) -> Result<Secret, String> {
    text::secret(path, what).map(Secret).map_err(|problem| format!("{} {problem}", path.display()))
}
