#!/usr/bin/env python3
"""Builds the manual as a book. Needs mdBook 0.5 on the PATH.

The pages are written to be read in the repository. mdBook wants them in one folder, and the book
has no source files to link to, so it is built from changed copies.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
CONTENTS = Path("docs/SUMMARY.md")
CODE = r"^ *```.*?^ *```"
# Code comes first, so that nothing in it is taken for a link.
LINK = re.compile(
    CODE + r"|`[^`]*`|\[(?P<text>[^\[\]]+)\]\((?P<file>[^)#:\s]+)(?P<anchor>#[^)]*)?\)",
    re.DOTALL | re.MULTILINE,
)
# A section, or an array or key that a comment describes. The key may be commented out.
TOML_PART = re.compile(
    r"^\n?(?:#.*\n)*?"
    r"(?:\[(?P<section>\w+)\]|#.*\n\[\[(?P<array>\w+)\]\]|#.*\n(?:# )?(?P<key>\w+) = .*)\n",
    re.MULTILINE,
)


def target(page: Path, link: re.Match[str]) -> Path:
    """Return the file that a link names, relative to the repository."""
    path = (ROOT / page.parent / link["file"]).resolve()
    if not path.exists():
        sys.exit(f"{page} links to {link['file']}, which does not exist")
    return path.relative_to(ROOT)


def list_chapters() -> dict[Path, str]:
    """Return the files of the book, with their titles."""
    links = LINK.finditer((ROOT / CONTENTS).read_text("utf-8"))
    chapters = {target(CONTENTS, link): link["text"] for link in links}
    for page in ROOT.glob("docs/**/*.md"):
        if page.relative_to(ROOT) not in {CONTENTS, *chapters}:
            sys.exit(f"{CONTENTS} does not list {page.name}")
    return chapters


def relinked(page: Path, folder: Path, chapters: dict[Path, str]) -> str:
    """Return a page for the book's `folder`. A link that leaves the book becomes a file's name."""

    def change(link: re.Match[str]) -> str:
        if not link["file"] or link["file"].endswith(".png"):
            return link[0]
        text, file = link["text"], target(page, link)
        if file == CONTENTS:
            return f"[{text}]({os.path.relpath('topics.md', folder)})"
        if file not in chapters:
            return text if str(file) in text else f"{text} (`{file}`)"
        return f"[{text}]({os.path.relpath(file.with_suffix('.md'), folder)}{link['anchor'] or ''})"

    return LINK.sub(change, (ROOT / page).read_text("utf-8"))


def listing(file: Path, title: str) -> str:
    """Return a file of settings as a page. Its sections and keys get headings, for the search."""
    fence = f"```{file.suffix[1:]}\n"
    section = ""

    def add_heading(part: re.Match[str]) -> str:
        nonlocal section
        section = part["section"] or part["array"] or section
        heading = f"### `{section}.{part['key']}`" if part["key"] else f"## {section}"
        return f"```\n\n{heading}\n\n{fence}{part[0].lstrip()}"

    text = TOML_PART.sub(add_heading, (ROOT / file).read_text("utf-8"))
    return f"# {title}\n\nThis is `{file}`.\n\n{fence}{text}```\n"


def index(source: Path, chapters: dict[Path, str]) -> str:
    """Return a page that lists the chapters' headings in alphabetical order."""
    lines = set()
    for file, title in chapters.items():
        page = file.with_suffix(".md")
        prose = re.sub(CODE, "", (source / page).read_text("utf-8"), flags=LINK.flags)
        for heading in re.findall(r"^###? (.+)", prose.replace("`", ""), re.MULTILINE):
            anchor = re.sub(r"[^\w-]", "", heading.lower().replace(" ", "-"))
            topic = re.sub(r"^([\d.]+ )?(The |An? )?", "", heading)
            lines.add(f"* [{topic}]({page}#{anchor}) ({title})\n")
    return "# Index\n\n" + "".join(sorted(lines, key=lambda line: (line.lower(), line)))


def collect(source: Path) -> None:
    """Write the book's pages and pictures into `source`."""
    chapters = list_chapters()
    for file, title in chapters.items():
        is_page = file.suffix == ".md"
        text = relinked(file, file.parent, chapters) if is_page else listing(file, title)
        (source / file).parent.mkdir(parents=True, exist_ok=True)
        (source / file.with_suffix(".md")).write_text(text, "utf-8")
    for picture in ROOT.glob("docs/**/*.png"):
        shutil.copy(picture, source / picture.relative_to(ROOT))
    contents = relinked(CONTENTS, Path(), chapters) + "\n---\n\n[Index](topics.md)\n"
    (source / CONTENTS.name).write_text(contents, "utf-8")
    del chapters[Path("CHANGELOG.md")]
    (source / "topics.md").write_text(index(source, chapters), "utf-8")


def main() -> None:
    """Build the book in the folder that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="a new folder for the book")
    folder = parser.parse_args().folder.resolve()
    if folder.exists():
        sys.exit(f"{folder} exists, and mdBook would empty it: name a new folder")
    if not shutil.which("mdbook"):
        sys.exit("mdbook is not on the PATH")
    with tempfile.TemporaryDirectory() as work:
        collect(Path(work, "src"))
        for settings in HERE.glob("book.*"):
            shutil.copy(settings, work)
        sys.exit(subprocess.call(["mdbook", "build", work, "--dest-dir", folder]))


if __name__ == "__main__":
    main()
