//! Events about findings and their history.

use crate::catalogue;
use crate::event::events;

events! {
    /// One node logs it for the cluster.
    WARN Node ["database"] ["start"] failure "finding.started" "{headline}"
    FindingStarted<'a> {
        kind: &'a str as "hypercache.finding.kind",
        /// `warning` or `critical`.
        severity: &'a str as "hypercache.finding.severity",
        store: Option<&'a str> as "hypercache.store",
        /// Keys and patterns follow `telemetry.log.keys`.
        culprit: Option<&'a str> as "hypercache.finding.culprit",
        headline: &'a str as "hypercache.finding.headline",
        /// The client name, or else the user, the host or the pattern.
        actor: Option<&'a str> as "hypercache.finding.actor",
        remedy: &'a str as "hypercache.finding.remedy",
        evidence: &'a str as "hypercache.finding.evidence",
    } => |e| catalogue::FINDINGS.of(&[e.kind, e.severity, "started"]).increment(1);

    /// The severity and the evidence are those of the finding's worst moment.
    INFO Node ["database"] ["end"] success "finding.ended" "Ended after {duration_ns}: {headline}"
    FindingEnded<'a> {
        kind: &'a str as "hypercache.finding.kind",
        severity: &'a str as "hypercache.finding.severity",
        store: Option<&'a str> as "hypercache.store",
        culprit: Option<&'a str> as "hypercache.finding.culprit",
        headline: &'a str as "hypercache.finding.headline",
        actor: Option<&'a str> as "hypercache.finding.actor",
        evidence: &'a str as "hypercache.finding.evidence",
        duration_ns: u64 as "event.duration",
    } => |e| catalogue::FINDINGS.of(&[e.kind, e.severity, "ended"]).increment(1);

    /// The file is damaged, or cannot be read or written. The history in memory continues.
    WARN Node ["process"] ["error"] failure "history.failed"
    "History file {file} cannot be used" [": {message}"]
    HistoryFailed<'a> {
        file: &'a str as "file.path",
        message: &'a str as "error.message",
    };
}
