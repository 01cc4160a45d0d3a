"""Nothing in the repository installs one of our names from a registry.

No package of ours is published, and `quorate` on PyPI is an unrelated program.
"""

import os
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
NOT_SOURCE = {
    ".git",
    ".mypy_cache",
    ".pytest_cache",
    ".venv",
    "__pycache__",
    "data",
    "node_modules",
    "target",
}
NAME = r"quorate(?:[-_][a-z]+)?(?![\w/*-]|\.\w)"
TOOL = r"(?:pip[3x]?|uv|poetry|conda|npm|pnpm|yarn|bun|cargo|brew|docker)"
WORDS = r"(?: +[\w.=-]+)*?"
COMMAND = rf"\b(?:{TOOL}{WORDS} +(?:b?install|add|i|pull)|npx|uvx|pipx run)"
FROM_A_REGISTRY = re.compile(
    "|".join(
        [
            rf"{COMMAND}{WORDS}(?<!--bin)\s+['\"]?{NAME}(?! +--(?:git|path)\b)",
            rf"^{NAME} *= *\"[\d^~*]",
            r"(?:pypi\.org/project|npmjs\.com/package|crates\.io/crates|docs\.rs)/quorate",
        ]
    ),
    re.MULTILINE,
)


def source_files():
    for folder, subfolders, names in os.walk(ROOT):
        subfolders[:] = set(subfolders) - NOT_SOURCE
        yield from (Path(folder, name) for name in names)


@pytest.mark.parametrize(
    "text",
    [
        "pip install {}",
        "pip install -U '{}-client[server]'",
        "npm i ws {}-client",
        "uvx {}",
        '{}-client = "0.2"',
    ],
)
def test_the_pattern_finds_installs_from_a_registry(text):
    assert FROM_A_REGISTRY.search(text.format("quorate"))


def test_no_file_installs_our_names_from_a_registry():
    files = [path for path in source_files() if path.is_file()]
    assert ROOT / "README.md" in files
    found = [
        f"{path.relative_to(ROOT)}: {match}"
        for path in files
        for match in FROM_A_REGISTRY.findall(path.read_text(errors="replace"))
    ]
    assert found == []


@pytest.mark.parametrize(
    ("folder", "name"),
    [("clients/python", "quorate-client"), ("packaging/python", "quorate-server")],
)
def test_no_package_has_the_taken_name_or_depends_on_one_of_ours(folder, name):
    lines = (ROOT / folder / "pyproject.toml").read_text().splitlines()
    mentions = [line for line in lines if re.search(rf"['\"]{NAME}", line)]
    folders = ("packages = ", "files = ")
    assert [line for line in mentions if not line.startswith(folders)] == [f'name = "{name}"']
