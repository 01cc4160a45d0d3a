"""Two API servers, the controller manager and the scheduler."""

import json
import secrets
import ssl
from collections.abc import Sequence
from pathlib import Path

from api import Api
from etcd import Etcd
from machine import Machine, find_kubernetes, flags
from store import Store

PROGRAMS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")

MANAGER_LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"

# Both controllers exit if they cannot renew their lease in time, and the machine may be busy.
LEADER_ELECTION = flags(leader_elect_lease_duration="150s", leader_elect_renew_deadline="120s")


class ControlPlane:
    """Kubernetes' servers. All clients share one administrator's token."""

    def __init__(self, machine: Machine, certificates: Path, api_flags: Sequence[str] = ()) -> None:
        self._machine = machine
        self._api_flags = api_flags
        self._certificates = certificates
        self._token = secrets.token_hex(16)
        (machine.directory / "tokens.csv").write_text(f"{self._token},admin,1,system:masters\n")
        tls = ssl.create_default_context(cafile=certificates / "ca.crt")
        headers = {"Authorization": f"Bearer {self._token}"}
        self.servers = [Api(name, next(machine.ports), tls, headers) for name in ("api1", "api2")]

    def start(self, store: Store | Etcd) -> None:
        """Starts all four programs, and waits for the API servers."""
        for server in self.servers:
            self._start_api_server(server, store)
            self._wait_until_ready(server)
        self.start_manager()
        self._start_controller("kube-scheduler", self.servers[1], [])

    def start_one_api_server(self, store: Store | Etcd) -> Api:
        """Starts only the API server that has a watch cache, and waits for it."""
        self._start_api_server(self.servers[0], store)
        self._wait_until_ready(self.servers[0])
        return self.servers[0]

    def start_manager(self) -> None:
        """Starts the controller manager."""
        manager_flags = flags(
            root_ca_file=self._certificates / "ca.crt",
            service_account_private_key_file=self._certificates / "sa.key",
            flex_volume_plugin_dir=self._machine.directory / "volume-plugins",
            # The fake Nodes send no heartbeats.
            node_monitor_grace_period="1h",
        )
        self._start_controller("kube-controller-manager", self.servers[0], manager_flags)

    def kill_manager(self) -> None:
        """Ends the controller manager, and frees its lease for the next one."""
        self._machine.kill("kube-controller-manager")
        self.servers[0].call("DELETE", MANAGER_LEASE)

    def kill_api_servers(self) -> None:
        """Ends the API servers at once. They have no state, and SIGTERM waits for open watches."""
        for server in self.servers:
            self._machine.kill(server.name)

    def start_api_servers(self, store: Store | Etcd) -> None:
        """Starts the API servers on a store that has the cluster's data, and waits for them."""
        for server in self.servers:
            self._start_api_server(server, store)
        for server in self.servers:
            self._wait_until_ready(server)

    def _start_api_server(self, server: Api, store: Store | Etcd) -> None:
        # These are the only flags that concern Quorate.
        store_flags = flags(
            etcd_servers=",".join(store.urls()),
            etcd_cafile=store.ca,
            etcd_certfile=store.client_cert,
            etcd_keyfile=store.client_key,
        )
        other_flags = flags(
            bind_address="127.0.0.1",
            secure_port=server.port,
            advertise_address="127.0.0.1",
            # A Service may not have a loopback address as its endpoint.
            endpoint_reconciler_type="none",
            service_cluster_ip_range="10.96.0.0/24",
            tls_cert_file=self._certificates / "apiserver.crt",
            tls_private_key_file=self._certificates / "apiserver.key",
            token_auth_file="tokens.csv",
            authorization_mode="RBAC",
            service_account_issuer="https://kubernetes.default.svc",
            service_account_key_file=self._certificates / "sa.pub",
            service_account_signing_key_file=self._certificates / "sa.key",
            # Without the cache, each list and watch of a client goes to the store.
            watch_cache=server is self.servers[0],
        )
        command = [find_kubernetes("kube-apiserver"), *store_flags, *other_flags, *self._api_flags]
        self._machine.start(server.name, command)

    def _wait_until_ready(self, server: Api) -> None:
        self._machine.wait_for(f"{server.name} to be ready", lambda: server.answers("/readyz"))

    def write_kubeconfig(self, server: Api) -> Path:
        """Writes the administrator's configuration for one API server."""
        cluster = {"server": server.url, "certificate-authority": f"{self._certificates}/ca.crt"}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "example", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": self._token}}],
            "contexts": [{"name": "example", "context": {"cluster": "example", "user": "admin"}}],
            "current-context": "example",
        }
        file = self._machine.directory / f"{server.name}.kubeconfig"
        file.write_text(json.dumps(config, indent=2))
        return file

    def _start_controller(self, program: str, server: Api, own_flags: list[str]) -> None:
        file = self.write_kubeconfig(server)
        # With port 0 the program does not listen.
        common_flags = flags(kubeconfig=file, secure_port=0) + LEADER_ELECTION
        self._machine.start(program, [find_kubernetes(program), *common_flags, *own_flags])
