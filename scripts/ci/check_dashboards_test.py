"""Tests of the dashboard checker, and of what Grafana asks of the dashboard files. Run: python3 scripts/ci/check_dashboards_test.py"""

import json
import pathlib
import re
import subprocess
import sys
import unittest

import check_dashboards

ROOT = pathlib.Path(__file__).resolve().parents[2]
FOLDER = ROOT / "grafana" / "dashboards"


class Substitution(unittest.TestCase):
    def test_intervals_and_variables_become_what_grafana_sends(self):
        filled = check_dashboards.substitute(
            'sum(rate(x_total{node=~"$node",store=~"${store}"}[$__rate_interval])) + increase(y[$__range])',
            {"node": ["node-1", "node-2"], "store": ["a.b"]},
            180,
        )
        self.assertEqual(
            filled, 'sum(rate(x_total{node=~"(node\\\\-1|node\\\\-2)",store=~"(a\\\\.b)"}[30s])) + increase(y[180s])'
        )

    def test_a_longer_name_is_another_variable(self):
        self.assertEqual(check_dashboards.substitute('{node="$nodes"}', {"node": ["a"]}, 1), '{node="$nodes"}')


class MetricNames(unittest.TestCase):
    def test_names_are_found_and_labels_functions_and_strings_are_not(self):
        names = check_dashboards.metric_names(
            'sum by (process_id) (rate(hypercache_x_total{a="hypercache_no"}[1m])) / up{job="up"} or node:hypercache_y:ratio > 0'
        )
        self.assertLessEqual({"hypercache_x_total", "up", "node:hypercache_y:ratio"}, names)
        self.assertNotIn("hypercache_no", names)


class Queries(unittest.TestCase):
    def test_panels_in_collapsed_rows_count_and_hidden_and_foreign_queries_do_not(self):
        prometheus, tempo = {"type": "prometheus", "uid": "p"}, {"type": "tempo", "uid": "t"}
        board = {
            "panels": [
                {"type": "row", "panels": [{"title": "in", "datasource": prometheus, "targets": [{"refId": "A", "expr": "a"}]}]},
                {"title": "out", "targets": [{"refId": "A", "expr": "b", "datasource": prometheus, "hide": True}]},
                {"title": "traces", "datasource": tempo, "targets": [{"refId": "A", "query": "{}"}]},
            ]
        }
        self.assertEqual(list(check_dashboards.queries_of(board)), [("in", "A", "a")])


class DashboardFiles(unittest.TestCase):
    def boards(self):
        files = sorted(FOLDER.glob("*.json"))
        self.assertTrue(files)
        for path in files:
            with self.subTest(path.name):
                yield json.loads(path.read_text(encoding="utf-8"))

    def test_they_are_classic_with_a_fixed_uid_and_data_sources_that_are_chosen(self):
        for board in self.boards():
            self.assertRegex(board["uid"], r"^hc-[a-z]+$")
            self.assertIn(board["schemaVersion"], range(39, 42))
            choices = [variable for variable in board["templating"]["list"] if variable["type"] == "datasource"]
            chosen = {variable["query"]: f"${{{variable['name']}}}" for variable in choices}
            for panel in check_dashboards.panels_of(board["panels"]):
                for source in [panel["datasource"]] + [target["datasource"] for target in panel.get("targets", [])]:
                    self.assertEqual((chosen | {"datasource": "grafana"}).get(source["type"]), source["uid"], panel["title"])

    def test_panel_ids_are_unique_and_panels_do_not_overlap(self):
        for board in self.boards():
            rows = [panel for panel in board["panels"] if panel["type"] == "row"]
            ids = [panel["id"] for panel in [*rows, *check_dashboards.panels_of(board["panels"])]]
            self.assertEqual(len(ids), len(set(ids)))
            for section in [board["panels"], *([row, *row["panels"]] for row in rows)]:
                cells = set()
                for panel in section:
                    place = panel["gridPos"]
                    self.assertLessEqual(place["x"] + place["w"], 24, panel["title"])
                    for x in range(place["x"], place["x"] + place["w"]):
                        for y in range(place["y"], place["y"] + place["h"]):
                            self.assertNotIn((x, y), cells, panel["title"])
                            cells.add((x, y))

    def test_few_panels_are_open_and_the_rest_are_in_collapsed_rows(self):
        for board in self.boards():
            rows = [panel for panel in board["panels"] if panel["type"] == "row"]
            self.assertTrue(all(row["collapsed"] and row["panels"] for row in rows), board["title"])
            shown = [panel["title"] for panel in board["panels"] if panel["type"] not in ("row", "stat")]
            self.assertIn(len(shown), range(1, 8), f"{board['title']}: {shown}")

    def test_there_are_at_most_150_panels_and_no_graph_is_narrow_or_shows_a_last_value(self):
        panels = [panel for board in self.boards() for panel in check_dashboards.panels_of(board["panels"])]
        self.assertLessEqual(len(panels), 150)
        for panel in panels:
            if panel["type"] != "stat":
                self.assertGreaterEqual(panel["gridPos"]["w"], 12, panel["title"])
            self.assertFalse(panel["options"].get("legend", {}).get("calcs"), panel["title"])

    def test_only_the_overview_repeats_a_panel(self):
        seen = {}
        for board in self.boards():
            for panel in check_dashboards.panels_of(board["panels"] if board["uid"] != "hc-overview" else []):
                asked = [[target.get(part) for part in ("expr", "query", "queryType", "bucketAggs")] for target in panel["targets"]]
                where = f"{board['title']} / {panel['title']}"
                self.assertEqual(seen.setdefault(json.dumps(asked), where), where)

    def test_they_are_what_their_descriptions_say(self):
        script = "import json, runpy; print(json.dumps(dict(runpy.run_path('__main__.py')['files']())))"
        written = json.loads(subprocess.check_output([sys.executable, "-B", "-c", script], cwd=ROOT / "grafana" / "boards"))
        self.assertEqual({path.name for path in FOLDER.glob("*.json")}, set(written))
        for name, text in written.items():
            self.assertTrue((FOLDER / name).read_text(encoding="utf-8") == text, f"{name} differs: run python3 grafana/boards")

    def test_links_lead_to_dashboards_that_there_are(self):
        boards = list(self.boards())
        known = {board["uid"] for board in boards}
        for board in boards:
            self.assertLessEqual(set(re.findall(r"/d/(hc-[a-z]+)", json.dumps(board))), known, board["title"])

    def test_no_query_or_link_can_take_text_that_applications_choose(self):
        labels = "prefix|queue|client|user|library|culprit"
        for board in self.boards():
            for variable in board["templating"]["list"]:
                self.assertNotRegex(json.dumps(variable["query"]), rf"\b({labels})\)", board["title"])
            for panel in check_dashboards.panels_of(board["panels"]):
                if any(re.search(rf"by \([^)]*\b({labels})\b", target.get("expr", "")) for target in panel["targets"]):
                    used = set(re.findall(r"\$\{(__(?:field|series|data|value)[^}]*)\}", json.dumps(panel)))
                    self.assertLessEqual(used, {"__field.labels.store", "__field.labels.node", "__data.fields.url:raw"}, panel["title"])


class Alerts(unittest.TestCase):
    """Where an alert sends whoever it calls."""

    def annotations(self, name):
        for path in sorted((ROOT / "prometheus" / "rules").glob("*.yml")):
            yield from re.findall(rf"^ +{name}: \"?([^\"\n]+)", path.read_text(encoding="utf-8"), re.M)

    def test_each_names_a_dashboard_and_says_what_to_do(self):
        count = len(list(self.annotations("- alert")))
        self.assertGreater(count, 0)
        self.assertEqual([len(list(self.annotations(name))) for name in ("summary", "description", "dashboard")], [count] * 3)
        known = {json.loads(path.read_text(encoding="utf-8"))["uid"] for path in FOLDER.glob("*.json")}
        self.assertLessEqual({re.search(r"/d/([\w-]+)", url)[1] for url in self.annotations("dashboard")}, known)

    def test_each_runbook_is_on_the_dashboard_that_it_links_to(self):
        alert = json.loads((FOLDER / "runbooks.json").read_text(encoding="utf-8"))["templating"]["list"][0]
        links = {f"http://localhost:3000/d/hc-runbooks?var-alert={name}" for name in alert["query"].split(",")[1:]}
        self.assertEqual(set(self.annotations("runbook")), links)


if __name__ == "__main__":
    unittest.main()
