"""One etcd member with the certificates that kubeadm makes for it."""

import ssl
from pathlib import Path

from api import Api
from machine import Machine, find_kubernetes, flags


class Etcd:
    """The store that Kubernetes leaves, or returns to."""

    def __init__(self, machine: Machine, name: str, certificates: Path) -> None:
        self._machine = machine
        self._certificates = certificates
        self.ca = certificates / "etcd" / "ca.crt"
        self.client_cert = certificates / "apiserver-etcd-client.crt"
        self.client_key = certificates / "apiserver-etcd-client.key"
        tls = ssl.create_default_context(cafile=self.ca)
        tls.load_cert_chain(self.client_cert, self.client_key)
        self._api = Api(name, next(machine.ports), tls)
        self._peer = f"http://127.0.0.1:{next(machine.ports)}"
        self._member_flags = flags(
            name=name,
            data_dir=name,
            initial_cluster=f"{name}={self._peer}",
            initial_advertise_peer_urls=self._peer,
        )

    def urls(self) -> list[str]:
        """Returns the client addresses."""
        return [self._api.url]

    def restore(self, snapshot: str) -> None:
        """Creates the data directory from a snapshot."""
        etcdctl = find_kubernetes("etcdctl")
        self._machine.run(etcdctl, "snapshot", "restore", snapshot, *self._member_flags)

    def start(self) -> None:
        """Starts the member, and waits until it is ready."""
        own_flags = flags(
            listen_peer_urls=self._peer,
            listen_client_urls=self._api.url,
            advertise_client_urls=self._api.url,
            cert_file=self._certificates / "etcd" / "server.crt",
            key_file=self._certificates / "etcd" / "server.key",
            trusted_ca_file=self.ca,
            client_cert_auth=True,
        )
        command = [find_kubernetes("etcd"), *self._member_flags, *own_flags]
        self._machine.start(self._api.name, command)
        self._machine.wait_for("etcd to be ready", lambda: self._api.answers("/health"))

    def kill(self) -> None:
        """Ends the member."""
        self._machine.kill(self._api.name)
