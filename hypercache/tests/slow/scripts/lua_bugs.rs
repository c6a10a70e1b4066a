//! Regression tests for the bugs in `docs/design/scripting.md`. Each checks the script's reply, and that the node still
//! runs scripts.

use crate::support::scripts::lua_bugs::check;

#[test]
#[cfg(target_os = "linux")]
fn caught_errors_do_not_accumulate() {
    let setup = "local name, kept = ('x'):rep(2^22), {} local function fail() return _G[name] end";
    let node = check(&[
        (&format!("{setup} for i = 1, 200 do pcall(fail) end return 'done'"), "done"),
        (
            &format!(
                "{setup} for i = 1, 200 do kept[i] = coroutine.create(fail) coroutine.resume(kept[i]) end return 'done'"
            ),
            "done",
        ),
    ]);
    // The messages of either script add up to 800 MiB.
    assert!(node.resident_bytes_max() < 400 << 20, "{}", node.resident_bytes_max());
}
