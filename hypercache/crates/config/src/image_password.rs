//! The password from a variable such as `REDIS_PASSWORD`, in the container image that replaces a Redis image.

use crate::notice::Notice;
use crate::{Secret, Security};

/// Set by the image's script. The first line names the password's variable, if the original image may have ignored that
/// variable. The second line is the password. Further lines are the passwords that other images would read from the
/// same value.
pub const VARIABLE: &str = "HYPERCACHE_IMAGE_PASSWORD";

/// Records the password's other forms and its variable, unless a directive has replaced the password. Returns a warning
/// if the original image may have ignored that variable.
pub fn apply(value: &str, security: &mut Security) -> Option<Notice> {
    let mut lines = value.split('\n');
    let (variable, password) = lines.next().zip(lines.next())?;
    if security.requirepass.as_ref()?.0 != password {
        return None;
    }
    let others = lines.filter(|other| !other.is_empty() && *other != password);
    security.other_passwords = others.map(|other| Secret(other.to_owned())).collect();
    if variable.is_empty() {
        return None;
    }
    security.password_variable = Some(variable.to_owned());
    let message = format!(
        "is set by {variable}, which the official Redis and Valkey images ignore, so clients without that password get \
         NOAUTH; to run without a password, remove the variable or set the command to `redis-server --port 6379`"
    );
    Some(Notice::new(None, "security.requirepass", message))
}
