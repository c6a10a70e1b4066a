//! Renders a configuration as loadable YAML, without secrets.

use super::Config;
use crate::sections::File;
use crate::setting::form::{Form, Printed};

impl Config {
    /// Renders the configuration as YAML. Loading it yields the same configuration, except that secrets and
    /// `recover_to` are omitted.
    pub fn to_yaml(&self) -> String {
        lines(&self.printed()).join("\n") + "\n"
    }

    /// The value of every setting.
    pub(crate) fn printed(&self) -> Printed {
        let mut root = File::print(self);
        self.run_print_hooks(&mut root);
        root
    }

    fn run_print_hooks(&self, section: &mut Printed) {
        let Printed::Section(rows) = section else { return };
        for (setting, value) in rows {
            match setting.print {
                Some(print) => *value = print(self),
                None => self.run_print_hooks(value),
            }
        }
    }
}

/// The lines below the key of a value, before they are indented.
fn lines(value: &Printed) -> Vec<String> {
    let item = |item| lines(item).into_iter().zip(std::iter::once("- ").chain(std::iter::repeat("  ")));
    match value {
        Printed::Section(rows) => {
            rows.iter().flat_map(|(setting, value)| entry(setting.name, value)).collect()
        }
        Printed::Map(entries) => entries.iter().map(|(name, text)| format!("{name}: {text}")).collect(),
        Printed::List(items) => {
            items.iter().flat_map(item).map(|(line, mark)| format!("{mark}{line}")).collect()
        }
        _ => Vec::new(),
    }
}

fn entry(name: &str, value: &Printed) -> Vec<String> {
    let first = format!("{name}: {}", value.text()).trim_end().to_owned();
    match value {
        Printed::Omitted | Printed::Derived(_) => Vec::new(),
        Printed::Hidden => vec![format!("# {name}: set, but not shown")],
        Printed::Redacted(_, comment) => vec![format!("# {comment}"), first],
        _ => std::iter::once(first).chain(lines(value).iter().map(|line| format!("  {line}"))).collect(),
    }
}

/// Formats a YAML string: unquoted if that is unambiguous, otherwise as a JSON string, which is valid YAML.
pub fn quoted(text: &str) -> String {
    const TAKEN_FOR_SOMETHING_ELSE: [&str; 9] = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    let plain = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/'))
        && !TAKEN_FOR_SOMETHING_ELSE.contains(&text.to_ascii_lowercase().as_str());
    if plain { text.to_owned() } else { serde_json::Value::from(text).to_string() }
}
