//! The JSON commands.

use crate::command::spec::Spec;

/// The table entries.
pub const COMMANDS: &[Spec] = &[];
