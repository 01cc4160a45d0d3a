#!/usr/bin/env python3
"""Moves a running Kubernetes from etcd to Quorate and back, and checks every event."""

import sys
import time
from contextlib import ExitStack

from api import Api
from checks import check_events, check_no_failure
from clients import CONFIG_MAPS, Clients, wait_for_writes
from control_plane import ControlPlane
from deployment import REPLICAS, Deployment
from etcd import Etcd
from kubeadm import Kubeadm
from machine import ExampleError, Machine, find_quorate, flags
from runner import main, say
from store import Store

WRITERS = 4


def resource_version(server: Api) -> int:
    """Returns the store's revision, as Kubernetes' clients see it."""
    return int(server.call("GET", CONFIG_MAPS)["metadata"]["resourceVersion"])


class Move:
    """A control plane with a Deployment, and the stores that it moves between."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        kubeadm = Kubeadm(machine, None)
        kubeadm.create_certificates()
        self._old_etcd = Etcd(machine, ["old-etcd"], kubeadm.certificates)
        self._new_etcd = Etcd(machine, ["new-etcd"], kubeadm.certificates)
        self._store = Store(machine)
        self._control_plane = ControlPlane(machine, kubeadm.certificates)
        self.servers = self._control_plane.servers
        # This server has no cache, so its answers are the store's.
        self.uncached = self.servers[1]
        self._deployment = Deployment(self.uncached)

    def start(self) -> None:
        """Starts Kubernetes on etcd, and an empty Quorate."""
        self._old_etcd.start()
        self._control_plane.start(self._old_etcd)
        self._deployment.create()
        self._store.start(*self._store.nodes)
        self._machine.wait_for("the Deployment's pods", self._deployment.advance)
        say(f"Kubernetes runs on etcd, and a Deployment has {REPLICAS} pods")

    def copy(self) -> None:
        """Copies etcd to Quorate, and keeps following it."""
        self._machine.start("migrate", self._migrate())
        self._machine.wait_for("the copy", lambda: "following etcd" in self._machine.log("migrate"))
        say("Quorate has a copy, and follows etcd")

    def switch(self) -> None:
        """Freezes etcd, opens Quorate, and restarts the API servers on it."""
        before = self._state()
        self._machine.allow_exit("migrate")
        say(self._machine.run(*self._migrate(), "--finish").strip())
        # The API servers could not be given both stores in advance: gRPC would have used both.
        self._control_plane.kill_api_servers()
        self._old_etcd.kill()
        self._control_plane.start_api_servers(self._store)
        self._check_state(*before, "Quorate")
        self._machine.wait_for_exit("migrate")

    def go_back(self) -> None:
        """Moves to a new etcd. Nothing freezes Quorate, so the API servers stop first."""
        before = self._state()
        started = time.monotonic()
        self._control_plane.kill_api_servers()
        self._machine.run(find_quorate(), "backup", "save", "--format", "etcd", "snapshot.db")
        for node in self._store.nodes:
            self._machine.kill(node.name)
        self._new_etcd.restore("snapshot.db")
        self._new_etcd.start()
        self._control_plane.start_api_servers(self._new_etcd)
        say(f"the return to etcd through a snapshot took {time.monotonic() - started:.1f} s")
        self._check_state(*before, "etcd")

    def scale(self, replicas: int) -> None:
        """Checks that the controller manager and the scheduler, never restarted, still work."""
        self._deployment.scale(replicas)
        self._machine.wait_for("the new pods", self._deployment.advance)
        say(f"the Deployment grew to {replicas} pods, and all are bound to Nodes")

    def _migrate(self) -> list[str]:
        etcd = self._old_etcd
        tls = flags(from_ca=etcd.ca, from_cert=etcd.client_cert, from_key=etcd.client_key)
        return [find_quorate(), "migrate", "--from", ",".join(etcd.urls()), *tls]

    def _state(self) -> tuple[int, set[tuple[str, str]]]:
        return resource_version(self.uncached), self._deployment.pods()

    def _check_state(self, old_version: int, old_pods: set[tuple[str, str]], store: str) -> None:
        version, pods = self._state()
        if version < old_version:
            raise ExampleError(f"the resource version fell from {old_version} to {version}")
        if pods != old_pods:
            raise ExampleError(f"the pods differ on {store}: {sorted(pods ^ old_pods)[:5]}")
        say(f"the API servers use {store}; the pods have the same UIDs and resource versions")


def move_under_load(machine: Machine, move: Move, clients: Clients) -> None:
    """Moves to Quorate while clients write and watch, and checks their records."""
    # A server with a cache refuses older versions after any restart, and its clients list again.
    clients.watch(move.uncached)
    clients.start()
    wait_for_writes(machine, clients)
    move.copy()
    wait_for_writes(machine, clients)
    check_no_failure(clients, "during the copy")
    move.switch()
    wait_for_writes(machine, clients)
    say(f"writes paused for {clients.longest_pause():.1f} s")
    # This watch gets from Quorate the events that the first one got from etcd.
    clients.watch(move.uncached)
    clients.finish()
    machine.wait_for("the last event", lambda: not any(w.is_alive() for w in clients.watchers))
    check_events(clients)
    say(f"both watches got all {len(clients.acknowledged())} writes, once and in order")


def run_steps(machine: Machine, cleanup: ExitStack) -> None:
    """Runs the steps in their order."""
    move = Move(machine)
    move.start()
    clients = Clients(move.servers, WRITERS)
    cleanup.callback(clients.abandon)
    move_under_load(machine, move, clients)
    move.scale(REPLICAS + 3)
    move.go_back()
    move.scale(REPLICAS + 6)


if __name__ == "__main__":
    sys.exit(main(__doc__, run_steps, "Kubernetes moved to Quorate and back, and lost nothing"))
