"""A network and mounts of the run's own, in which it can drop packets and fill a disk."""

import ctypes
import shutil
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from machine import Machine

CLONE_NEWNS = 0x0002_0000
CLONE_NEWNET = 0x4000_0000
PROGRAMS = ("ip", "ss", "iptables", "mount", "umount")
DISK_SIZE = "1g"


class Sandbox:
    """Exists only inside the new namespaces, so that it cannot change the host."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine

    @classmethod
    def enter(cls, machine: Machine) -> "Sandbox | None":
        """Moves this process into new namespaces. Call it before any thread starts.

        Returns None without root, or if a required program is missing.
        """
        if not all(map(shutil.which, PROGRAMS)):
            return None
        if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWNET) != 0:
            return None
        machine.run("mount", "--make-rprivate", "/")
        machine.run("ip", "link", "set", "lo", "up")
        can_filter = machine.attempt("iptables", "--list", "INPUT", "--numeric").returncode == 0
        return cls(machine) if can_filter else None

    def mount_disk(self, directory: Path, cleanup: ExitStack) -> None:
        """Gives a directory a file system of its own, in memory."""
        directory.mkdir()
        self._machine.run("mount", "-t", "tmpfs", f"-osize={DISK_SIZE}", "tmpfs", str(directory))
        cleanup.callback(self._unmount, directory)

    @contextmanager
    def full_disk(self, directory: Path, free_bytes: int) -> Iterator[None]:
        """Leaves only this much free on a disk from `mount_disk`."""

        def shrink() -> bool:
            size = shutil.disk_usage(directory).used + free_bytes
            options = f"-oremount,size={size}"
            return self._machine.attempt("mount", options, str(directory)).returncode == 0

        # The remount fails if the node has just written more, so it is retried.
        self._machine.wait_for("the disk to shrink", shrink)
        yield
        self._machine.run("mount", f"-oremount,size={DISK_SIZE}", str(directory))

    @contextmanager
    def cut_off(self, server: str, ports: Iterable[int]) -> Iterator[None]:
        """Drops the packets of a server's connections that use one of these ports.

        All servers have one address, so no new connection to these ports succeeds either.
        """
        ports = set(ports)
        for port in ports:
            self._drop("--syn", "--dport", str(port))
        owner = f"pid={self._machine.pid(server)},"
        for line in self._machine.run("ss", "-Htnp", "state", "established").splitlines():
            ends = [address.rpartition(":")[2] for address in line.split()[2:4]]
            if owner in line and ports.intersection(map(int, ends)):
                self._drop("--sport", ends[0], "--dport", ends[1])
                self._drop("--sport", ends[1], "--dport", ends[0])
        yield
        self._machine.run("iptables", "--flush", "INPUT")

    def _drop(self, *match: str) -> None:
        self._machine.run("iptables", "--append", "INPUT", "-p", "tcp", *match, "-j", "DROP")

    def _unmount(self, directory: Path) -> None:
        """Keeps the files, which may explain a failure."""
        self._machine.kill_all()
        copy = directory.with_suffix(".copy")
        try:
            shutil.copytree(directory, copy)
        finally:
            self._machine.run("umount", "--lazy", str(directory))
        copy.replace(directory)
