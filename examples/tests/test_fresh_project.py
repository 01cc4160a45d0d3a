"""The Rust examples compile and run in a new project, with only the public crates.

The project chooses the TLS provider `aws-lc-rs`, so that one build also shows that this choice
works. The ledger is built with the default features.
"""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest
from cargo_projects import PROGRAMS, pin_versions, run_in

from quorate import testing
from support import PATIENCE_SECONDS, REPOSITORY, Cluster, Program, free_port

EXAMPLES = ["quickstart", "sessions", "lock"]
SOURCES = [*EXAMPLES, "recipes/recipes", "tests/second_provider"]
FEATURES = 'default-features = false, features = ["aws-lc-rs"]'
MANIFEST = f"""
[package]
name = "fresh"
edition = "2024"

[dependencies]
quorate-client = {{ path = "{REPOSITORY}/src/client", {FEATURES} }}
quorate-node = {{ path = "{REPOSITORY}/src/node", {FEATURES} }}
rustls = "0.23"
serde = {{ version = "1", features = ["derive"] }}
tokio = {{ version = "1", features = ["full"] }}
"""
ONE_NODE_WITH_TLS = """
[cluster]
name = "secure"

[tls]
mode = "require"

[[node]]
id = 1
client = "127.0.0.1:{client}"
peer = "127.0.0.1:{peer}"
data_dir = "n1"
"""


def run(*command: str | Path, folder: Path) -> str:
    return subprocess.check_output(command, cwd=folder, text=True, timeout=2 * PATIENCE_SECONDS)


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("fresh")
    (folder / "Cargo.toml").write_text(MANIFEST)
    (folder / "src/bin").mkdir(parents=True)
    for source in SOURCES:
        shutil.copy(REPOSITORY / f"examples/{source}.rs", folder / "src/bin")
    pin_versions(folder)
    run_in(folder, "cargo", "build")
    return folder


@pytest.mark.parametrize("example", EXAMPLES)
def test_an_example_runs(project: Path, example: str) -> None:
    assert run(PROGRAMS / example, folder=project)


def test_the_recipes_keep_their_promises(project: Path) -> None:
    with Cluster() as cluster:
        cluster.start()
        with Program([PROGRAMS / "recipes"], project, cluster) as recipes:
            assert recipes.process.wait(2 * PATIENCE_SECONDS) == 0


def test_rustls_has_only_the_provider_that_the_program_chose(project: Path) -> None:
    tree = run_in(project, "cargo", "tree", "--edges=normal", "--prefix=none", "--format={p} {f}")
    rustls = next(line for line in tree.splitlines() if line.startswith("rustls v"))
    assert {"ring", "aws_lc_rs"} & set(rustls.split()[2].split(",")) == {"aws_lc_rs"}


def test_a_program_with_its_own_rustls_writes_over_tls(project: Path) -> None:
    with free_port() as client, free_port() as peer:
        (project / "config.toml").write_text(ONE_NODE_WITH_TLS.format(client=client, peer=peer))
        run(testing.binary(), "certs", "init", folder=project)
        run(testing.binary(), "certs", "node", "1", folder=project)
        assert run(PROGRAMS / "second_provider", folder=project) == "1\n"
