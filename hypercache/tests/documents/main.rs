//! Holds the pages of the repository to the code and to each other. With `UPDATE_DOCS=1` what is generated is written anew.
#![expect(clippy::unwrap_used, reason = "clippy knows only functions marked as tests for tests")]

mod commands;
mod configuration;
mod guarantees;
mod pages;
mod telemetry;

use std::path::Path;

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// Holds a generated page, told by its path in the repository, to what it has to be.
fn hold(page: &str, wanted: &str) {
    let path = repository().join(page);
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, wanted).unwrap();
    }
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        committed == wanted,
        "{page} differs from the code; write it anew with\n\
         UPDATE_DOCS=1 cargo test -p hypercache --test documents"
    );
}
