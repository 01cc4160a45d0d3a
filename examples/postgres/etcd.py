"""One etcd member, which Patroni leaves."""

from collections.abc import Iterator
from pathlib import Path

from machine import Process, find_program, request


class Etcd:
    """The store that Patroni starts on."""

    def __init__(self, directory: Path, ports: Iterator[int]) -> None:
        self.port = next(ports)
        self.address = f"127.0.0.1:{self.port}"
        peer = f"http://127.0.0.1:{next(ports)}"
        command = [
            find_program("etcd"),
            f"--listen-client-urls=http://{self.address}",
            f"--advertise-client-urls=http://{self.address}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=default={peer}",
        ]
        self.process = Process(command, directory / "etcd.log")

    def is_ready(self) -> bool:
        """Whether the member serves requests."""
        self.process.check()
        return bool(request("GET", self.port, "/health"))
