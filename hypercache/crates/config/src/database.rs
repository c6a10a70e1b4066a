//! The names of numbered databases.
//!
//! Database 0 is the default store. Database N is the store at index N that is called `dbN`. The name is all
//! that distinguishes it from a named store, on disk and in the cluster metadata.

/// The name for a new database at `index`: `db3`, or `db3-2` and so on if a store at another index has that
/// name.
pub fn free_name(index: usize, is_taken: impl Fn(&str) -> bool) -> String {
    let mut name = format!("db{index}");
    let mut attempt = 1;
    while is_taken(&name) {
        attempt += 1;
        name = format!("db{index}-{attempt}");
    }
    name
}

/// The database number that a store name implies, if it has the form of [`free_name`].
pub fn number_in(name: &str) -> Option<usize> {
    let rest = name.strip_prefix("db")?;
    let (number, attempt) = rest.split_once('-').unwrap_or((rest, "1"));
    let canonical = |digits: &str| digits.parse::<usize>().ok().filter(|value| value.to_string() == digits);
    canonical(attempt).and(canonical(number))
}

/// Whether the store called `name` at `index` is a numbered database.
pub fn is_numbered(index: usize, name: &str) -> bool {
    index == 0 || number_in(name) == Some(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_recognised_by_its_name_and_index() {
        assert_eq!(free_name(3, |_| false), "db3");
        assert_eq!(free_name(3, |name| ["db3", "db3-2"].contains(&name)), "db3-3");
        for (index, name) in [(0, "default"), (3, "db3"), (3, "db3-3")] {
            assert!(is_numbered(index, name), "{name}");
        }
        for (index, name) in [(1, "db3"), (3, "db03"), (3, "db3-cache"), (3, "db3-"), (3, "pages")] {
            assert!(!is_numbered(index, name), "{name}");
        }
    }
}
