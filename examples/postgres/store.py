"""Three Quorate nodes. They serve etcd's API without any setting."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from machine import Process, find_quorate, request

NODE_CONFIG = """
[[node]]
id = {number}
client = "127.0.0.1:{client}"
peer = "127.0.0.1:{peer}"
data_dir = "n{number}"
"""


@dataclass
class Node:
    """One Quorate node."""

    name: str
    port: int
    process: Process

    def is_leader(self) -> bool:
        """Asks the node through etcd's API."""
        self.process.check()
        status = request("POST", self.port, "/v3/maintenance/status")
        return "leader" in status and status["leader"] == status["header"]["member_id"]


class Store:
    """The cluster that holds Patroni's leader lock and configuration."""

    def __init__(self, directory: Path, ports: Iterator[int]) -> None:
        self.nodes: list[Node] = []
        config = '[cluster]\nname = "postgres-example"\n'
        for number in (1, 2, 3):
            port = next(ports)
            config += NODE_CONFIG.format(number=number, client=port, peer=next(ports))
            command = [find_quorate(), "node", "--id", str(number)]
            command += ["--set", "storage.allow_tmpfs=true"]
            process = Process(command, directory / f"n{number}.log")
            self.nodes.append(Node(f"n{number}", port, process))
        (directory / "config.toml").write_text(config)

    def addresses(self) -> list[str]:
        """Returns the client addresses."""
        return [f"127.0.0.1:{node.port}" for node in self.nodes]

    def leader(self) -> Node | None:
        """Returns the leader, if there is one."""
        return next((node for node in self.nodes if node.is_leader()), None)
