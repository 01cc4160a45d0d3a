"""Two accidents with a namespace: it is deleted by mistake, and it fills the store."""

import itertools

from api import Api, RequestError
from control_plane import MANAGER_LEASE, ControlPlane
from deployment import template
from machine import ExampleError, Machine, find_quorate
from runner import say
from store import Store

SHOP = "/api/v1/namespaces/shop"
DEPLOYMENTS = "/apis/apps/v1/namespaces/shop/deployments"
PATTERNS = ("--pattern", "/registry/**/shop/*", "--pattern", "/registry/namespaces/shop")


def pods(api: Api) -> set[str]:
    """Returns the UIDs of the namespace's pods."""
    return {pod["metadata"]["uid"] for pod in api.call("GET", f"{SHOP}/pods")["items"]}


def delete_namespace(machine: Machine, api: Api) -> None:
    """Deletes the namespace, and waits until the controllers have emptied it."""
    api.call("DELETE", SHOP)
    machine.wait_for("the namespace to go", lambda: not api.answers(SHOP))


def undo_a_delete(machine: Machine, control_plane: ControlPlane) -> None:
    """Deletes a namespace, and brings it back as docs/backups/undo.md says."""
    api = control_plane.servers[1]
    api.call("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
    spec = {"replicas": 2, "selector": {"matchLabels": {"app": "web"}}, "template": template(1)}
    api.call("POST", DEPLOYMENTS, {"metadata": {"name": "web"}, "spec": spec})
    machine.wait_for("the namespace's pods", lambda: len(pods(api)) == spec["replicas"])
    before = pods(api)
    revision = api.call("GET", f"{SHOP}/pods")["metadata"]["resourceVersion"]
    delete_namespace(machine, api)

    control_plane.kill_manager()
    machine.run(find_quorate(), "rollback", *PATTERNS, "--to", revision, "--missing-only", "--yes")
    control_plane.start_manager()
    # The new pod shows that the controllers have seen the others, and have kept them.
    api.call("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"replicas": len(before) + 1}})
    machine.wait_for("one more pod", lambda: len(pods(api)) > len(before))
    if not before < pods(api):
        raise ExampleError(f"these pods did not come back: {sorted(before - pods(api))}")


def fill(api: Api) -> None:
    """Creates ConfigMaps until the store refuses one."""
    for number in itertools.count():
        config_map = {"metadata": {"name": f"big-{number}"}, "data": {"text": "x" * 200_000}}
        try:
            api.call("POST", f"{SHOP}/configmaps", config_map)
        except RequestError as error:
            if "space exceeded" in str(error):
                return
            raise


def clean_up_a_full_store(machine: Machine, store: Store, control_plane: ControlPlane) -> None:
    """Fills the store, checks that the leader stays, and frees it by deleting the namespace."""
    api = control_plane.servers[1]
    store.limit(4_000_000)
    fill(api)
    full = api.call("GET", MANAGER_LEASE)["spec"]
    machine.wait_for("a renewed lease", lambda: api.call("GET", MANAGER_LEASE)["spec"] != full)
    delete_namespace(machine, api)
    api.call("POST", "/api/v1/namespaces", {"metadata": {"name": "later"}})
    say("on a full store the controller manager kept its lease; a deleted namespace freed quota")
