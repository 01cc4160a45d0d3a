"""Members with etcd's flags, and with the certificates that kubeadm makes for etcd."""

import ssl
from collections.abc import Sequence
from pathlib import Path

from api import Api
from machine import Machine, find_kubernetes, flags


class Etcd:
    """The store that Kubernetes leaves or returns to, or one that is compared."""

    def __init__(self, machine: Machine, names: Sequence[str], certificates: Path) -> None:
        self._machine = machine
        self._certificates = certificates
        self.ca = certificates / "etcd" / "ca.crt"
        self.client_cert = certificates / "apiserver-etcd-client.crt"
        self.client_key = certificates / "apiserver-etcd-client.key"
        tls = ssl.create_default_context(cafile=self.ca)
        tls.load_cert_chain(self.client_cert, self.client_key)
        self._members = [Api(name, next(machine.ports), tls) for name in names]
        self._peers = {name: f"http://127.0.0.1:{next(machine.ports)}" for name in names}

    def urls(self) -> list[str]:
        """Returns the client addresses."""
        return [member.url for member in self._members]

    def restore(self, snapshot: str) -> None:
        """Creates the data directories from a snapshot."""
        etcdctl = find_kubernetes("etcdctl")
        for name in self._peers:
            self._machine.run(etcdctl, "snapshot", "restore", snapshot, *self._member_flags(name))

    def start(self, program: Sequence[str] = ()) -> None:
        """Starts the members, and waits until they are ready. `program` replaces `etcd`."""
        program = program or [find_kubernetes("etcd")]
        for member in self._members:
            own_flags = flags(
                listen_peer_urls=self._peers[member.name],
                listen_client_urls=member.url,
                advertise_client_urls=member.url,
                cert_file=self._certificates / "etcd" / "server.crt",
                key_file=self._certificates / "etcd" / "server.key",
                trusted_ca_file=self.ca,
                client_cert_auth="true",
            )
            self._machine.start(
                member.name, [*program, *self._member_flags(member.name), *own_flags]
            )
        self._machine.wait_for(
            "the members to be ready", lambda: all(it.answers("/health") for it in self._members)
        )

    def kill(self) -> None:
        """Ends the members."""
        for name in self._peers:
            self._machine.kill(name)

    def _member_flags(self, name: str) -> list[str]:
        return flags(
            name=name,
            data_dir=name,
            initial_cluster=",".join(f"{other}={url}" for other, url in self._peers.items()),
            initial_advertise_peer_urls=self._peers[name],
        )
