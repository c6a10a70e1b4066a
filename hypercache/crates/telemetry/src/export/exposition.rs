//! Reads the sample lines of this node's own OpenMetrics page.

pub(super) type Labels<'a> = Vec<(&'a str, String)>;

/// `name{labels} value`, and the rest of the line.
#[derive(Debug, PartialEq)]
pub(super) struct Sample<'a> {
    pub(super) name: &'a str,
    pub(super) labels: Labels<'a>,
    pub(super) value: f64,
    pub(super) rest: &'a str,
}

impl<'a> Sample<'a> {
    /// Returns `None` for a comment.
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        let (name, mut rest) = line.split_at(line.find(['{', ' '])?);
        let mut labels = Vec::new();
        while let Some(label) = rest.strip_prefix(['{', ',']) {
            let (name, quoted) = label.split_once("=\"")?;
            let (value, after) = unquote(quoted)?;
            labels.push((name, value));
            rest = after;
        }
        let rest = rest.trim_start_matches(['}', ' ']);
        let (value, rest) = rest.split_once(' ').unwrap_or((rest, ""));
        Some(Self { name, labels, value: value.parse().ok()?, rest })
    }

    /// The sample's exemplar, whose `rest` is its Unix time in seconds.
    pub(super) fn exemplar(&self) -> Option<Self> {
        Self::parse(self.rest.strip_prefix("# ")?)
    }

    /// Removes a label and returns its value.
    pub(super) fn take(&mut self, label: &str) -> Option<String> {
        let at = self.labels.iter().position(|(name, _)| *name == label)?;
        Some(self.labels.remove(at).1)
    }
}

/// Returns the text before the closing quote, unescaped, and the text after it.
fn unquote(text: &str) -> Option<(String, &str)> {
    let (mut value, mut characters) = (String::new(), text.chars());
    loop {
        value.push(match characters.next()? {
            '"' => return Some((value, characters.as_str())),
            '\\' => characters.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?,
            other => other,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_label_value_round_trips() {
        let alphabet = ["", "\\", "\"", "\n", "n", ",", "{", "}", " # ", "é"];
        for number in 0..10_000 {
            let value = [1, 10, 100, 1000].map(|place| alphabet[number / place % 10]).concat();
            let escaped = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let line = format!("m{{a=\"{escaped}\",b=\"x\"}} 2e-06");
            let labels = vec![("a", value), ("b", "x".to_owned())];
            assert_eq!(Sample::parse(&line), Some(Sample { name: "m", labels, value: 2e-6, rest: "" }));
        }
        assert_eq!(Sample::parse("# HELP m 1"), None);
    }
}
