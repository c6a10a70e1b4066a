#!/usr/bin/env python3
"""Holds the dashboards to the types that Grafana publishes for them, in the version that the compose file runs.

Fields and options that there are not, and values that a field cannot have, are errors of the TypeScript compiler. Needs node and npm.
The compiler also checks the type annotations of panel_text.js.
"""

import json
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

from dashboard_text import ROOT, SOURCE, install

PANELS = {
    "heatmap": "heatmap", "logs": "logs", "nodeGraph": "nodegraph", "stat": "stat", "state-timeline": "statetimeline",
    "table": "table", "timeseries": "timeseries",
}
# The package has no types for queries to Prometheus, which are asked one by one instead (check_dashboards.py).
QUERIES = {"elasticsearch": "elasticsearch", "tempo": "tempo"}
# What a data source adds to an annotation is not in the types.
ANNOTATION_OF_PROMETHEUS = {"expr", "step", "tagKeys", "titleFormat", "textFormat"}
HEAD = """import type { Dashboard, RowPanel } from '@grafana/schema';
%s
// What JSON has of a type: everything may be left out, and an enumeration is one of its values.
type Json<T> = T extends string ? `${T}` : T extends (infer U)[] ? Json<U>[] : T extends object ? { [K in keyof T]?: Json<T[K]> } : T;
"""


def part_of(kind, group, name):
    """The import of a panel's or a query's types."""
    return f"import type * as {group}_{name} from '@grafana/schema/dist/types/raw/composable/{name}/{kind}/x/types.gen';"


def without(one, names):
    return {name: value for name, value in one.items() if name not in names}


def source(board):
    """The dashboard as a program that compiles if it is one."""
    imports = [part_of("panelcfg", "panel", name) for name in sorted(set(PANELS.values()))]
    imports += [part_of("dataquery", "query", name) for name in sorted(set(QUERIES.values()))]
    common = {**board, "annotations": {"list": [without(one, ANNOTATION_OF_PROMETHEUS) for one in board["annotations"]["list"]]}}
    lines = [HEAD % "\n".join(imports), f"export const board: Json<Dashboard> = {json.dumps(common)};"]
    for number, panel in enumerate(board["panels"] + [one for row in board["panels"] for one in row.get("panels", [])]):
        if panel["type"] == "row":
            lines.append(f"export const row{number}: Json<RowPanel> = {json.dumps(panel)};")
            continue
        types = f"panel_{PANELS[panel['type']]}"
        custom = panel.get("fieldConfig", {}).get("defaults", {}).get("custom", {})
        lines.append(f"export const options{number}: Json<{types}.Options> = {json.dumps(panel.get('options', {}))};")
        if custom:
            lines.append(f"export const custom{number}: Json<{types}.FieldConfig> = {json.dumps(custom)};")
        for target in panel.get("targets", []):
            if name := QUERIES.get(target["datasource"]["type"]):
                kind = {"elasticsearch": "ElasticsearchDataQuery", "tempo": "TempoQuery"}[name]
                lines.append(f"export const query{number}{target['refId']}: Json<query_{name}.{kind}> = {json.dumps(target)};")
    return "\n".join(lines) + "\n"


def main():
    version = re.search(r"grafana/grafana:([\d.]+)", (ROOT / "docker-compose.logging.yml").read_text(encoding="utf-8"))[1]
    packages = json.loads((SOURCE / "package.json").read_text(encoding="utf-8"))["dependencies"]
    if {packages["@grafana/data"], packages["@grafana/schema"]} != {version}:
        sys.exit(f"error: the compose file runs Grafana {version}; update the packages in scripts/ci/grafana to that version")
    installed = install()
    # The compiler looks for packages in the parent directories of a file.
    with tempfile.TemporaryDirectory(dir=installed) as name:
        folder = pathlib.Path(name)
        shutil.copy(SOURCE / "panel_text.js", folder)
        for path in sorted((ROOT / "grafana/dashboards").glob("*.json")):
            (folder / f"{path.stem}.ts").write_text(source(json.loads(path.read_text(encoding="utf-8"))), encoding="utf-8")
        options = ["--noEmit", "--strict", "--skipLibCheck", "--module", "esnext", "--moduleResolution", "bundler"]
        # @grafana/schema does not export the types of panels and queries.
        options += ["--resolvePackageJsonExports", "false"]
        options += ["--allowJs", "--checkJs", "--target", "es2022", "--types", "node"]
        files = sorted(path.name for path in folder.iterdir())
        return subprocess.run([installed / "node_modules/.bin/tsc", *options, *files], cwd=folder, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
