//! `RULE LIST`.

use hypercache_config::human::count;
use serde_json::Value;

use crate::format::{counted, join, list, name, number, seconds_as_millis, span, text};
use crate::page::Page;
use crate::table::{Align, Table};

pub fn rules(report: &Value) -> Vec<String> {
    let rows = list(&report["rules"]);
    let table = Table::of(rows)
        .column("RULE", Align::Left, |row| text(&row["name"]))
        .column("ACTION", Align::Left, action)
        .column("LEFT", Align::Right, |row| span(seconds_as_millis(&row["seconds_left"])))
        .figures("CONNECTIONS", "/connections", count)
        .figures("MATCHED", "/matched", count)
        .figures_unless_zero("REFUSED", "/refused", count)
        .figures_unless_zero("DELAYED", "/delayed", count)
        .figures_unless_zero("OVER LIMIT", "/over_limit", count)
        .column("CONDITIONS", Align::Left, conditions);
    let answer = match rows.len() {
        0 => "No rule is in force.".to_owned(),
        rules => format!("{} in force.", counted(rules as f64, "rule is", "rules are")),
    };
    let mut page = Page::answering(&answer, report);
    page.section(table.lines());
    if rows.iter().any(|row| number(&row["over_limit"]) > 0.0) {
        page.section(vec![
            "Commands run over a limit because a pipeline is delayed by at most 250 ms.".to_owned(),
        ]);
    }
    page.0
}

fn action(row: &Value) -> String {
    let limit = row["limit"].as_f64().map(|limit| limit.to_string()).unwrap_or_default();
    let dry_run = if row["dry_run"] == true { "DRYRUN" } else { "" };
    join([text(&row["action"]).to_ascii_uppercase(), limit, dry_run.to_owned()], " ")
}

fn conditions(row: &Value) -> String {
    let options = [
        ("USER", name(&row["user"])),
        ("NAME", name(&row["client_name"])),
        ("HOST", name(&row["host"])),
        ("COMMANDS", join(list(&row["commands"]).iter().map(text), ",")),
        ("PREFIX", name(&row["prefix"])),
    ];
    let given = options.into_iter().filter(|(_, value)| !value.is_empty());
    join(given.map(|(option, value)| format!("{option} {value}")), " ")
}
