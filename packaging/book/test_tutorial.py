"""Runs docs/tutorial.md as printed, in one shell."""

import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
END = "-- end of the step"


def steps():
    """Yield each command, with the output that the page shows for it."""
    page = (ROOT / "docs/tutorial.md").read_text()
    blocks = re.findall(r"(?:as `(\S+)`:\n\n)?```\w+\n(.*?)```", page, re.DOTALL)
    for file, block in blocks:
        if file:
            yield f"cat > {file} <<'FILE'\n{block}FILE", ""
        else:
            yield from re.findall(r"^\$ (.*)\n((?:[^$].*\n)*)", block, re.MULTILINE)


def run(script, folder):
    env = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
    env["PATH"] = f"{Path(os.environ['QUORATE_BINARY']).parent}:{env['PATH']}"
    env["TMPDIR"] = env["XDG_STATE_HOME"] = str(folder)
    output = folder / "output"
    with output.open("w") as file:
        command = ["bash", "-exc", script]
        shell = subprocess.Popen(command, cwd=folder, env=env, stdout=file, start_new_session=True)
    try:
        assert shell.wait(timeout=300) == 0, output.read_text()
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    return output.read_text()


def test_the_tutorial_prints_what_the_page_shows(tmp_path):
    # Fail before the commands could reach a developer's own cluster.
    for port in (7101, 7102, 7103):
        socket.create_server(("127.0.0.1", port)).close()
    ignored = shutil.ignore_patterns(".*")
    shutil.copytree(ROOT / "clients/python", tmp_path / "clients/python", ignore=ignored)
    script = "".join(f"{command}\n[ $? = 0 ]\necho '{END}'\n" for command, _ in steps())
    outputs = run(script, tmp_path).split(f"{END}\n")[:-1]
    for (command, shown), printed in zip(steps(), outputs, strict=True):
        assert not shown or printed == shown, command
    assert sum(bool(shown) for _, shown in steps()) >= 4
