//! Memory that is freed inside a large collection can be used again.

use hypercache_test_support::Client;

use super::refused;

/// The commands of one pipeline.
pub const BATCH: usize = 200;

pub type Commands = Vec<Vec<String>>;

pub fn mixed(number: usize) -> usize {
    hypercache_data::value::split_mix::next(&mut (number as u64)) as usize
}

/// A text of 300 to 900 bytes that no other number has.
pub fn member(number: usize) -> String {
    format!("{number:x<width$}", width = 300 + mixed(number) % 601)
}

pub fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

/// Adds elements from number `first` on, until a write is refused or `end` is reached. Returns the next number.
pub fn grow(client: &mut Client, first: usize, end: usize, add: fn(usize) -> String) -> usize {
    for start in (first..end).step_by(BATCH) {
        let lines: Vec<_> = (start..start + BATCH).map(add).collect();
        let commands: Commands = lines.iter().flat_map(|it| it.lines()).map(words).collect();
        if refused(client, &commands) > 0 {
            return start + BATCH;
        }
    }
    end
}

pub fn add_to_sorted_set(number: usize) -> String {
    format!("ZADD key {} {}", mixed(number) % 1000, member(number))
}
