//! A source with search indexes. No server here has Redis Search, so its files and streams are built by hand.

/// The indexes that a text names, and how often it mentions other module data.
pub fn named(text: &str) -> (Vec<&str>, usize) {
    let names = text.split("search index \"").skip(1).filter_map(|rest| rest.split('"').next());
    (names.collect(), text.matches("module data").count())
}
