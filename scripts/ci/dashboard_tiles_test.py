"""Evaluates the dashboards with promtool: no panel may mislead without data, or during a failure."""

import json
import subprocess
import tempfile
import unittest

from check_dashboards import metric_names
from dashboard_panels import BOARDS, expand, panel, prometheus_panels, query, tiles, word

GREY = "#808080"
STEP = {"__interval": "1m"}


def series(name, node="a", **labels):
    labels = {"job": "hypercache", "cluster": "c", "node": node, **labels}
    return name + "{" + ",".join(f'{label}="{value}"' for label, value in labels.items()) + "}"


def marks(expression):
    """The number of steps of one minute, in ten minutes, at which a query has a result."""
    return f"count_over_time(({expand(expression, '90s', **STEP)})[570s:1m])"


def having(expression, **labels):
    """The series of an expression that have these labels."""
    chosen = "vector(1)"
    for name, value in labels.items():
        chosen = f'label_replace({chosen}, "{name}", {json.dumps(value.replace("$", "$$"))}, "", "")'
    return f"({expression}) and on ({', '.join(labels)}) {chosen}"


def value_of(shown, text):
    values = map(int, shown["fieldConfig"]["defaults"]["mappings"][0]["options"])
    return next(value for value in values if word(shown, value) == text)


def finding(severity, values="1x10", kind="hot-key", culprit="k", incident="true", node="a"):
    texts = {"headline": f"{culprit} is <b>$1 hot.", "actor": f"{culprit}-client", "remedy": "Cool it."}
    labels = {"kind": kind, "severity": severity, "culprit": culprit, "incident": incident}
    return {series("hypercache_finding_active", node, **labels, **texts): values}


def alert(severity, state="firing", name="X", **labels):
    return {series("ALERTS", alertname=name, alertstate=state, severity=severity, **labels): "1x10"}


UP, EVALUATED = {series("up"): "1x10"}, {series("hypercache_findings_muted"): "0x10"}
RULES = {'slo:hypercache_budget:ratio{slo="latency"}': "0.01x10"}
HEALTHY = UP | EVALUATED | RULES
EVENTS = query(panel("system-overview", "Events"), **STEP)
CHANGES = f"({EVENTS}) == {value_of(panel('system-overview', 'Events'), 'change')}"


class Tiles(unittest.TestCase):
    def expect(self, inputs, results, interval="1m"):
        """`inputs` have one sample per interval. `results` maps queries to their value at minute 10, or to None."""
        checks = [
            {
                "expr": f"sum({expression})",
                "eval_time": "10m",
                "exp_samples": [] if value is None else [{"labels": "{}", "value": value}],
            }
            for expression, value in results.items()
        ]
        samples = [{"series": name, "values": values} for name, values in inputs.items()]
        with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
            json.dump({"tests": [{"interval": interval, "input_series": samples, "promql_expr_test": checks}]}, file)
            file.flush()
            result = subprocess.run(["promtool", "test", "rules", file.name], capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def all_empty(self):
        return {query(tile): None for tile in tiles() if tile["title"] != "Status"}

    def test_a_missing_value_is_grey_and_an_old_value_is_not_shown(self):
        self.assertTrue(tiles())
        for tile in tiles():
            with self.subTest(tile["title"]):
                self.assertEqual(tile["fieldConfig"]["defaults"]["mappings"][-1]["options"]["result"]["color"], GREY)
                self.assertTrue(all(target["instant"] and not target["range"] for target in tile["targets"]))

    def test_no_tile_has_a_value_without_its_metrics(self):
        self.expect({}, self.all_empty())
        self.expect({series("up"): "1x10"}, self.all_empty())

    def test_no_tile_has_a_value_while_all_nodes_are_down(self):
        names = {name for tile in tiles() for name in metric_names(query(tile))} - {"up"}
        history = {series(name, slo="availability"): "1+1x10" for name in names}
        self.expect({**history, series("up"): "1x9 0"}, self.all_empty())

    def test_the_status_has_its_reason(self):
        tile = panel("system-overview", "Status")
        busy = HEALTHY | {series("hypercache_client_latency_seconds_count"): "0+9x10"}
        two = {series("up", node="b"): "1x10"}
        for text, reason, inputs in [
            ("UNKNOWN", "Prometheus scrapes no node", {}),
            ("UNKNOWN", "No node reports findings", UP | RULES),
            ("UNKNOWN", "The alert rules are not loaded", UP | EVALUATED),
            ("HEALTHY", "No incidents, and no commands", HEALTHY),
            ("HEALTHY", "No incidents", busy | finding("critical", "1x8 stale") | alert("page", "pending")),
            ("HEALTHY", "No incidents on 2 nodes", busy | two | alert("page", cluster="another program")),
            ("WARNING", "hot-key: k-client", HEALTHY | finding("warning") | alert("warning", name="FindingWarning")),
            ("WARNING", "Alert X", HEALTHY | alert("warning")),
            ("CRITICAL", "hot-key: k-client (+1 more)", HEALTHY | finding("critical") | alert("warning")),
            ("CRITICAL", "Alert X (+1 more)", UP | finding("warning") | alert("page")),
            ("CRITICAL", "Alert AllNodesMissing", HEALTHY | alert("page", name="AllNodesMissing", cluster="vanished")),
            ("NODE DOWN", "b does not respond", HEALTHY | {series("up", node="b"): "1x9 0"}),
            ("NODE DOWN", "2 nodes do not respond", RULES | {series("up", node=node): "0x10" for node in "ab"}),
        ]:
            with self.subTest(reason):
                shown, value = query(tile, node="other", store="other"), value_of(tile, text)
                self.expect(inputs, {having(shown, reason=reason): value, f"count({shown})": 1})

    def test_the_incident_list_has_the_worst_and_the_rarest_first(self):
        shown = query(panel("system-overview", "Incidents"))
        console = {series("hypercache_console_info", url="http://a:9080"): "1x10"}
        stampedes = finding("warning", kind="stampede", culprit="p") | finding("warning", kind="stampede", culprit="q")
        inputs = HEALTHY | console | stampedes | finding("warning") | finding("critical", culprit="s", incident="false")
        first = {"state": "warning", "text": "k is <b>$1 hot.", "remedy": "Cool it.", "url": "http://a:9080/#/incidents"}
        self.expect(inputs, {f"count({shown})": 3, f"count({having(f'topk(1, {shown})', **first)})": 1})
        paged = {"state": "critical", "text": "Alert X fires for a.", "url": "d/hc-runbooks?var-alert=X"}
        self.expect(inputs | alert("page"), {f"count({having(f'topk(1, {shown})', **paged)})": 1})

    def test_the_incident_list_of_a_healthy_cluster_has_facts_and_past_incidents(self):
        shown = query(panel("system-overview", "Incidents"))
        ratio = "cluster:hypercache_slo_bad_commands:ratio_rate1h"
        bad = {series(ratio, slo=slo): "0.25x10" for slo in ("latency", "availability")}
        inputs = HEALTHY | bad | finding("warning", "1x4 stale")
        rows = [
            {"state": "ok", "text": "There is no incident, and no alert fires."},
            {"state": "ended", "text": "k is <b>$1 hot.", "remedy": "Last reported 6 min ago."},
            {"state": "note", "text": "In the last hour, 75% of commands succeeded, and 75% took at most 5 ms."},
            {"state": "note", "text": "No store is persisted."},
        ]
        self.expect(inputs, {f"count({having(shown, **row)})": 1 for row in rows} | {f"count({shown})": len(rows)})
        stopped = inputs | {series("up", node="b"): "0x10"}
        down = having(shown, state="critical", text="b does not respond to Prometheus.")
        self.expect(stopped, {f"count({down})": 1, having(shown, state="ok"): None})

    def test_the_start_of_an_incident_and_each_change_are_marked_once(self):
        (_, starts) = BOARDS["system-overview"]["annotations"]["list"]
        failover = finding("warning", "_x2 1x1 stale") | finding("warning", "_x5 1x1 stale", node="b")
        self.expect(failover, {marks(starts["expr"]): 1})
        counters = {
            series("hypercache_commands_total", command="ACL|SETUSER"): "0 0 1x8",
            series("hypercache_commands_total", command="ACL|WHOAMI"): "0+1x10",
            series("hypercache_config_changes_total"): "3x3 4 4 0x4",
            series("hypercache_config_changes_total", node="b"): "3x3 4x6",
            series("process_start_time_seconds"): "0x5 350x4",
        }
        self.expect(counters, {marks(CHANGES): 3})

    def test_a_change_is_marked_once_although_scrapes_fail(self):
        start, term = "process_start_time_seconds", "hypercache_cluster_term"
        for name, inputs, count in [
            ("one failed scrape", {series(start): "1x4 stale 350x4"}, 1),
            ("a longer outage", {series(start): "1 1 stale _x5 470x2"}, 1),
            ("a new address", {series(start, instance="a"): "1x4 stale", series(start, instance="b"): "_x6 350x4"}, 1),
            ("no restart", {series(start): "1x4 stale 1x4"}, None),
            ("the first start", {series(start): "_x5 290x5"}, None),
            ("a setting", {series("hypercache_config_changes_total"): "3x4 stale 4x4"}, 1),
            ("an election that one node missed", {series(term): "1x2 2x7", series(term, "b"): "1x2 stale _x3 2x3"}, 1),
        ]:
            with self.subTest(name):
                self.expect(inputs, {marks(CHANGES): count})

    def test_a_timeline_has_a_placeholder_only_if_its_whole_range_is_empty(self):
        timelines = [one for _, one in prometheus_panels() if one["type"] == "state-timeline"]
        self.expect({}, {query(one, **STEP): -1 for one in timelines})
        nodes = query(panel("cluster", "Node status"), **STEP)
        self.expect({series("up"): "1x7 stale"}, {nodes: None})

    def test_disk_status(self):
        running = {series("up"): "1x10", series("hypercache_build_info"): "1x10"}
        failures = series("hypercache_snapshot_failures_total", store="other")
        failing = series("hypercache_wal_state", state="failing")
        healthy = {failing: "0x10", failures: "0x10", series("hypercache_wal_fsync_interval_seconds"): "1x10"}
        down = {series("up", node="b"): "0x10"}
        for text, inputs in [
            ("NOT IN USE", {}),
            ("HEALTHY", healthy),
            ("HEALTHY", {**healthy, failures: "0 1x9"}),
            ("NODE DOWN", {**healthy, **down}),
            ("SNAPSHOTS FAILING", {**healthy, **down, failures: "0x9 1"}),
            ("FSYNC STALLED", {**healthy, series("hypercache_wal_unsynced_timestamp_seconds"): "_x10 570"}),
            ("WAL FAILING", {**healthy, failures: "0x9 1", failing: "0x9 1"}),
        ]:
            with self.subTest(text):
                tile = panel("persistence", "Disk status")
                self.expect(running | inputs, {query(tile, store="default"): value_of(tile, text)})

    def test_prefix_figures_combine_nodes(self):
        inputs = {series("up"): "1x10"}
        for node, memory, margin, hits, misses in [("a", 300, 30, 60, 120), ("b", 700, 40, 0, 60)]:
            labels = {"node": node, "store": "s", "prefix": "a(.*[<b>$node"}
            inputs[series("hypercache_prefix_memory_bytes", **labels)] = f"{memory}x10"
            inputs[series("hypercache_prefix_memory_error_bytes", **labels)] = f"{margin}x10"
            inputs[series("hypercache_prefix_hits_total", **labels)] = f"0+{hits}x10"
            inputs[series("hypercache_prefix_misses_total", reason="expired", **labels)] = f"0+{misses}x10"
        inputs[series("hypercache_prefix_memory_bytes", store="t", prefix="other")] = "250x10"
        table, largest = panel("keyspace", "Patterns"), panel("system-overview", "Largest pattern")
        results = {
            query(table, "Margin"): 0.05,
            query(table, "Hit ratio"): 0.25,
            query(largest): 1000,
            query(largest, store="t"): 250,
        }
        self.expect(inputs, results)

    def test_the_hit_ratio_of_a_threshold_combines_nodes_and_counts_queries_without_a_match(self):
        inputs, name = {}, "hypercache_search_nearest_distance"
        for node, store, near, farther, count in [("a", "s", 10, 30, 60), ("b", "s", 10, 10, 20), ("a", "t", 0, 0, 0)]:
            labels = {"node": node, "store": store, "index": "answers"}
            for bound, queries in [("0.1", near), ("0.2", farther), ("+Inf", count)]:
                inputs[series(f"{name}_bucket", le=bound, **labels)] = f"0+{queries}x10"
            inputs[series(f"{name}_count", **labels)] = f"0+{count}x10"
        table = panel("cache-effectiveness", "Hit ratio by distance threshold")
        results = {query(table, "≤ 0.1"): 0.25, query(table, "≤ 0.2"): 0.5, query(table, "≤ 0.1", store="t"): None}
        self.expect(inputs, results)


if __name__ == "__main__":
    unittest.main()
