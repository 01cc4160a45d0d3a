#!/usr/bin/env python3
"""Runs Kubernetes on Quorate, restarts every node, kills the leader, and checks every event."""

import argparse
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from checks import check_events, check_no_failure
from clients import Clients
from control_plane import PROGRAMS, ControlPlane
from deployment import NODES, REPLICAS, Deployment
from kubeadm import Kubeadm
from machine import ExampleError, Machine, NotInstalledError, find_kubernetes
from store import Store

STARTED = time.monotonic()
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# The exit code by which Automake and Meson know a skipped test.
SKIPPED = 77


def say(text: str) -> None:
    """Prints a line of the timeline."""
    print(f"{time.monotonic() - STARTED:5.1f} s  {text}", flush=True)


def start(machine: Machine, store: Store) -> ControlPlane:
    """Starts Quorate, lets kubeadm check it, and starts Kubernetes."""
    store.start(*store.nodes)
    say(f"Quorate runs at {','.join(store.urls())}; {store.leader().name} leads")
    kubeadm = Kubeadm(machine, store)
    kubeadm.check_external_etcd()
    say(f"the preflight of kubeadm {kubeadm.version} accepts Quorate as an external etcd")
    kubeadm.create_certificates()
    control_plane = ControlPlane(machine, store, kubeadm.certificates)
    control_plane.start()
    say("two API servers are ready; the controller manager and the scheduler start")
    return control_plane


def wait_for_writes(machine: Machine, clients: Clients) -> None:
    """Waits until each writer has finished its current round, and succeeded in several more."""
    goals = [(writer, writer.rounds + 5) for writer in clients.writers]
    machine.wait_for("writes", lambda: all(writer.rounds >= goal for writer, goal in goals))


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
    servers = start(machine, store).servers
    deployment = Deployment(servers[0])
    deployment.create()
    machine.wait_for("the Deployment's pods", deployment.advance)
    say(f"a Deployment has {REPLICAS} pods on {NODES} fake Nodes")

    clients = Clients(servers)
    cleanup.callback(clients.abandon)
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


def run(directory: Path) -> None:
    """Runs the example, and stops every process however it ends."""
    for program in ("kubeadm", *PROGRAMS):
        find_kubernetes(program)
    machine = Machine(directory)
    with ExitStack() as cleanup:
        cleanup.callback(machine.kill_all)
        try:
            run_steps(machine, cleanup)
        finally:
            # A second Ctrl-C must not interrupt the cleanup.
            for number in STOP_SIGNALS:
                signal.signal(number, signal.SIG_IGN)


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keep", action="store_true", help="keep the configurations and logs")
    keep = parser.parse_args().keep
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    directory = Path(tempfile.mkdtemp(prefix="quorate-kubernetes-"))
    try:
        run(directory)
        say("OK: no request failed at a planned stop, and no event was missed")
        return 0
    except NotInstalledError as error:
        print(f"skipped: {error}; see examples/kubernetes/README.md", file=sys.stderr)
        return SKIPPED
    except KeyboardInterrupt:
        say("interrupted; all servers are stopped")
        return 130
    except (ExampleError, OSError) as error:
        print(f"failed: {error}", file=sys.stderr)
        keep = keep or any(directory.glob("*.log"))
        return 1
    finally:
        if keep:
            print(f"the configurations and logs are in {directory}", file=sys.stderr)
        else:
            shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())
