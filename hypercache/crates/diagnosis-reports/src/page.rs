//! Collects the lines of a report, and wraps its sentences.

use unicode_width::UnicodeWidthStr as _;

use crate::coverage::MissingNode;
use crate::names::{escape, name};

/// The line width. A line then fits 80 columns together with the index that `redis-cli` prints.
const WIDTH: usize = 76;

/// The lines of a report. Its methods escape all text.
#[derive(Debug, Default)]
pub(crate) struct Page(pub(crate) Vec<String>);

impl Page {
    /// A page that begins with `answer`, and with the nodes that the report leaves out.
    pub(crate) fn answering(answer: &str, missing: &[MissingNode]) -> Self {
        let mut page = Self::default();
        page.wrap("", answer);
        for MissingNode { node, reason } in missing {
            page.wrap("Incomplete: ", &format!("no reply from {} ({reason}).", name(node)));
        }
        page
    }

    /// Adds a line of any length.
    pub(crate) fn line(&mut self, text: &str) {
        self.0.push(escape(text.as_bytes()));
    }

    /// Adds a blank line and `lines`, if there are any.
    pub(crate) fn section(&mut self, lines: Vec<String>) {
        if !lines.is_empty() {
            self.line("");
            self.0.extend(lines);
        }
    }

    /// Adds `text` after `label`, and indents the following lines by the label's width. Empty text adds nothing.
    pub(crate) fn wrap(&mut self, label: &str, text: &str) {
        if text.is_empty() {
            return;
        }
        let text = escape(text.as_bytes());
        let (mut line, words) = (label.to_owned(), Vec::from_iter(text.split(' ')));
        for (at, phrase) in words.chunk_by(|left, right| belong_together(left, right)).enumerate() {
            let phrase = phrase.join(" ");
            if at > 0 && line.width() + 1 + phrase.width() > WIDTH {
                self.0.push(std::mem::replace(&mut line, " ".repeat(label.width())));
            } else if at > 0 {
                line.push(' ');
            }
            line += &phrase;
        }
        self.0.push(line);
    }
}

/// A line breaks neither between a number and its unit, nor between the keywords or flags of a command.
fn belong_together(left: &str, right: &str) -> bool {
    const UNITS: [&str; 16] =
        ["%", "B", "KB", "MB", "GB", "TB", "KiB", "MiB", "GiB", "us", "ms", "s", "min", "h", "d", "UTC"];
    let left = left.trim_start_matches('(');
    let is_keyword = left.len() > 1 && left.bytes().all(|byte| byte.is_ascii_uppercase());
    is_keyword && !UNITS.contains(&left)
        || left == "hypercache"
        || left.starts_with("--") && !left.ends_with(['.', ','])
        || right.starts_with("--")
        || UNITS.contains(&right.trim_end_matches(['.', ',', ';', ':', ')']))
}
