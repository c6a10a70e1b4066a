#!/usr/bin/env python3
"""Indexes log files in OpenSearch and runs every log query from the dashboards and the docs.

Exits with 1 if a line is refused, or if a query is wrong or finds nothing. Needs curl, Maven and a Java runtime.
"""

import argparse
import json
import pathlib
import re
import subprocess
import sys

import check_log_fields
from check_dashboards import MAY_BE_EMPTY, panels_of
from search_node import SearchNode

# Of each file, the newest.
LINES_MAX = 20_000
# One command of an example; what is quoted may go over several lines.
COMMAND = re.compile(r"^curl (?:'[^']*'|[^'\n])*", re.M)


def examples(lines):
    """The searches of the documents, with names and values that these lines have."""
    def any_of(field):
        return next((line[field] for line in lines if field in line), "nothing")

    known = {
        "node-1": any_of("service.node.name"), "4bf92f3577b34da6a3ce929d0e0e4736": any_of("trace.id"), "user:1": any_of("hypercache.key.text"),
    }
    text = "\n".join(check_log_fields.FENCE.findall(check_log_fields.PAGE.read_text(encoding="utf-8")))
    for command in COMMAND.findall(text):
        for name, value in known.items():
            command = command.replace(name, value)
        yield command


def faults_of_examples(node, lines):
    for command in examples(lines):
        here = command.replace("localhost:9200", node.url)
        answer = json.loads(subprocess.run(["bash", "-c", here], capture_output=True, text=True, check=True).stdout)
        if "error" in answer:
            yield f"docs/reference/logs.md: {answer['error']['reason']}: {command}"
        elif not answer["hits"]["total"]["value"]:
            yield f"docs/reference/logs.md: no results: {command}"


def search(target, variables):
    """What Grafana asks for a panel's query, without the range of time."""
    query = target["query"]
    for name, values in variables.items():
        query = query.replace(f"${{{name}:regex}}", "(" + "|".join(map(re.escape, sorted(values))) + ")")
    asked = {"query": {"query_string": {"query": query, "analyze_wildcard": True}}}
    inner = asked
    for group in target["bucketAggs"]:
        rules = {"field": group["field"]}
        if group["type"] == "date_histogram":
            rules["fixed_interval"] = "1s"
        inner["aggs"] = {"groups": {group["type"]: rules}}
        inner = inner["aggs"]["groups"]
    for metric in target["metrics"]:
        if metric["type"] not in ("count", "raw_data"):
            inner["aggs"] = {"number": {metric["type"]: {"field": metric["field"]}}}
    return asked


def faults_of_dashboards(node, lines):
    variables = {
        "node": {line["service.node.name"] for line in lines},
        "store": {line["hypercache.store"] for line in lines if "hypercache.store" in line},
    }
    for path in sorted((check_log_fields.ROOT / "grafana/dashboards").glob("*.json")):
        for panel in panels_of(json.loads(path.read_text(encoding="utf-8"))["panels"]):
            for target in panel.get("targets", []):
                if target["datasource"]["type"] != "elasticsearch":
                    continue
                answer = node.ask("POST", "logs-*/_search", search(target, variables))
                groups = answer.get("aggregations", {}).get("groups", {"buckets": ["none wanted"]})
                if panel["title"] not in MAY_BE_EMPTY and not (answer["hits"]["total"]["value"] and groups["buckets"]):
                    yield f"{path.name}, {panel['title']}: no results: {target['query']}"


def faults_of(paths):
    """What is wrong with these log files or with a query for their lines."""
    # The last line of a file may be on its way.
    texts = (path.read_text(encoding="utf-8").rpartition("\n")[0].splitlines() for path in paths)
    lines = [json.loads(line) for text in texts for line in text[-LINES_MAX:]]
    with SearchNode() as node:
        return [*node.store(lines), *faults_of_examples(node, lines), *faults_of_dashboards(node, lines)]


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("lines", nargs="+", type=pathlib.Path, metavar="FILE", help="node log files")
    faults = faults_of(parser.parse_args().lines)
    for fault in faults:
        print(f"FAIL  {fault}")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
