"""A Deployment on fake Nodes. No container runs: this file reports what kubelets would."""

import contextlib

from api import Api, Json, RequestError

NODES = 3
REPLICAS = 12
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
PODS = "/api/v1/namespaces/default/pods"
READY = [{"type": "Ready", "status": "True"}]


class Deployment:
    """One Deployment, and the Nodes that its pods are scheduled on."""

    def __init__(self, api: Api) -> None:
        self._api = api

    def create(self) -> None:
        """Creates the Nodes, and version 1 of the Deployment."""
        status = {"capacity": {"cpu": "4", "memory": "8Gi", "pods": "110"}, "conditions": READY}
        for number in range(1, NODES + 1):
            node = {"metadata": {"name": f"fake-{number}"}, "status": status}
            self._api.call("POST", "/api/v1/nodes", node)
        spec = {
            "replicas": REPLICAS,
            "selector": {"matchLabels": {"app": "web"}},
            "template": template(1),
        }
        self._api.call("POST", DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": spec})

    def update(self, version: int) -> None:
        """Starts a rolling update."""
        self._api.call("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"template": template(version)}})

    def scale(self, replicas: int) -> None:
        """Changes the number of pods."""
        self._api.call("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"replicas": replicas}})

    def pods(self) -> set[tuple[str, str]]:
        """Returns the UID and the resource version of each pod."""
        pods = self._api.call("GET", PODS)["items"]
        return {(pod["metadata"]["uid"], pod["metadata"]["resourceVersion"]) for pod in pods}

    def advance(self) -> bool:
        """Reports scheduled pods as running. Returns whether the rollout is complete."""
        # A pod may be deleted between the list and the patch. The next call lists them again.
        with contextlib.suppress(RequestError):
            for pod in self._api.call("GET", PODS)["items"]:
                if pod["spec"].get("nodeName") and pod["status"]["phase"] == "Pending":
                    running = {"status": {"phase": "Running", "conditions": READY}}
                    self._api.call("PATCH", f"{PODS}/{pod['metadata']['name']}/status", running)
            return is_complete(self._api.call("GET", f"{DEPLOYMENTS}/web"))
        return False


def template(version: int) -> Json:
    """Returns the pod template of a version."""
    return {
        "metadata": {"labels": {"app": "web"}},
        "spec": {
            "containers": [{"name": "web", "image": f"web.invalid/web:{version}"}],
            # A deleted pod is removed at once, without a kubelet's confirmation.
            "terminationGracePeriodSeconds": 0,
        },
    }


def is_complete(deployment: Json) -> bool:
    """Whether all pods have the newest version and are available."""
    status = deployment["status"]
    counts = [status.get(name) for name in ("replicas", "updatedReplicas", "availableReplicas")]
    is_current = status.get("observedGeneration") == deployment["metadata"]["generation"]
    return is_current and all(count == deployment["spec"]["replicas"] for count in counts)
