"""Builds Rust projects outside the checkout. They share one folder of compiled crates."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

from support import INSTALL_SECONDS, REPOSITORY

TARGET = REPOSITORY / "target/applications"
PROGRAMS = TARGET / "debug"
(TOOLCHAIN,) = re.findall(r'channel = "(.*)"', (REPOSITORY / "rust-toolchain.toml").read_text())
VARIABLES = {
    "QUORATE_REPOSITORY": str(REPOSITORY),
    "CARGO_TARGET_DIR": str(TARGET),
    "CARGO_PROFILE_DEV_DEBUG": "false",
    "CARGO_INCREMENTAL": "0",
    "RUSTUP_TOOLCHAIN": TOOLCHAIN,
}


def pin_versions(folder: Path) -> None:
    """Make a project prefer the versions that Quorate is tested with."""
    shutil.copy(REPOSITORY / "Cargo.lock", folder)


def run_in(folder: Path, *command: str, variables: Mapping[str, str] | None = None) -> str:
    """Run a command that uses Cargo, and return its standard output."""
    done = subprocess.run(
        command,
        cwd=folder,
        env={**os.environ, **VARIABLES, **(variables or {})},
        capture_output=True,
        text=True,
        timeout=INSTALL_SECONDS,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout
