#!/usr/bin/env python3
"""Builds the manual as a site with search, in target/manual. Needs mdBook 0.5.

The lists in docs/README.md become the navigation, and must name every page under docs/.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
INDEX = DOCS / "README.md"
ENTRY = re.compile(r"^ *- \[[^\]]+\]\(([^)]+)\)", re.MULTILINE)
RELATIVE_LINK = re.compile(r"(?<!!)\[([^\[\]]+)\]\(([\w./-]+)(#[\w-]+)?\)")


def listed_pages() -> dict[Path, Path]:
    """Maps each page that the index lists to its path in the site."""
    pages = {INDEX: Path("index.md")}
    for link in ENTRY.findall(INDEX.read_text()):
        page = (DOCS / link).resolve()
        # SECURITY.md and docs/security.md would collide on a case-insensitive file system.
        pages[page] = page.relative_to(DOCS) if page.is_relative_to(DOCS) else "project" / page.relative_to(ROOT)
    return pages


def with_site_links(page: Path, pages: dict[Path, Path]) -> str:
    """Returns a page's text for the site. A link to a source file becomes that file's path."""

    def rewrite(link: re.Match[str]) -> str:
        text, file, anchor = link.groups("")
        target = (page.parent / file).resolve()
        if target in pages:
            return f"[{text}]({os.path.relpath(pages[target], pages[page].parent)}{anchor})"
        path = f"`{target.relative_to(ROOT)}`"
        return path if text.startswith("`") else f"{text} ({path})"

    return RELATIVE_LINK.sub(rewrite, page.read_text())


def summary(index: str) -> str:
    """Converts the index to mdBook's SUMMARY.md."""
    lines = ["# Summary", "", "[Introduction](index.md)"]
    for line in index.splitlines():
        if line.startswith("## "):
            lines += ["", line[1:], ""]
        elif entry := ENTRY.match(line):
            lines.append(entry[0])
    return "\n".join(lines) + "\n"


def build(pages: dict[Path, Path], output: Path) -> int:
    """Runs mdBook on a copy of the pages, and returns its exit status."""
    with tempfile.TemporaryDirectory(prefix="hypercache-manual-") as book:
        source = Path(book) / "src"
        shutil.copytree(DOCS / "images", source / "images")
        for name in ("book.toml", "book.css"):
            shutil.copy(DOCS / name, book)
        for page, path in pages.items():
            (source / path).parent.mkdir(parents=True, exist_ok=True)
            (source / path).write_text(with_site_links(page, pages))
        (source / "SUMMARY.md").write_text(summary(with_site_links(INDEX, pages)))
        return subprocess.run(["mdbook", "build", book, "--dest-dir", output], check=False).returncode


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only check that the index lists every page")
    arguments = parser.parse_args()
    pages = listed_pages()
    if unlisted := sorted(str(page.relative_to(ROOT)) for page in DOCS.rglob("*.md") if page not in pages):
        sys.exit(f"error: docs/README.md does not list {', '.join(unlisted)}")
    if missing := [str(page) for page in pages if not page.is_file()]:
        sys.exit(f"error: docs/README.md lists pages that do not exist: {', '.join(missing)}")
    if arguments.check:
        return 0
    if shutil.which("mdbook") is None:
        sys.exit("error: mdbook is not installed; run `cargo install --locked mdbook`")
    return build(pages, ROOT / "target/manual")


if __name__ == "__main__":
    sys.exit(main())
