//! Checks `docs/reference/commands.md` against the command table.

#[test]
fn the_commands_page_matches_the_command_table() {
    crate::check_generated("docs/reference/commands.md", &hypercache::command::docs::markdown());
}
