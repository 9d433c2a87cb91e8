"""MkDocs hooks that let the manual's pages stay as a Git host renders them.

The pages link to files outside docs/, which MkDocs does not see, and indent their lists as CommonMark does.
"""

import json
import logging
import os
import re
from pathlib import Path

from markdown_it import MarkdownIt
from mkdocs.structure.files import File, InclusionLevel

DOCS = Path(__file__).resolve().parents[1]
ROOT = DOCS.parent
IMAGES = {".png", ".svg", ".webp"}
# A code block, a code span, or the path of a relative link.
LINK = re.compile(r"(`+).+?\1|(?<=\]\()(?P<path>[^:#)\s]+)(?=[#)])", re.DOTALL)

commonmark = MarkdownIt("commonmark").enable("table")
log = logging.getLogger("mkdocs.hooks")


def on_files(files, config):
    """Add each file of the repository that the manual links to, directly or through other pages."""
    pending = [(DOCS / file.src_uri, file) for file in files.documentation_pages()]

    def follow(match, source):
        if not match["path"]:
            return match[0]
        target = (source.parent / match["path"]).resolve()
        if not target.exists() or not target.is_relative_to(ROOT):
            return match[0]  # MkDocs reports it
        if (target / "README.md").exists():
            target /= "README.md"
        uri = uri_of(target)
        if not files.get_file_from_path(uri):
            file = File.generated(config, uri, content=content_of(target), inclusion=InclusionLevel.NOT_IN_NAV)
            files.append(file)
            if target.suffix == ".md":
                pending.append((target, file))
        return os.path.relpath(uri, Path(uri_of(source)).parent)

    while pending:
        source, file = pending.pop()
        file.content_string = LINK.sub(lambda match, source=source: follow(match, source), file.content_string)


def uri_of(path):
    """Return the name under which MkDocs knows a file or directory of the repository."""
    if path.is_file() and path.is_relative_to(DOCS) and path.suffix in {".md", ".yaml", *IMAGES}:
        return path.relative_to(DOCS).as_posix()
    uri = f"repository/{path.relative_to(ROOT).as_posix()}".replace("/.", "/dot-")  # web servers hide dotfiles
    return uri if path.suffix in {".md", *IMAGES} else f"{uri}.md"


def content_of(path):
    """Return a page or an image as it is, and a page that shows any other file or directory."""
    if path.suffix in {".md", *IMAGES}:
        return path.read_bytes()
    text = "\n".join(sorted(os.listdir(path))) if path.is_dir() else path.read_text("utf-8")
    header = f"---\nsearch: {{exclude: true}}\n---\n# `{path.relative_to(ROOT)}`"
    return f"{header}\n\n``````{path.suffix[1:]}\n{text}\n``````\n"


def on_page_markdown(markdown, page, config, files):
    """Adapt the page to Python-Markdown: no escaped | in code, and lists indented by 4."""
    lines = markdown.split("\n")
    tokens = commonmark.parse(markdown)
    for row in (token.map[0] for token in tokens if token.type == "tr_open"):
        lines[row] = re.sub(r"`.+?`", lambda code: code[0].replace(r"\|", "|"), lines[row])
    items = [token for token in tokens if token.type == "list_item_open"]
    for item in items:
        first, end = item.map
        padding = " " * (4 - len(f"{item.info}{item.markup} "))
        lines[first + 1 : end] = [line and padding + line for line in lines[first + 1 : end]]
    for item in items:  # it also overlooks an item that directly follows a paragraph
        lines[item.map[0]] = "\n" + lines[item.map[0]]
    return "\n".join(lines)


def on_page_content(html, page, config, files):
    """Fail the build if the site shows other lists, tables or code blocks than a Git host does."""
    blocks = re.compile(r"<(/?(?:ol|ul|li|pre|tr))\b")
    if blocks.findall(html) != blocks.findall(commonmark.render(page.file.content_string)):
        log.warning("%s: a list, table or code block is misread; put blank lines around it", page.file.src_uri)


def on_post_build(config):
    """Rank the entries of the search index."""
    path = Path(config.site_dir, "search/search_index.json")
    index = json.loads(path.read_bytes())
    titles = {entry["location"]: entry["title"] for entry in index["docs"]}
    pages_with_sections = {location.partition("#")[0] for location in titles if "#" in location}
    for entry in index["docs"]:
        entry["boost"] = 1
        if entry["title"].endswith("?"):
            entry["boost"] = 1.5  # such a section exists to answer a search
        if "#" in entry["location"]:
            entry["title"] += f" ({titles[entry['location'].partition('#')[0]]})"  # many guides have "Errors"
        elif entry["location"] in pages_with_sections:
            entry["boost"] = 0.4  # the theme would rank a page's introduction above the section with the answer
        # The theme ignores length, so a long section would win just by having more of a query's words.
        entry["boost"] *= max(len(entry["text"].split()), 50) ** -0.2
        for prefix, boost in config.extra["search_boost"].items():
            if entry["location"].startswith(prefix):
                entry["boost"] *= boost
    path.write_text(json.dumps(index))
