//! The lines with which `cluster status` ends: what is wrong, the next step and its risk.

use hypercache_admin::api::cluster::ClusterStatus;
use hypercache_cluster::next_step::quoted;

const URL_FLAG: &str = " --url ";

/// How this invocation has reached the node. The advised commands must work from the same shell.
#[derive(Debug, Default)]
pub(super) struct Access<'a> {
    pub url: Option<&'a str>,
    /// The flags for authentication and TLS, each with its value.
    pub flags: Vec<(&'static str, String)>,
}

/// No lines if the cluster is fully available.
pub(super) fn lines(status: &ClusterStatus, access: &Access<'_>) -> Vec<String> {
    let Some(step) = &status.next_step else { return Vec::new() };
    let own = status.nodes.iter().find(|node| node.id == status.id);
    let apply = |text: &str| access.apply(text, own.map(|node| node.addresses.http.as_str()));
    let mut lines = vec![String::new(), format!("problem:   {}", apply(&step.problem))];
    lines.push(format!("next step: {}", apply(&step.action)));
    lines.extend(step.command.iter().map(|command| format!("    {}", apply(command))));
    lines.push(format!("risk:      {}", apply(&step.risk)));
    lines
}

impl Access<'_> {
    /// Completes the command in a text. The queried node's advertised `address` may not be reachable from here, as in a
    /// container, so the URL that has worked replaces it.
    fn apply(&self, text: &str, address: Option<&str>) -> String {
        let Some((before, rest)) = text.split_once(URL_FLAG) else { return text.to_owned() };
        let (advised, after) = rest.split_at(rest.find('`').unwrap_or(rest.len()));
        let is_own =
            address.is_some_and(|address| advised.trim_end_matches('\'').ends_with(&format!("//{address}")));
        let url = if is_own { self.url.map(quoted) } else { Some(advised.into()) };
        let url = url.map(|url| format!("{URL_FLAG}{url}")).unwrap_or_default();
        let flags: String =
            self.flags.iter().map(|(flag, value)| format!(" {flag} {}", quoted(value))).collect();
        format!("{before}{url}{flags}{after}")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::sample::sample;

    #[test]
    fn advised_commands_reach_the_node_as_this_invocation_did() {
        let status = |id: u32| {
            json!({ "id": id, "nodes": [{ "id": 1, "addresses": { "http": "[::1]:9080" } }], "next_step": {
                "kind": "read-log", "problem": "Down.", "action": "Run:", "command": "a --url 'http://[::1]:9080'",
                "risk": "Or `b --url 'http://[::1]:9080'`, which loses data." } })
        };
        let flags = || vec![("--password-file", "/my password".to_owned())];
        for (id, access, expected) in [
            (1, Access::default(), ""),
            (
                1,
                Access { url: Some("http://a:1"), flags: flags() },
                " --url http://a:1 --password-file '/my password'",
            ),
            // A node that is not a member repeats a member's next step.
            (2, Access { url: Some("http://a:1"), flags: Vec::new() }, " --url 'http://[::1]:9080'"),
        ] {
            let risk = format!("risk:      Or `b{expected}`, which loses data.");
            let command = format!("    a{expected}");
            assert_eq!(
                lines(&sample(status(id)), &access),
                ["", "problem:   Down.", "next step: Run:", &command, &risk]
            );
        }
        assert!(lines(&sample(json!({ "state": "fail" })), &Access::default()).is_empty());
    }
}
