"""What the example needs from this machine: programs, ports and processes."""

import os
import random
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

TARGET = Path(__file__).resolve().parent.parent.parent / "target"
TIMEOUT_SECONDS = 180


class ExampleError(Exception):
    """The example cannot continue, or one of its checks failed."""


class NotInstalledError(Exception):
    """One of Kubernetes' or etcd's programs is missing."""


def find_quorate() -> str:
    """Returns `QUORATE_BINARY`, the newest build in this repository, or the installed program."""
    builds = [*TARGET.glob("release/quorate"), *TARGET.glob("debug/quorate")]
    newest = max(builds, key=os.path.getmtime, default="quorate")
    name = os.environ.get("QUORATE_BINARY", str(newest))
    found = shutil.which(name)
    if found is None:
        raise ExampleError(f"{name} was not found: run `cargo build`, or set QUORATE_BINARY")
    return os.path.abspath(found)


def find_kubernetes(name: str) -> str:
    """Returns the path of one of Kubernetes' programs."""
    directory = TARGET / "kubernetes" / "bin"
    found = shutil.which(name, path=directory) or shutil.which(name)
    if found is None:
        raise NotInstalledError(f"{name} is neither in {directory} nor on the PATH")
    return os.path.abspath(found)


def ending_with_caller(command: Sequence[str]) -> list[str]:
    """Returns a command that Linux ends with the calling thread, even after a SIGKILL."""
    setpriv = shutil.which("setpriv")
    return [setpriv, "--pdeathsig", "KILL", *command] if setpriv else list(command)


def flags(**values: object) -> list[str]:
    """Turns `secure_port=0` into `--secure-port=0`."""
    return [f"--{name.replace('_', '-')}={value}" for name, value in values.items()]


def free_ports() -> Iterator[int]:
    """Yields unused ports from below the range that outgoing connections use."""
    for port in random.sample(range(8000, 10000), 2000):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        yield port


class Machine:
    """Runs programs in one directory, and knows which servers should be running."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.ports = free_ports()
        # The user's settings must not point these programs at a proxy or a real installation.
        self._environment = {"PATH": os.environ.get("PATH", os.defpath), "LC_ALL": "C"}
        # `quorate rollback` saves its plans there.
        self._environment["XDG_STATE_HOME"] = str(directory)
        self._servers: dict[str, subprocess.Popen[bytes]] = {}
        self._may_exit: set[str] = set()

    def run(self, *command: str, **environment: str) -> str:
        """Runs a command to its end, and returns its output. Fails if the command does."""
        result = self.attempt(*command, **environment)
        if result.returncode != 0:
            raise ExampleError(f"{' '.join(command)}:\n{result.stdout}{result.stderr}")
        return result.stdout + result.stderr

    def attempt(self, *command: str, **environment: str) -> subprocess.CompletedProcess[str]:
        """Runs a command to its end, whatever its exit code."""
        try:
            return subprocess.run(
                ending_with_caller(command),
                cwd=self.directory,
                env=self._environment | environment,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=TIMEOUT_SECONDS,
            )
        except subprocess.TimeoutExpired as error:
            raise ExampleError(f"waited {TIMEOUT_SECONDS} s for {' '.join(command)}") from error

    def start(self, name: str, command: list[str]) -> None:
        """Starts a server in a session of its own, so that Ctrl-C reaches only the example."""
        self._may_exit.discard(name)
        with (self.directory / f"{name}.log").open("ab") as log:
            self._servers[name] = subprocess.Popen(
                ending_with_caller(command),
                cwd=self.directory,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def pid(self, name: str) -> int | None:
        """Returns a server's process id, if it is running."""
        server = self._servers.get(name)
        return server.pid if server and server.poll() is None else None

    def stop(self, name: str) -> None:
        """Sends SIGTERM to a server, and checks that it exits with 0."""
        self._servers[name].terminate()
        self.wait_for_exit(name)

    def allow_exit(self, name: str) -> None:
        """From now on, it is no failure if this server exits by itself."""
        self._may_exit.add(name)

    def wait_for_exit(self, name: str) -> None:
        """Checks that a server exits with 0."""
        try:
            code = self._servers[name].wait(TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired as error:
            raise ExampleError(f"waited {TIMEOUT_SECONDS} s for {name} to stop") from error
        if code != 0:
            raise self._exit_error(name)
        del self._servers[name]

    def kill(self, name: str) -> None:
        """Sends SIGKILL to a server."""
        self._servers[name].kill()
        self._servers.pop(name).wait()

    def kill_all(self) -> None:
        """Ends all servers, the newest first."""
        for name in reversed(list(self._servers)):
            self.kill(name)

    def wait_for(self, what: str, check: Callable[[], T | None]) -> T:
        """Calls `check` until it returns a true value, and returns it. Fails if a server exits."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not (result := check()):
            for name, server in self._servers.items():
                if server.poll() is not None and name not in self._may_exit:
                    raise self._exit_error(name)
            if time.monotonic() > deadline:
                raise ExampleError(f"waited {TIMEOUT_SECONDS} s for {what}")
            time.sleep(0.2)
        return result

    def log(self, name: str) -> str:
        """Returns what a server has printed."""
        return (self.directory / f"{name}.log").read_text(errors="replace")

    def _exit_error(self, name: str) -> ExampleError:
        code = self._servers[name].returncode
        last_lines = self.log(name).splitlines()[-8:]
        return ExampleError("\n".join([f"{name} has exited with {code}:", *last_lines]))
