//! Generates the reference part of `docs/reference/telemetry.md`, so that it always matches the code.

use std::fmt::Write;

use crate::operation::OPERATIONS;
use crate::{catalogue, events};

/// Metrics, events and operations as Markdown.
pub fn markdown() -> String {
    let mut text = format!(
        "## Metric reference\n{}\n## Events\n{}\n## Operations\n\n",
        catalogue::markdown(),
        events::markdown()
    );
    for operation in OPERATIONS {
        let threshold = if operation.span_above.is_zero() {
            String::new()
        } else {
            format!(" It has a span only from {}.", humantime::format_duration(operation.span_above))
        };
        writeln!(text, "- `{}`: {}{threshold}", operation.name, operation.help)
            .expect("writing to a String cannot fail");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_and_operation_is_listed_once() {
        let text = markdown();
        for metric in catalogue::CATALOGUE {
            assert_eq!(text.matches(&format!("\n| `{}` |", metric.name)).count(), 1, "{}", metric.name);
        }
        for operation in OPERATIONS {
            assert_eq!(text.matches(&format!("\n- `{}`: ", operation.name)).count(), 1, "{}", operation.name);
        }
    }
}
