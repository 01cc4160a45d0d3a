"""Three Quorate nodes that require TLS and client certificates."""

import ssl
from dataclasses import dataclass

from api import Api, RequestError
from machine import Machine, find_quorate

CONFIG = """\
[cluster]
name = "kubernetes-example"

[tls]
mode = "require"
client_certificates = true
"""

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

    number: int
    api: Api

    @property
    def name(self) -> str:
        """The name in the timeline and of the log."""
        return self.api.name

    def is_leader(self) -> bool:
        """Asks the node through etcd's API."""
        try:
            status = self.api.call("POST", "/v3/maintenance/status")
        except RequestError:
            return False
        return "leader" in status and status["leader"] == status["header"]["member_id"]


class Store:
    """The cluster that holds Kubernetes' objects."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._quorate = find_quorate()
        self.ca = machine.directory / "certs" / "ca.pem"
        self.client_cert = machine.directory / "certs" / "client-kube.pem"
        self.client_key = machine.directory / "certs" / "client-kube.key"
        ports = {number: next(machine.ports) for number in (1, 2, 3)}
        config = CONFIG
        for number, port in ports.items():
            config += NODE_CONFIG.format(number=number, client=port, peer=next(machine.ports))
        (machine.directory / "config.toml").write_text(config)
        machine.run(self._quorate, "certs", "init")
        machine.run(self._quorate, "certs", "node", "1", "2", "3")
        machine.run(self._quorate, "certs", "client", "kube")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(self.ca)
        tls.load_cert_chain(self.client_cert, self.client_key)
        self.nodes = [Node(number, Api(f"n{number}", port, tls)) for number, port in ports.items()]

    def urls(self) -> list[str]:
        """Returns the client addresses."""
        return [node.api.url for node in self.nodes]

    def start(self, *nodes: Node) -> None:
        """Starts nodes, and waits until they are ready."""
        for node in nodes:
            command = [self._quorate, "node", "--id", str(node.number)]
            # The scratch folder may be in memory.
            self._machine.start(node.name, [*command, "--set", "storage.allow_tmpfs=true"])
        self._machine.wait_for(
            "Quorate to be ready", lambda: all(node.api.answers("/readyz") for node in nodes)
        )

    def restart(self, node: Node) -> None:
        """Restarts a node as docs/upgrading.md says."""
        self.wait_until_safe_to_stop(node)
        self._machine.stop(node.name)
        self.start(node)

    def limit(self, free_bytes: int) -> None:
        """Restarts the nodes with a quota that leaves this many bytes free."""
        size = int(self.leader().api.call("GET", "/v1/status")["size_bytes"])
        with (self._machine.directory / "config.toml").open("a") as config:
            config.write(f"\n[storage]\nquota_bytes = {size + free_bytes}\n")
        for node in self.nodes:
            self.restart(node)

    def wait_until_safe_to_stop(self, node: Node) -> None:
        """Waits until writes would continue without the node."""
        self._machine.run(
            self._quorate, "status", "--safe-to-stop", str(node.number), "--wait", "2m"
        )

    def leader(self) -> Node:
        """Waits for a leader, and returns it."""
        return self._machine.wait_for(
            "a Quorate leader", lambda: next(filter(Node.is_leader, self.nodes), None)
        )
