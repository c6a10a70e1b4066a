#!/usr/bin/env python3
"""Holds the dashboards to the types that Grafana publishes for them, in the major version that the compose file runs.

Fields and options that there are not, and values that a field cannot have, are errors of the TypeScript compiler. Needs node and npm.
The compiler also checks the type annotations of the browser suite.
"""

import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
SOURCE = ROOT / "scripts/ci/grafana"
PANELS = {
    "heatmap": "heatmap", "nodeGraph": "nodegraph", "stat": "stat", "state-timeline": "statetimeline",
    "table": "table", "timeseries": "timeseries",
}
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
    return "\n".join(lines) + "\n"


def main():
    version = re.search(r"grafana/grafana:([\d.]+)", (ROOT / "docker-compose.logging.yml").read_text(encoding="utf-8"))[1]
    packages = json.loads((SOURCE / "package.json").read_text(encoding="utf-8"))["dependencies"]
    if packages["@grafana/schema"].split(".")[0] != version.split(".")[0]:
        sys.exit(f"error: the compose file runs Grafana {version}; update the packages in scripts/ci/grafana to that version")
    installed = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "grafana").resolve()
    script = 'source scripts/ci/install-libraries.sh; install_node "$@"'
    subprocess.run(["bash", "-ec", script, "bash", SOURCE, installed], cwd=ROOT, check=True)
    # The compiler looks for packages in the parent directories of a file.
    with tempfile.TemporaryDirectory(dir=installed) as name:
        folder = pathlib.Path(name)
        for path in SOURCE.glob("*.js"):
            shutil.copy(path, folder)
        for path in sorted((ROOT / "grafana/dashboards").glob("*.json")):
            (folder / f"{path.stem}.ts").write_text(source(json.loads(path.read_text(encoding="utf-8"))), encoding="utf-8")
        options = ["--noEmit", "--strict", "--skipLibCheck", "--module", "esnext", "--moduleResolution", "bundler"]
        # @grafana/schema does not export the types of panels and queries.
        options += ["--resolvePackageJsonExports", "false"]
        options += ["--allowJs", "--checkJs", "--target", "esnext", "--types", "node"]
        files = sorted(path.name for path in folder.iterdir())
        return subprocess.run([installed / "node_modules/.bin/tsc", *options, *files], cwd=folder, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
