"""Evaluates the dashboards with promtool and @grafana/data: no panel may mislead without data, or during a failure."""

import json
import re
import subprocess
import tempfile
import unittest

from check_dashboards import metric_names
from dashboard_panels import BOARDS, display, expand, panel, prometheus_panels, query, tiles
from dashboard_text import faults, text_of


STEP = {"__interval": "1m"}


def series(name, node="a", **labels):
    labels = {"job": "hypercache", "cluster": "c", "node": node, **labels}
    return name + "{" + ",".join(f'{label}="{value}"' for label, value in labels.items()) + "}"


def marks(name):
    """The number of an annotation's marks in ten minutes, with a step of one minute."""
    (found,) = (one for one in BOARDS["system-overview"]["annotations"]["list"] if one["name"] == name)
    return f"count_over_time(({expand(found['expr'], '90s', __interval='1m')})[570s:1m])"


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
        return {query(tile): None for tile in tiles() if tile["title"] not in ("Status", "Node status")}

    def test_a_missing_value_is_grey_and_an_old_value_is_not_shown(self):
        self.assertTrue(tiles())
        for tile in tiles():
            with self.subTest(tile["title"]):
                self.assertEqual(display(tile, None)[1], "#808080")
                self.assertTrue(all(target["instant"] and not target["range"] for target in tile["targets"]))

    def test_no_tile_has_a_value_without_its_metrics(self):
        self.expect({}, self.all_empty())
        self.expect({series("up"): "1x10"}, self.all_empty())

    def test_no_tile_has_a_value_while_all_nodes_are_down(self):
        names = {name for tile in tiles() for name in metric_names(query(tile))} - {"up"}
        history = {series(name, slo="availability"): "1+1x10" for name in names}
        self.expect({**history, series("up"): "1x9 0"}, self.all_empty())

    def test_status(self):
        tile = panel("system-overview", "Status")
        up, evaluated = {series("up"): "1x10"}, {series("hypercache_findings_muted"): "0x10"}
        rules = {"slo:hypercache_budget:ratio": "0.01x10"}
        healthy = up | evaluated | rules

        def finding(severity, values="1x10"):
            return {series("hypercache_finding_active", kind="hot-key", severity=severity): values}

        def alert(severity, state="firing", name="X", **labels):
            return {series("ALERTS", alertname=name, alertstate=state, severity=severity, **labels): "1x10"}

        self.expect({}, {query(tile): None})
        for text, inputs in [
            ("UNKNOWN", up | rules),
            ("UNKNOWN", up | evaluated),
            ("HEALTHY", healthy),
            ("HEALTHY", healthy | finding("critical", "1x8 stale") | alert("page", "pending")),
            ("HEALTHY", healthy | alert("page", cluster="another program")),
            ("WARNING", healthy | finding("warning")),
            ("WARNING", healthy | alert("warning")),
            ("CRITICAL", healthy | finding("critical") | alert("warning")),
            ("CRITICAL", up | alert("page")),
            ("CRITICAL", healthy | alert("page", name="AllNodesMissing", cluster="vanished")),
            ("NODE DOWN", healthy | {series("up", node="b"): "1x9 0"}),
            ("NODE DOWN", rules | {series("up"): "0x10"}),
        ]:
            with self.subTest(text):
                value = next(value for value in range(10) if display(tile, value)[0] == text)
                self.assertEqual(display(tile, value)[1] == "green", text == "HEALTHY")
                self.expect(inputs, {query(tile, node="other", store="other"): value})

    def test_annotations_mark_starts_ends_and_changes_once(self):
        def active(node, values):
            return {series("hypercache_finding_active", node, kind="hot-key", culprit="k"): values}

        starts, ends = marks("Finding starts"), marks("Finding ends")
        failover = active("a", "_x2 1x1 stale") | active("b", "_x5 1x1 stale")
        self.expect(failover | {series("hypercache_findings_muted"): "0x10"}, {starts: 1, ends: 1})
        outage = active("a", "_x2 1x1 stale") | {series("hypercache_findings_muted"): "0x3 stale"}
        self.expect(outage, {starts: 1, ends: None})
        counters = {
            series("hypercache_commands_total", command="ACL|SETUSER"): "0 0 1x8",
            series("hypercache_commands_total", command="ACL|WHOAMI"): "0+1x10",
            series("hypercache_config_changes_total"): "3x3 4 4 0x4",
            series("hypercache_config_changes_total", node="b"): "3x3 4x6",
            series("process_start_time_seconds"): "0x5 350x4",
        }
        self.expect(counters, {marks("Changes"): 3})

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
                self.expect(inputs, {marks("Changes"): count})

    def test_restarts_are_counted_when_the_address_changes(self):
        start = "process_start_time_seconds"
        inputs = {series(start, instance="a"): "1x4 stale", series(start, instance="b"): "_x6 350x4"}
        self.expect(inputs, {query(panel("errors", "Node restarts")): 1})

    def test_an_alert_is_marked_once_even_if_it_is_shorter_than_a_step(self):
        alert = series("ALERTS", alertname="X", alertstate="firing")
        for values in ("_x13 1 stale", "_x13 1x27"):
            self.expect({alert: values}, {marks("Alerts"): 1}, interval="15s")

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
                tile = panel("system-overview", "Disk status")
                value = next(value for value in range(10) if display(tile, value)[0] == text)
                self.assertEqual(display(tile, value)[1] == "green", text == "HEALTHY")
                self.expect(running | inputs, {query(tile, store="default"): value})

    def test_prefix_figures_combine_nodes(self):
        inputs = {series("up"): "1x10"}
        for node, memory, margin, hits, misses in [("a", 300, 30, 60, 120), ("b", 700, 40, 0, 60)]:
            labels = {"node": node, "store": "s", "prefix": "a(.*[<b>$node"}
            inputs[series("hypercache_prefix_memory_bytes", **labels)] = f"{memory}x10"
            inputs[series("hypercache_prefix_memory_error_bytes", **labels)] = f"{margin}x10"
            inputs[series("hypercache_prefix_hits_total", **labels)] = f"0+{hits}x10"
            inputs[series("hypercache_prefix_misses_total", reason="expired", **labels)] = f"0+{misses}x10"
        inputs[series("hypercache_prefix_memory_bytes", store="t", prefix="other")] = "250x10"
        table, largest = panel("keyspace", "All prefixes"), panel("keyspace", "Largest prefix")
        results = {
            query(table, "Memory error"): 0.05,
            query(table, "Hit ratio"): 0.25,
            query(largest): 0.8,
            query(largest, store="t"): 1,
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


class Texts(unittest.TestCase):
    """Covers the panels for which a test cluster has no data, too."""

    def panels(self, *kinds):
        found = [one for _, one in prometheus_panels() if one["type"] in kinds]
        self.assertTrue(found)
        return found

    def test_an_empty_panel_claims_nothing_about_the_nodes(self):
        for one in self.panels("timeseries", "table", "heatmap", "stat"):
            with self.subTest(one["title"]):
                self.assertEqual(faults(one, text_of(one, [[] for _ in one["targets"]], 0, 10)), [])

    def test_a_series_that_has_ended_reads_as_a_dash(self):
        for one in self.panels("timeseries"):
            with self.subTest(one["title"]):
                legends = [re.findall(r"{{(\w+)}}", target["legendFormat"]) for target in one["targets"]]
                results = [[{"metric": {label: label for label in labels}, "values": [[5, "1"]]}] for labels in legends]
                items = text_of(one, results, 0, 10).items
                self.assertEqual([(item.texts[0], item.gaps) for item in items], [("-", ["-"])] * len(results))

    def test_an_empty_cell_reads_as_a_dash(self):
        for one in self.panels("table"):
            with self.subTest(one["title"]):
                rows = [{"metric": labels, "value": [0, "1"]} for labels in ({"store": "s"}, {})]
                text = text_of(one, [rows for _ in one["targets"]], 0, 0)
                self.assertEqual((text.by_name()["store"], faults(one, text)), (["s", "-"], []))

    def test_timelines_name_their_states(self):
        for board, title, states in [
            ("system-overview", "Findings over time", {-1: "None reported", 1: "warning", 2: "critical"}),
            ("system-overview", "Alerts over time", {-1: "None reported", 1: "warning", 2: "page"}),
            ("cluster", "Node status", {-1: "No data", 0: "down", 1: "up"}),
            ("cluster", "Cluster health", {-1: "No cluster data", 0: "unhealthy", 1: "healthy"}),
            ("cluster", "Raft leader", {-1: "No cluster data", 0: "follower", 1: "leader"}),
            ("capacity-planning", "Memory pressure level", {0: "normal", 1: "elevated", 2: "high", 3: "critical"}),
        ]:
            with self.subTest(title):
                values = [[time, str(value)] for time, value in enumerate(states)]
                (bar,) = text_of(panel(board, title), [[{"metric": {}, "values": values}]], 0, 10).items
                self.assertEqual(bar.texts, list(states.values()))
                self.assertEqual(len(set(bar.colours)), len(states))


if __name__ == "__main__":
    unittest.main()
