#!/usr/bin/env python3
"""Runs the same API server and traffic on Quorate and on etcd, and prints what each costs."""

import argparse
import math
import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from control_plane import ControlPlane
from etcd import Etcd
from fleet import Fleet
from kubeadm import Kubeadm
from machine import Machine, find_kubernetes, find_quorate, flags
from runner import new_parser, run_and_report, say

Rows = dict[str, float]


def cpu_seconds(process: Path) -> float:
    """Returns `utime` plus `stime` of proc_pid_stat(5)."""
    fields = (process / "stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def own_mib(process: Path) -> float:
    """Returns the resident memory without mapped files."""
    return int((process / "status").read_text().partition("RssAnon:")[2].split()[0]) / 1024


def written_mib(directory: Path) -> float:
    """Returns all that was written to the directory's disk, or NaN if it is on no disk."""
    os.sync()
    disk = directory.stat().st_dev
    figures = Path(f"/sys/dev/block/{os.major(disk)}:{os.minor(disk)}/stat")
    return int(figures.read_text().split()[6]) / 2048 if figures.exists() else math.nan


def measure(machine: Machine, names: Sequence[str], fleet: Fleet, work: Callable[[], None]) -> Rows:
    """Returns what some work of the fleet costs the members with these names."""
    members = [Path(f"/proc/{machine.pid(name)}") for name in names]
    written, cpu = written_mib(machine.directory), sum(map(cpu_seconds, members))
    fleet.seconds.clear()
    began = time.monotonic()
    work()
    return {
        "elapsed, s": time.monotonic() - began,
        "the API's p99, ms": sorted(fleet.seconds)[len(fleet.seconds) * 99 // 100] * 1000,
        "the store's CPU time, s": sum(map(cpu_seconds, members)) - cpu,
        "written, MiB": written_mib(machine.directory) - written,
        "own memory, MiB": max(map(own_mib, members)),
    }


def run_on(options: argparse.Namespace, machine: Machine, certificates: Path, name: str) -> Rows:
    """Starts three members of one store and an API server, and measures both kinds of traffic."""
    names = [f"{name}-{number}" for number in range(3)]
    store = Etcd(machine, names, certificates)
    store.start([find_quorate(), "etcd"] if name == "quorate" else ())
    # No controller runs that would create the service account.
    plane = ControlPlane(machine, certificates, flags(disable_admission_plugins="ServiceAccount"))
    server = plane.start_one_api_server(store)
    for namespace in ("default", "kube-node-lease"):
        machine.wait_for(namespace, partial(server.answers, f"/api/v1/namespaces/{namespace}"))
    fleet = Fleet(server, options.nodes)
    fleet.register()
    say(f"{name} has {options.nodes} Nodes")
    rows = {}
    for phase, work in (
        (f"{options.nodes} Nodes", partial(fleet.beat, options.rounds)),
        (f"{options.pods} pods", partial(fleet.burst, options.pods)),
    ):
        for what, figure in measure(machine, names, fleet, work).items():
            rows[f"{phase}: {what}"] = figure
    machine.kill_all()
    return rows


def run_steps(options: argparse.Namespace, machine: Machine, _: ExitStack) -> None:
    """Measures one store after the other, and prints the table."""
    for program in (find_quorate(), find_kubernetes("etcd")):
        say(f"{program}: {machine.run(program, '--version').splitlines()[0]}")
    kubeadm = Kubeadm(machine, None)
    kubeadm.create_certificates()
    ours, theirs = (
        run_on(options, machine, kubeadm.certificates, it) for it in ("quorate", "etcd")
    )
    print("| | Quorate | etcd | ratio |\n|---|---|---|---|")
    for what, figure in ours.items():
        other = theirs[what]
        print(f"| {what} | {figure:.1f} | {other:.1f} | {figure / (other or math.nan):.2f} |")


def main() -> int:
    """Returns the exit code."""
    parser = new_parser(__doc__)
    parser.add_argument("--nodes", type=int, default=1_000, help="simulated kubelets")
    parser.add_argument("--rounds", type=int, default=3, help="their heartbeats, 10 s apart")
    parser.add_argument("--pods", type=int, default=10_000, help="the size of the burst")
    options = parser.parse_args()
    if min(options.nodes, options.rounds, options.pods) < 1:
        parser.error("--nodes, --rounds and --pods must be at least 1")
    return run_and_report(partial(run_steps, options), "no request failed", keep=options.keep)


if __name__ == "__main__":
    sys.exit(main())
