#!/usr/bin/env python3
"""Checks the fields in log lines, dashboard queries and documented queries against the index template.

Needs nothing but Python's standard library. Exits with 1 if a field is missing or has another type.
"""

import argparse
import json
import pathlib
import re
import sys
import urllib.parse

from check_dashboards import panels_of

ROOT = pathlib.Path(__file__).resolve().parents[2]
TEMPLATE = ROOT / "elasticsearch/component-templates/hypercache@mappings.json"
PAGE = ROOT / "docs/reference/logs.md"
# What JSON has for each type of the template.
TYPES = {"long": int, "double": (int, float), "boolean": bool, "date_nanos": str, "keyword": str, "match_only_text": str}
# What is quoted, and Grafana's variables, which become that.
QUOTED = re.compile(r'"(?:[^"\\]|\\.)*"|\$\{[^}]*\}')
FIELD = re.compile(r"([@A-Za-z_][\w.@]*):")
# Queries of Elasticsearch whose keys are fields.
BY_FIELD = {"term", "terms", "match", "match_phrase", "range", "prefix", "wildcard"}
FENCE = re.compile(r"```sh\n(.*?)```", re.S)


def template():
    """Each field with its type, by its dotted name."""
    def walk(properties, path):
        for name, one in properties.items():
            if "type" in one:
                yield path + name, one["type"]
            yield from walk(one.get("properties", {}), f"{path}{name}.")

    mappings = json.loads(TEMPLATE.read_text(encoding="utf-8"))["template"]["mappings"]
    return dict(walk(mappings["properties"], ""))


def fields_of_lucene(query):
    """The fields of a query such as `level:ERROR AND trace.id:"…"`."""
    return set(FIELD.findall(QUOTED.sub('""', query)))


def fields_of_search(body):
    """The fields of a search in JSON."""
    if isinstance(body, list):
        return set().union(*map(fields_of_search, body))
    if not isinstance(body, dict):
        return set()
    found = set()
    for key, value in body.items():
        if key == "field":
            found.add(value)
        elif key in BY_FIELD and "field" not in value:
            found |= set(value)
        elif key == "sort":
            found |= {name for one in value for name in ([one] if isinstance(one, str) else one)}
        elif key in ("_source", "fields"):
            found |= set(value)
        elif key == "query" and isinstance(value, str):
            found |= fields_of_lucene(value)
        else:
            found |= fields_of_search(value)
    return found


def fields_of_page(text):
    """(example, its fields) of each search in a document: `q=` in the address, or a body in JSON."""
    for block in FENCE.findall(text):
        for address in re.findall(r"[?&]q=([^'&\s]+)", block):
            yield address, fields_of_lucene(urllib.parse.unquote_plus(address))
        for query in re.findall(r"--data-urlencode 'q=([^']+)'", block):
            yield query, fields_of_lucene(query)
        for body in re.findall(r"-d '(\{.*?\})'", block, re.S):
            yield body, fields_of_search(json.loads(body))


def fields_of_dashboard(board):
    """(panel, its fields) of each query to Elasticsearch, those behind links among them."""
    for panel in panels_of(board["panels"]):
        for target in panel.get("targets", []):
            if target["datasource"]["type"] == "elasticsearch":
                yield panel["title"], fields_of_search({name: target[name] for name in ("query", "metrics", "bucketAggs")})
        for link in panel.get("links", []) + panel.get("fieldConfig", {}).get("defaults", {}).get("links", []):
            panes = urllib.parse.parse_qs(urllib.parse.urlsplit(link["url"]).query).get("panes", ["{}"])
            for pane in json.loads(panes[0]).values():
                if pane["queries"][0]["datasource"]["type"] == "elasticsearch":
                    yield f"{panel['title']}, link {link['title']}", fields_of_search(pane["queries"])


def unknown_fields():
    """What queries ask for and the template does not have."""
    known = set(template())
    asked = [("docs/reference/logs.md: " + example, fields) for example, fields in fields_of_page(PAGE.read_text(encoding="utf-8"))]
    for path in sorted((ROOT / "grafana/dashboards").glob("*.json")):
        board = json.loads(path.read_text(encoding="utf-8"))
        asked += [(f"{path.name}: {where}", fields) for where, fields in fields_of_dashboard(board)]
    return [f"{where}: unknown field {name}" for where, fields in asked for name in sorted(fields - known)]


def faults_of_lines(paths):
    """Fields that lines of the log have and the template has not, or has with another type; each told once."""
    known, found = template(), set()
    for path in paths:
        # The last line may be on its way.
        whole, _, _ = path.read_text(encoding="utf-8").rpartition("\n")
        for number, text in enumerate(whole.splitlines(), 1):
            for name, value in json.loads(text).items():
                values = value if isinstance(value, list) else [value]
                if known.get(name) == "alias" or not all(fits(known.get(name), one) for one in values):
                    found.add((name, f"{path.name}:{number}: {name} is {value!r}, but its template type is {known.get(name)}"))
                    known[name] = "any"
    return [text for _, text in sorted(found)]


def fits(kind, value):
    if kind == "any":
        return True
    return isinstance(value, TYPES.get(kind, ())) and (kind == "boolean" or not isinstance(value, bool))


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n", maxsplit=1)[0])
    parser.add_argument("lines", nargs="*", type=pathlib.Path, metavar="FILE", help="node log files to check as well")
    faults = unknown_fields() + faults_of_lines(parser.parse_args().lines)
    for fault in faults:
        print(f"FAIL  {fault}")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
