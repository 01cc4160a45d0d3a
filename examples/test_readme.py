"""Compares the READMEs with real runs. tests/documents/readme.rs checks the rest."""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
README = (ROOT / "README.md").read_text()
EXAMPLES = (ROOT / "examples/README.md").read_text()
BUILD = Path(os.environ["QUORATE_BINARY"]).resolve().parent
ENV = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
ENV["PATH"] = f"{BUILD}:{ENV['PATH']}"
PATIENCE_SECONDS = 180


def run(*command: str | Path, folder: Path = ROOT, check: bool = True) -> str:
    return subprocess.run(
        command, cwd=folder, env=ENV, stdout=subprocess.PIPE, check=check, timeout=PATIENCE_SECONDS
    ).stdout.decode()


def shown(page: str, command: str) -> str:
    """Return the output that a page shows for the last command of a block."""
    return page.split(f"\n$ {command}\n")[1].split("```")[0]


def matches(expected: str, printed: str) -> bool:
    """Whether the texts are equal, apart from numbers and padding. `...` stands for any lines."""
    expected, printed = (re.sub(r" *\d+", "#", text) for text in (expected, printed))
    pattern = r"(?:.*\n)*".join(map(re.escape, expected.split("...\n")))
    return bool(re.fullmatch(pattern, printed))


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Path]:
    """Start the nodes of config.toml with the README's command, and yield their folder."""
    # Fail before the commands could reach a developer's own cluster.
    for port in (7101, 7102, 7103):
        socket.create_server(("127.0.0.1", port)).close()
    shutil.copy(ROOT / "config.toml", tmp_path)
    (start,) = re.findall(r"^\$ (.*quorate node .*)", README, re.MULTILINE)
    command = ["bash", "-c", f"trap wait TERM; {start}; wait"]
    with subprocess.Popen(command, cwd=tmp_path, env=ENV, start_new_session=True) as shell:
        try:
            yield tmp_path
        finally:
            os.killpg(shell.pid, signal.SIGTERM)


def test_the_nodes_of_config_toml_form_a_cluster_and_serve_the_session(cluster: Path) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    status = ""
    while not re.search(r"leader n\d.* 3 of 3 voters up", status):
        assert time.monotonic() < deadline, status
        time.sleep(0.2)
        status = run("quorate", "status", folder=cluster, check=False)
    assert matches(shown(README, "sleep 3; quorate status"), status), status
    ((program, expected),) = re.findall(r"```python\n(.*?)```\s+```text\n(.*?)```", README, re.S)
    # The reader's first node may be the leader or a follower.
    for visits, port in enumerate(("7101", "7102", "7103"), 1):
        printed = run(sys.executable, "-c", program.replace("7101", port))
        assert matches(expected, printed), printed
        assert printed.count(f"'number': {visits}}}") == 2, printed


def test_the_failover_prints_what_the_readme_shows() -> None:
    printed = run(BUILD / "examples/leader_failover")
    assert matches(shown(README, "cargo run --example leader_failover"), printed), printed


def test_the_bare_protocol_prints_what_its_page_shows() -> None:
    printed = run(sys.executable, "examples/bare_protocol.py")
    assert matches(shown(EXAMPLES, "python examples/bare_protocol.py"), printed), printed


def test_every_example_is_listed() -> None:
    folder = ROOT / "examples"
    for pattern in ("*.rs", "*.py", "*.txt", "*/README.md"):
        for file in folder.glob(f"[a-z]{pattern}"):
            assert f"]({file.relative_to(folder)})" in EXAMPLES


def test_the_picture_names_real_actors_and_messages() -> None:
    picture = README.split("## How it is built")[1].split("```")[1]
    source = "".join(file.read_text() for file in ROOT.glob("actors/**/*.rs"))
    names = set(re.findall(r"[A-Z]\w+", picture))
    assert names
    assert names <= set(re.findall(r"\bstruct (\w+)", source))
