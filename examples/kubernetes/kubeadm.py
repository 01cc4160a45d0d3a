"""The two phases of `kubeadm init` that the example uses: preflight and certificates."""

import json

from api import Json
from machine import ExampleError, Machine, find_kubernetes
from store import Store

API_VERSION = "kubeadm.k8s.io/v1beta4"


def external_etcd(store: Store) -> Json:
    """Returns how kubeadm reaches Quorate."""
    return {
        "endpoints": store.urls(),
        "caFile": str(store.ca),
        "certFile": str(store.client_cert),
        "keyFile": str(store.client_key),
    }


class Kubeadm:
    """kubeadm, with Quorate as its external etcd. Without a store, it makes etcd's certificates."""

    def __init__(self, machine: Machine, store: Store | None) -> None:
        self._machine = machine
        self._program = find_kubernetes("kubeadm")
        self.version = machine.run(self._program, "version", "--output=short").strip()
        self.certificates = machine.directory / "pki"
        cluster = {
            "apiVersion": API_VERSION,
            "kind": "ClusterConfiguration",
            # This is the only part that concerns Quorate.
            "etcd": {"external": external_etcd(store)} if store else {"local": {}},
            # Without a version, kubeadm asks the internet for the newest one.
            "kubernetesVersion": self.version,
            "certificatesDir": str(self.certificates),
            "encryptionAlgorithm": "ECDSA-P256",
            "apiServer": {"certSANs": ["127.0.0.1"]},
        }
        node = {
            "apiVersion": API_VERSION,
            "kind": "InitConfiguration",
            # kubeadm refuses loopback here. This address, reserved for documentation, only goes
            # into a certificate.
            "localAPIEndpoint": {"advertiseAddress": "203.0.113.1"},
            "nodeRegistration": {
                # kubeadm looks this name up, and an address needs no name server.
                "name": "127.0.0.1",
                "criSocket": f"unix://{machine.directory}/no-runtime.sock",
                "imagePullPolicy": "Never",
            },
        }
        # JSON is valid YAML.
        documents = [json.dumps(document, indent=2) for document in (cluster, node)]
        (machine.directory / "kubeadm.yaml").write_text("---\n" + "\n---\n".join(documents))

    def check_external_etcd(self) -> None:
        """Runs the preflight, and fails if it has any complaint about etcd."""
        # This machine need not be fit for a kubelet, so all errors are turned into warnings.
        output = self._phase("preflight", "--dry-run", "--ignore-preflight-errors=all", "--v=1")
        (self._machine.directory / "preflight.log").write_text(output)
        if "validating the external etcd version" not in output:
            raise ExampleError("kubeadm's preflight did not check the external etcd")
        for line in output.splitlines():
            if "[WARNING ExternalEtcd" in line:
                raise ExampleError(f"kubeadm refuses Quorate: {line.strip()}")

    def create_certificates(self) -> None:
        """Creates Kubernetes' own CA, certificates and keys."""
        self._phase("certs", "all")

    def _phase(self, *arguments: str) -> str:
        command = [self._program, "init", "phase", *arguments, "--config=kubeadm.yaml"]
        # With this PATH kubeadm finds neither systemctl nor modprobe, and leaves the host alone.
        directory = str(self._machine.directory)
        return self._machine.run(*command, PATH=directory, KUBEADM_INIT_DRYRUN_DIR=directory)
