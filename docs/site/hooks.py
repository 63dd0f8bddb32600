"""These hooks of MkDocs make a site of pages that are written for GitHub.

A page may link to any file or folder of the repository. Each such target is added to the site
below `repository/`: a picture as it is, a text file as a page with its code, and a folder as a page
that lists its files. A link without a target stays as it is, so that MkDocs reports it.
"""

from __future__ import annotations

import logging
import os
import re
import subprocess
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

DOCS = Path(__file__).resolve().parents[1]
ROOT = DOCS.parent

FENCED = re.compile(r"(^```.*?^```$)", re.MULTILINE | re.DOTALL)
LINK = re.compile(r"(?<=\]\()(?![a-z]+:|/)([^)\s#]+)(?=[#)])")
PICTURES = {".svg", ".png", ".gif", ".jpg"}
LANGUAGES = {".mjs": "js", ".jsonl": "json", ".mod": "text", ".sum": "text", "": "text"}
"""For the endings that are not the name of a language."""

BOOSTS = {"start": 2.0, "guides": 2.0, "reference": 1.0, "internals": 0.5}
GENERATED_BOOST = 0.5
"""The search prefers a guide to the long lists in which the same word stands."""

_anchors: Counter[str] = Counter()
"""The anchors of the page that is being rendered."""


def on_config(config: MkDocsConfig) -> None:
    config.mdx_configs["toc"]["slugify"] = _anchor


def _anchor(heading: str, _: str) -> str:
    """The anchor that GitHub gives a heading."""
    anchor = re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
    earlier = _anchors[anchor]
    _anchors[anchor] += 1
    return f"{anchor}-{earlier}" if earlier else anchor


def on_files(files: Files, config: MkDocsConfig) -> None:
    def linked(source: Path, text: str) -> str:
        """The text of a page with the links of the site. Adds their targets."""

        def replace(link: re.Match[str]) -> str:
            target = (source.parent / link[0]).resolve()
            if not target.exists() or not target.is_relative_to(ROOT):
                return link[0]
            add(target)
            return os.path.relpath(_address(target), _address(source).parent)

        return _in_prose(text, lambda prose: LINK.sub(replace, prose))

    def add(path: Path) -> None:
        address = str(_address(path))
        if _is_page(path) or files.get_file_from_path(address):
            return
        file = File.generated(config, address, content="", inclusion=InclusionLevel.NOT_IN_NAV)
        files.append(file)
        if path.suffix in PICTURES:
            file.content_bytes = path.read_bytes()
        elif path.is_dir():
            file.content_string = linked(path / "index.md", _listing(path))
        elif path.suffix == ".md":
            file.content_string = linked(path, path.read_text("utf-8"))
        else:
            language = LANGUAGES.get(path.suffix, path.suffix[1:])
            code = path.read_text("utf-8").rstrip("\n")
            file.content_string = f"# `{path.relative_to(ROOT)}`\n\n~~~~{language}\n{code}\n~~~~\n"

    for page in files.documentation_pages():
        page.content_string = linked(DOCS / page.src_uri, page.content_string)


def _is_page(path: Path) -> bool:
    return path.is_relative_to(DOCS) and path.suffix == ".md"


def _address(path: Path) -> Path:
    """Where a file or folder of the repository stands among the pages."""
    if _is_page(path):
        return path.relative_to(DOCS)
    # MkDocs leaves out names that begin with a dot.
    parts = (re.sub(r"^\.", "dot-", part) for part in path.relative_to(ROOT).parts)
    address = Path("repository", *parts)
    if path.is_dir():
        return address / "index.md"
    # Also README.md gets the further ending, or MkDocs would take it for the index of its folder.
    return address if path.suffix in PICTURES else Path(f"{address}.md")


def _listing(folder: Path) -> str:
    """A page with the files of a folder. Git knows which of them only a build has left there."""
    listed = subprocess.run(
        ["git", "ls-files", "-z"], cwd=folder, capture_output=True, text=True, check=False
    )
    if listed.returncode != 0:
        logging.getLogger("mkdocs.hooks").warning("git cannot list %s: %s", folder, listed.stderr)
    links = "".join(f"- [`{name}`]({name})\n" for name in listed.stdout.split("\0") if name)
    return f"# `{folder.relative_to(ROOT)}`\n\n{links}"


def _in_prose(text: str, change: Callable[[str], str]) -> str:
    """Apply `change` to all text outside of fenced blocks."""
    parts = FENCED.split(text)
    parts[::2] = map(change, parts[::2])
    return "".join(parts)


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    _anchors.clear()
    part = page.file.src_uri.partition("/")[0]
    if part == "repository":
        page.meta["search"] = {"exclude": True}
        return _adapted(markdown) if page.file.src_uri.endswith(".md.md") else markdown
    is_generated = markdown.startswith("<!-- generated -->")
    page.meta["search"] = {"boost": GENERATED_BOOST if is_generated else BOOSTS.get(part, 0.5)}
    return _adapted(markdown)


def _adapted(markdown: str) -> str:
    """Rewrite what GitHub's Markdown understands and that of MkDocs does not."""
    markdown = re.sub(r"^(```\w+) .*", r"\1", markdown, flags=re.MULTILINE)  # "sh no-run"
    return _in_prose(markdown, _adapted_prose)


def _adapted_prose(prose: str) -> str:
    lines = []
    for line in prose.split("\n"):
        if line.startswith("|"):  # only GitHub needs `\|` for a bar in the code of a table
            line = re.sub(r"`[^`]+`", lambda code: code[0].replace("\\|", "|"), line)
        elif re.fullmatch(r"<!--.*-->", line):  # it would become a row of the table above it
            line = ""
        lines.append(re.sub(r"^ {2,3}(?=- |\d+\. )", "    ", line))  # a list in a list
    return "\n".join(lines)
