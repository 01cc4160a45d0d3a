#!/usr/bin/env python3
"""Runs Kubernetes on Quorate, restarts every node, kills the leader, and checks every event."""

import sys
from contextlib import ExitStack

from accidents import clean_up_a_full_store, undo_a_delete
from checks import check_events, check_no_failure
from clients import Clients, wait_for_writes
from control_plane import ControlPlane
from deployment import NODES, REPLICAS, Deployment
from kubeadm import Kubeadm
from machine import Machine
from runner import main, say
from store import Store


def start(machine: Machine, store: Store) -> ControlPlane:
    """Starts Quorate, lets kubeadm check it, and starts Kubernetes."""
    store.start(*store.nodes)
    say(f"Quorate runs at {','.join(store.urls())}; {store.leader().name} leads")
    kubeadm = Kubeadm(machine, store)
    kubeadm.check_external_etcd()
    say(f"the preflight of kubeadm {kubeadm.version} accepts Quorate as an external etcd")
    kubeadm.create_certificates()
    control_plane = ControlPlane(machine, kubeadm.certificates)
    control_plane.start(store)
    say("two API servers are ready; the controller manager and the scheduler start")
    return control_plane


def restart_each_node(machine: Machine, store: Store, clients: Clients) -> None:
    """Restarts the followers and then the leader, and checks that no request fails."""
    leader = store.leader()
    for node in sorted(store.nodes, key=lambda node: node is leader):
        store.wait_until_safe_to_stop(node)
        who = f"the {'leader' if node is store.leader() else 'follower'} {node.name}"
        machine.stop(node.name)
        wait_for_writes(machine, clients)
        store.start(node)
        wait_for_writes(machine, clients)
        check_no_failure(clients, f"at the restart of {who}")
        say(f"restarted {who}; no request failed")


def kill_leader(machine: Machine, store: Store, clients: Clients) -> None:
    """Kills the leader, waits until writes succeed without it, and restarts it."""
    store.wait_until_safe_to_stop(store.leader())
    old = store.leader()
    machine.kill(old.name)
    say(f"killed the leader {old.name}")
    new = store.leader()
    wait_for_writes(machine, clients)
    say(f"{new.name} leads; {len(clients.failures())} requests failed, which a crash may cause")
    store.start(old)
    wait_for_writes(machine, clients)


def run_steps(machine: Machine, cleanup: ExitStack) -> None:
    """Runs the steps in their order."""
    store = Store(machine)
    control_plane = start(machine, store)
    servers = control_plane.servers
    deployment = Deployment(servers[0])
    deployment.create()
    machine.wait_for("the Deployment's pods", deployment.advance)
    say(f"a Deployment has {REPLICAS} pods on {NODES} fake Nodes")

    clients = Clients(servers)
    cleanup.callback(clients.abandon)
    for server in servers:
        clients.watch(server)
    clients.start()
    wait_for_writes(machine, clients)
    check_no_failure(clients, "before any node was stopped")
    say(f"{len(clients.writers)} clients write ConfigMaps, and {len(clients.watchers)} watch them")
    restart_each_node(machine, store, clients)
    kill_leader(machine, store, clients)

    clients.finish()
    machine.wait_for("the last event", lambda: not any(w.is_alive() for w in clients.watchers))
    check_events(clients)
    say(
        f"both watches got all {len(clients.acknowledged())} acknowledged writes, once and in order"
    )
    # The controllers can do this only if their own watches have survived.
    deployment.update(2)
    machine.wait_for("the rolling update", deployment.advance)
    say(f"a rolling update replaced all {REPLICAS} pods")
    undo_a_delete(machine, control_plane)
    say("a deleted namespace came back, with the same pods")
    clean_up_a_full_store(machine, store, control_plane)


if __name__ == "__main__":
    sys.exit(
        main(__doc__, run_steps, "no request failed at a planned stop, and no event was missed")
    )
