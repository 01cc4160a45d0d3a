#!/usr/bin/env python3
"""Runs Kubernetes on Quorate for hours, through an upgrade and random faults and accidents."""

import random
import sys
import time
from contextlib import ExitStack
from functools import partial

from control_plane import ControlPlane
from deployment import Deployment
from kubeadm import Kubeadm
from machine import ExampleError, Machine, flags
from runner import run_and_report, say
from soak.alarms import Alarms
from soak.archive import RESTORE_CLAIM, Archive
from soak.cluster import Cluster
from soak.growth import Growth
from soak.load import Load
from soak.options import Options, parse_options
from soak.sandbox import PROGRAMS, Sandbox
from soak.scene import Scene
from soak.schedule import EVENTS, UPGRADE, Schedule
from soak.verdict import Result, Verdict, judge, print_table

RECOVERY_CLAIM = "it recovered from each event"


def choose_events(options: Options, sandbox: Sandbox | None) -> list[str]:
    """Returns the events that are wanted, and possible on this machine."""
    wanted = options.once or list(EVENTS)
    impossible = [name for name in wanted if EVENTS[name].needs_sandbox and not sandbox]
    if impossible:
        reason = f"these events need root and {', '.join(PROGRAMS)}: {', '.join(impossible)}"
        if options.once:
            raise ExampleError(reason)
        say(f"left out, because {reason}")
    return [name for name in wanted if name not in impossible]


def start(options: Options, machine: Machine, sandbox: Sandbox | None, cleanup: ExitStack) -> Scene:
    """Starts the old version, Kubernetes and the load."""
    cluster = Cluster(machine, "long-run", options.old_binary)
    if sandbox:
        sandbox.mount_disk(cluster.data(cluster.nodes[-1]), cleanup)
    cluster.start(*cluster.nodes)
    alarms = Alarms(machine, [*cluster.nodes, cluster.guest])
    for worker in alarms.workers:
        cleanup.callback(worker.abandon)
        worker.start()
    kubeadm = Kubeadm(machine, cluster)
    kubeadm.create_certificates()
    # By default, Kubernetes' Events would pile up for an hour.
    control_plane = ControlPlane(machine, kubeadm.certificates, flags(event_ttl="3m"))
    control_plane.start(cluster)
    deployment = Deployment(control_plane.servers[0])
    deployment.create()
    machine.wait_for("the Deployment's pods", deployment.advance)
    load = Load(machine, cluster, control_plane.servers, options.seed)
    cleanup.callback(load.abandon)
    load.start()
    load.wait_for_writes()
    say(f"Kubernetes {kubeadm.version} runs on three nodes with TLS, and clients write and watch")
    archive = Archive(machine, cluster)
    chance = random.Random(options.seed)
    return Scene(
        machine, cluster, control_plane, deployment, archive, load, alarms, sandbox, chance
    )


def run_events(options: Options, scene: Scene, names: list[str], growth: Growth) -> Verdict:
    """Runs the upgrade and the events. It ends at the first one without a recovery."""
    schedule = Schedule(scene, options.seed)
    started = time.monotonic()
    try:
        if options.once is None:
            # The old version should have written checkpoints, and trimmed its log.
            old_seconds = min(options.seconds / 20, 150)
            scene.let_pass(old_seconds, old_seconds)
            schedule.run("upgrade", UPGRADE)
            schedule.run_until(started + options.seconds / 2, names)
            say("from now on no node and no follower is restarted, so that a leak can show")
            growth.begin_judging()
            gentle = [name for name in names if not EVENTS[name].restarts]
            schedule.run_until(started + options.seconds, gentle)
        else:
            schedule.run("upgrade", UPGRADE)
            for name in names:
                schedule.run(name, EVENTS[name])
        scene.load.finish()
    except (ExampleError, OSError) as error:
        return judge(RECOVERY_CLAIM, [f"in {scene.alarms.event}: {error}"], "")
    evidence = f"{len(schedule.done)} events in {(time.monotonic() - started) / 60:.0f} minutes"
    if left_out := [name for name in EVENTS if name not in schedule.done]:
        evidence += f"; not run: {', '.join(left_out)}"
    return judge(RECOVERY_CLAIM, [], evidence)


def restore(scene: Scene, recovery: Verdict, cleanup: ExitStack) -> Verdict:
    """Restores the archive, unless the cluster that it is compared with is broken."""
    if recovery.result is Result.FAILED:
        return Verdict(RESTORE_CLAIM, Result.UNKNOWN, "the run ended early")
    try:
        return scene.archive.restore(cleanup)
    except ExampleError as error:
        return judge(RESTORE_CLAIM, [str(error)], "")


def run_steps(options: Options, machine: Machine, cleanup: ExitStack) -> None:
    """Runs everything, prints the verdicts, and fails if one of them does."""
    sandbox = Sandbox.enter(machine)
    names = choose_events(options, sandbox)
    say(f"seed {options.seed}; the logs are in {machine.directory}")
    scene = start(options, machine, sandbox, cleanup)
    growth = Growth(machine, scene.cluster, scene.archive)
    cleanup.callback(growth.abandon)
    growth.start()
    recovery = run_events(options, scene, names, growth)
    growth.finish()
    verdicts = [recovery, *scene.load.verdicts(), scene.alarms.verdict(), growth.verdict()]
    verdicts.append(restore(scene, recovery, cleanup))
    print_table(verdicts)
    if failed := sum(verdict.result is Result.FAILED for verdict in verdicts):
        raise ExampleError(f"{failed} of {len(verdicts)} checks, with --seed {options.seed}")


def main() -> int:
    """Returns the exit code."""
    options = parse_options(__doc__)
    return run_and_report(partial(run_steps, options), "no check failed", keep=options.keep)


if __name__ == "__main__":
    sys.exit(main())
