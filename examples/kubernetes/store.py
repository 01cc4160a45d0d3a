"""Three Quorate nodes that require TLS and client certificates."""

import ssl
from dataclasses import dataclass

from api import Api, RequestError
from machine import Machine, find_quorate

CONFIG = """\
[cluster]
name = "{name}"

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
    peer_port: int
    binary: str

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

    def __init__(
        self, machine: Machine, name: str = "kubernetes-example", binary: str | None = None
    ) -> None:
        """`binary` runs the nodes and makes their certificates, in place of the usual one."""
        self._machine = machine
        self._quorate = find_quorate()
        self.ca = machine.directory / "certs" / "ca.pem"
        self.client_cert = machine.directory / "certs" / "client-kube.pem"
        self.client_key = machine.directory / "certs" / "client-kube.key"
        self.settings = CONFIG.format(name=name)
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        binary = binary or self._quorate
        self.nodes = [self.new_node(number, binary) for number in (1, 2, 3)]
        self.write_config()
        machine.run(binary, "certs", "init")
        machine.run(binary, "certs", "node", "1", "2", "3")
        machine.run(binary, "certs", "client", "kube")
        self._tls.load_verify_locations(self.ca)
        self._tls.load_cert_chain(self.client_cert, self.client_key)

    def new_node(self, number: int, binary: str) -> Node:
        """Chooses the ports of a node."""
        api = Api(f"n{number}", next(self._machine.ports), self._tls)
        return Node(number, api, next(self._machine.ports), binary)

    def write_config(self) -> None:
        """Writes `settings` and `nodes` in one step, because running nodes read the file."""
        config = self.settings
        for node in self.nodes:
            config += NODE_CONFIG.format(
                number=node.number, client=node.api.port, peer=node.peer_port
            )
        draft = self._machine.directory / "config.new"
        draft.write_text(config)
        draft.replace(self._machine.directory / "config.toml")

    def urls(self) -> list[str]:
        """Returns the client addresses."""
        return [node.api.url for node in self.nodes]

    def launch(self, node: Node, *options: str) -> None:
        """Starts a node, and does not wait for it."""
        # The scratch folder may be in memory. An older binary does not know this key.
        if node.binary == self._quorate:
            options += ("--set", "storage.allow_tmpfs=true")
        self._machine.start(node.name, [node.binary, "node", "--id", str(node.number), *options])

    def start(self, *nodes: Node) -> None:
        """Starts nodes, and waits until they are ready."""
        for node in nodes:
            self.launch(node)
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
        self.settings += f"\n[storage]\nquota_bytes = {size + free_bytes}\n"
        self.write_config()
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
