"""Shows one section of docs/runbooks.md, so that an alert can link to its runbook wherever Grafana runs."""

import pathlib
import re

from board import board
from tables import table

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs/runbooks.md"
GRAFANA = {"type": "datasource", "uid": "grafana"}


def sections() -> dict[str, str]:
    """Each alert's Markdown, after the page's introduction. Links to other pages of the manual become text."""
    page = re.sub(r"(?s)<!--.*?-->\n", "", PAGE.read_text(encoding="utf-8"))
    page = re.sub(r"\[([^]]+)\]\(#[^)]+\)", r"\1", page)
    page = re.sub(r"\[([^]]+)\]\((?!http)([^)#]+)[^)]*\)", r"\1 (`docs/\2`)", page)
    # Grafana keeps the line breaks within a paragraph.
    page = re.sub(r"(?s)(```.*?```)|(?<=\S)\n *(?![-|#\s]|```|\d\.)", lambda found: found[1] or " ", page)
    introduction, *parts = re.split(r"(?m)^## (\w+)\n", page)
    alerts = {name: f"## {name}\n{text}" for name, text in zip(parts[::2], parts[1::2], strict=True)}
    return {"Introduction": introduction} | alerts


SECTIONS = sections()
FRAME = {
    "schema": {"fields": [{"name": "alert", "type": "string"}, {"name": "text", "type": "string"}]},
    "data": {"values": [list(SECTIONS), list(SECTIONS.values())]},
}
CHOSEN = {"fieldName": "alert", "config": {"id": "equal", "options": {"value": "$alert"}}}
RUNBOOK = table(
    "Runbook",
    "From docs/runbooks.md. The introduction says where to run the commands.",
    [{"refId": "A", "datasource": GRAFANA, "queryType": "snapshot", "snapshot": [FRAME]}],
    {"text": ("text", {"custom.cellOptions": {"type": "markdown", "dynamicHeight": True}})},
    before=[("filterByValue", {"type": "include", "match": "all", "filters": [CHOSEN]})],
    height=20,
    empty="This alert has no runbook",
)
RUNBOOK["options"]["showHeader"] = False
ALERT = {
    "name": "alert",
    "label": "Alert",
    "type": "custom",
    "query": ",".join(SECTIONS),
    "current": {"text": "Introduction", "value": "Introduction"},
}
BOARD = board("hc-runbooks", "Runbooks", "What each alert means, and what to do.", [RUNBOOK], variables=[ALERT])
BOARD |= {"refresh": "", "timepicker": {"hidden": True}, "annotations": {"list": []}}
