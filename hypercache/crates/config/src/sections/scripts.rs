//! The settings of the `scripts` section.

use std::time::Duration;

use crate::setting::bound::{LONG_MAX, MILLISECOND, millis, seconds, time};
use crate::setting::declare::settings;

settings! {
    #[derive(Eq)]
    Scripts, ScriptsSection {
        /// After a script has run for this long, other clients receive `-BUSY` and `SCRIPT KILL` can stop it.
        /// 0 disables the threshold.
        busy_after: Duration = seconds(5), range(time(millis(1), millis(LONG_MAX)).or_zero()),
            redis(&["busy-reply-threshold", "lua-time-limit"]), redis_unit(MILLISECOND),
            changeable();
    }
}
