"""What the example needs from this machine: programs, ports and processes."""

import contextlib
import fcntl
import http.client
import json
import os
import pwd
import random
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

INSTALL = "on Debian or Ubuntu: apt-get install postgresql patroni python3-etcd etcd-server"
TIMEOUT_SECONDS = 120
# The user's settings must not point these servers at a real installation.
ENVIRONMENT = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C"}


class ExampleError(Exception):
    """The example cannot continue, or one of its checks failed."""


def find_quorate() -> str:
    """Returns `QUORATE_BINARY`, the newest build in this repository, or the installed program."""
    target = Path(__file__).resolve().parent.parent.parent / "target"
    builds = [*target.glob("release/quorate"), *target.glob("debug/quorate")]
    newest = max(builds, key=os.path.getmtime, default="quorate")
    name = os.environ.get("QUORATE_BINARY", str(newest))
    found = shutil.which(name)
    if found is None:
        raise ExampleError(f"{name} was not found: run `cargo build`, or set QUORATE_BINARY")
    return os.path.abspath(found)


def find_program(name: str) -> str:
    """Returns the path of one of Patroni's or etcd's programs."""
    found = shutil.which(name)
    if found is None:
        raise ExampleError(f"{name} is not on the PATH; {INSTALL}")
    return os.path.abspath(found)


def find_postgres() -> Path:
    """Returns the directory of PostgreSQL's programs. Debian keeps it off the PATH."""
    packaged = Path("/usr/lib/postgresql").glob("??/bin/initdb")
    found = shutil.which("initdb") or max(packaged, default=None)
    if found is None:
        raise ExampleError(f"PostgreSQL's initdb is not on the PATH; {INSTALL}")
    return Path(found).resolve().parent


def database_user() -> pwd.struct_passwd | None:
    """Returns the account to switch to, if any. PostgreSQL refuses to run as root."""
    return pwd.getpwnam("nobody") if os.geteuid() == 0 else None


def free_ports() -> Iterator[int]:
    """Yields unused ports from below the range that outgoing connections use."""
    for port in random.sample(range(8000, 10000), 2000):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        yield port


def request(method: str, port: int, path: str, body: str | None = None) -> dict[str, Any]:
    """Returns the JSON answer of a local server, or an empty one if the request fails."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=5)) as server:
        try:
            server.request(method, path, body)
            response = server.getresponse()
            return dict(json.load(response)) if response.status == 200 else {}
        except (OSError, ValueError, http.client.HTTPException):
            return {}


def wait_for(what: str, check: Callable[[], T | None]) -> T:
    """Calls `check` until it returns a true value, and returns that value."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (result := check()):
        if time.monotonic() > deadline:
            raise ExampleError(f"waited {TIMEOUT_SECONDS} s for {what}")
        time.sleep(0.2)
    return result


def run(command: list[str], log: Path) -> str:
    """Runs a command to its end, and returns its output. Fails if the command does."""
    process = Process(command, log)
    try:
        process.start()
        process.wait_for_exit()
    finally:
        process.kill()
    return process.output()


class Process:
    """A server that writes its output to a log file."""

    def __init__(
        self, command: list[str], log: Path, user: pwd.struct_passwd | None = None
    ) -> None:
        self._command = command
        self._log = log
        self._user = user
        self._child: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Starts the server in a session of its own, so that Ctrl-C reaches only the example."""
        with self._log.open("ab") as output:
            # Descendants inherit the lock with the file. See `has_descendants`.
            fcntl.flock(output, fcntl.LOCK_SH)
            self._child = subprocess.Popen(
                self._command,
                cwd=self._log.parent,
                env=ENVIRONMENT,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                user=self._user.pw_uid if self._user else None,
                group=self._user.pw_gid if self._user else None,
                extra_groups=[] if self._user else None,
            )

    def output(self) -> str:
        """Returns what the server has printed."""
        return self._log.read_text(errors="replace")

    def check(self) -> None:
        """Fails with the end of the log if the server has exited by itself."""
        if self._child is not None and self._child.poll() is not None:
            raise self._exit_error()

    def terminate(self) -> None:
        """Sends SIGTERM to the server alone."""
        if self._child is not None:
            self._child.terminate()

    def wait_for_exit(self) -> None:
        """Checks that the server exits with 0."""
        if child := self._child:
            wait_for(f"{self._log.stem} to exit", lambda: child.poll() is not None)
            if child.returncode != 0:
                raise self._exit_error()
            self._child = None

    def _exit_error(self) -> ExampleError:
        last_lines = self.output().splitlines()[-8:]
        return ExampleError("\n".join([f"{self._command[0]} has exited:", *last_lines]))

    def kill(self) -> None:
        """Sends SIGKILL to the server's process group."""
        if self._child is not None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._child.pid, signal.SIGKILL)
            self._child.wait()
            self._child = None

    def has_descendants(self) -> bool:
        """Whether anything that the server started still runs, even outside its process group."""
        with self._log.open("ab") as output:
            try:
                fcntl.flock(output, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False
