"""The requests of simulated kubelets, and of a burst of pods."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from api import Api, Json

NODES = "/api/v1/nodes"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
PODS = "/api/v1/namespaces/default/pods"

# By default a kubelet renews its Lease every 10 s, and reports its status every five minutes.
RENEWAL_SECONDS = 10
RENEWALS_PER_STATUS = 30
THREADS = 16

IMAGES = [{"names": [f"registry.example/app-{n}@sha256:{n:064x}"]} for n in range(25)]
CONTAINER = {
    "name": "app",
    "image": "registry.example/app:1",
    "env": [{"name": f"SETTING_{n}", "value": "x" * 40} for n in range(10)],
}


class Fleet:
    """Sends requests to one API server, and records how long each takes. None may fail."""

    def __init__(self, server: Api, nodes: int) -> None:
        self._server = server
        self._nodes = nodes
        self._own = threading.local()
        self.seconds: list[float] = []

    def register(self) -> None:
        """Creates the Nodes and their Leases."""
        self._spread(self._register, self._nodes, 0)

    def beat(self, rounds: int) -> None:
        """Lets each kubelet renew its Lease this many times."""
        self._spread(self._beat, self._nodes * rounds, RENEWAL_SECONDS / self._nodes)

    def burst(self, pods: int) -> None:
        """Creates and binds pods, and reports them as running, as fast as the server allows."""
        self._spread(self._run_pod, pods, 0)

    def _spread(self, step: Callable[[int], None], count: int, pause: float) -> None:
        began = time.monotonic()

        def when_due(number: int) -> None:
            time.sleep(max(0, began + number * pause - time.monotonic()))
            step(number)

        with ThreadPoolExecutor(THREADS, initializer=self._connect) as pool:
            list(pool.map(when_due, range(count)))

    def _connect(self) -> None:
        self._own.server = self._server.keep_alive()
        self._own.server.call("GET", "/version")

    def _call(self, method: str, path: str, body: Json) -> None:
        began = time.monotonic()
        self._own.server.call(method, path, body)
        self.seconds.append(time.monotonic() - began)

    def _register(self, number: int) -> None:
        metadata = {"name": f"node-{number}"}
        self._call("POST", NODES, {"metadata": metadata, "status": {"images": IMAGES}})
        self._call("POST", LEASES, {"metadata": metadata, "spec": {"leaseDurationSeconds": 40}})

    def _beat(self, number: int) -> None:
        name = f"node-{number % self._nodes}"
        now = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime())
        self._call("PATCH", f"{LEASES}/{name}", {"spec": {"renewTime": f"{now}.000000Z"}})
        if number % RENEWALS_PER_STATUS == 0:
            ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": f"{now}Z"}
            self._call("PATCH", f"{NODES}/{name}/status", {"status": {"conditions": [ready]}})

    def _run_pod(self, number: int) -> None:
        metadata = {"name": f"pod-{number}"}
        target = {"kind": "Node", "name": f"node-{number % self._nodes}"}
        self._call("POST", PODS, {"metadata": metadata, "spec": {"containers": [CONTAINER]}})
        self._call("POST", f"{PODS}/pod-{number}/binding", {"metadata": metadata, "target": target})
        self._call("PATCH", f"{PODS}/pod-{number}/status", {"status": {"phase": "Running"}})
