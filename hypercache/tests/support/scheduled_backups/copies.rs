//! A copy of a node shares its backup destination.

use std::fs;
use std::path::Path;
use std::process::Command;

pub fn copy(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::create_dir_all(to).unwrap();
        assert!(Command::new("cp").arg("-a").args([&entry.path(), to]).status().unwrap().success());
    }
}
