"""Installs an application as a user would, and runs it on a cluster that suffers faults.

folder = install("flags", tmp_path)
with Cluster() as cluster, Program(["./serve"], folder, cluster) as program:
    cluster.start()
    through_faults(cluster, progress=lambda: len(answers), lease_seconds=2)
    assert program.stop() == 0
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

from quorate import QuorateError, sync, testing

T = TypeVar("T")

REPOSITORY = Path(__file__).resolve().parents[2]
PATIENCE_SECONDS = 90.0
INSTALL_SECONDS = 1_800.0
BUILD_PRODUCTS = ("target", "node_modules", "dist", ".venv", "__pycache__", ".*_cache")


def copy_out(name: str, parent: Path) -> Path:
    """Copy `examples/NAME` into a folder outside the checkout, and return the copy."""
    ignore = shutil.ignore_patterns(*BUILD_PRODUCTS)
    return Path(shutil.copytree(REPOSITORY / "examples" / name, parent / name, ignore=ignore))


def readme_commands(folder: Path) -> list[str]:
    """Return the `sh` blocks of an application's README. The first one installs it."""
    return re.findall(r"```sh\n(.*?)```", (folder / "README.md").read_text(), re.DOTALL)


def install(name: str, parent: Path, variables: Mapping[str, str] | None = None) -> Path:
    """Copy an application, and run its README's install commands there. Return the copy."""
    folder = copy_out(name, parent)
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", readme_commands(folder)[0]],
        cwd=folder,
        env=_environment({"QUORATE_REPOSITORY": str(REPOSITORY), **(variables or {})}),
        capture_output=True,
        text=True,
        timeout=INSTALL_SECONDS,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return folder


def _environment(variables: Mapping[str, str]) -> dict[str, str]:
    # An application must get its client from its own installation.
    inherited = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    return {**inherited, **variables}


def wait_until(condition: Callable[[], T | None], what: str) -> T:
    """Return the first true result of `condition`. Network and cluster errors count as false."""
    until = time.monotonic() + PATIENCE_SECONDS
    failure = None
    while time.monotonic() < until:
        try:
            if result := condition():
                return result
        except (OSError, QuorateError) as error:
            failure = error
        time.sleep(0.05)
    raise AssertionError(f"waited in vain for {what}") from failure


@contextlib.contextmanager
def free_port() -> Iterator[int]:
    """Reserve a port on loopback that no cluster and no outgoing connection takes."""
    unstarted = testing.Cluster()
    try:
        yield int(unstarted.endpoints.rpartition(":")[2])
    finally:
        unstarted.stop()


class Cluster(testing.Cluster):
    """Three nodes. `with` only reserves their addresses, so that a program can start first."""

    def __init__(self) -> None:
        super().__init__(nodes=3)

    def __enter__(self) -> Cluster:
        return self

    def connect(self) -> sync.Client:
        """Return a client for the test itself, whose calls outlast the faults."""
        return sync.connect(self.endpoints, deadline=PATIENCE_SECONDS)

    def leader(self) -> int:
        """Wait for a leader, and return its number."""
        with sync.connect(self.endpoints, deadline=PATIENCE_SECONDS, relay=False) as db:
            return int(db.status()["node"])

    @contextlib.contextmanager
    def frozen(self, node: int) -> Iterator[None]:
        """Stop a node for the length of a block. Its connections stay open."""
        self._processes[node].send_signal(signal.SIGSTOP)
        # A process runs on until one of its threads has handled the signal.
        os.waitpid(self._processes[node].pid, os.WUNTRACED)
        try:
            yield
        finally:
            self._processes[node].send_signal(signal.SIGCONT)


class Program:
    """A process that finds the cluster in QUORATE_ENDPOINTS. It is killed at the block's end."""

    def __init__(
        self,
        command: Sequence[str | Path],
        folder: Path,
        cluster: Cluster,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        self._log = tempfile.NamedTemporaryFile("ab")
        self.process = subprocess.Popen(
            command,
            cwd=folder,
            env=_environment({"QUORATE_ENDPOINTS": cluster.endpoints, **(variables or {})}),
            stdin=subprocess.DEVNULL,
            stdout=self._log,
            stderr=self._log,
            start_new_session=True,
        )

    def output(self) -> str:
        """Return all that it has printed, on both streams."""
        return Path(self._log.name).read_text(errors="replace")

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int:
        """Send a signal to the program, which must still run. Return its exit code."""
        assert self.process.poll() is None, self.output()
        self.process.send_signal(how)
        return self.process.wait(PATIENCE_SECONDS)

    def __enter__(self) -> Program:
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        # pytest shows this if the test fails.
        print(self.output())
        self._log.close()


def through_faults(
    cluster: Cluster,
    progress: Callable[[], int],
    lease_seconds: float,
    during_outage: Callable[[], None] = lambda: None,
) -> None:
    """Kill the leader, freeze the next one, then kill all nodes for longer than a lease lasts.

    `progress` counts the application's finished work. It must grow before the faults, while each
    leader is away, and after the outage.
    """

    def wait_for_progress(when: str) -> None:
        [before] = wait_until(lambda: [progress()], f"a count of the work {when}")
        wait_until(lambda: progress() > before, f"progress {when}")

    wait_for_progress("before the faults")

    killed = cluster.leader()
    cluster.kill(killed)
    cluster.leader()
    wait_for_progress("without the killed leader")
    cluster.start()

    with cluster.frozen(cluster.leader()):
        cluster.leader()
        wait_for_progress("without the frozen leader")

    for node in (1, 2, 3):
        cluster.kill(node)
    time.sleep(lease_seconds + 1)
    during_outage()
    cluster.start()
    wait_for_progress("after the outage")
