"""The archive: its archiver, its checks, and the restore at the end."""

import json
from contextlib import ExitStack

from api import Json
from machine import ExampleError, Machine, find_quorate, flags
from soak.cluster import Cluster
from soak.verdict import Verdict, judge

FOLLOWER = "follower"
RESTORE_CLAIM = "the archive restores"
# Old files are deleted even in a short run, and a lag raises the alarm after 18 s.
FOLLOW_FLAGS = flags(keep="5m", within="3s")


class Archive:
    """A directory that `quorate backup follow` writes."""

    def __init__(self, machine: Machine, cluster: Cluster) -> None:
        self.directory = machine.directory / "archive"
        self._machine = machine
        self._cluster = cluster
        self._checks = 0

    def follow(self) -> None:
        """Starts the follower."""
        command = [find_quorate(), "backup", "follow", str(self.directory), *FOLLOW_FLAGS]
        self._machine.start(FOLLOWER, command)

    def check(self) -> None:
        """Waits until the archive has every write so far, and verifies it.

        Old files are removed, so one check at the end would miss most gaps.
        """
        revision = self._cluster.mark()
        self._machine.wait_for("the archive to catch up", lambda: self._reaches(revision))
        spans = self._cluster.ask("backup", "verify", str(self.directory))["spans"]
        if is_broken(spans):
            raise ExampleError(f"the archive has a gap, or a new timeline: {spans}")
        self._checks += 1

    def restore(self, cleanup: ExitStack) -> Verdict:
        """Restores the archive into a new cluster, and compares all keys and values."""
        # Leases still expire, so both sides use one revision.
        revision = str(self._cluster.mark())
        live = self._cluster.export("--revision", revision)
        self.check()
        machine = Machine(self._machine.directory / "restored")
        machine.directory.mkdir()
        cleanup.callback(machine.kill_all)
        cluster = Cluster(machine, "restored")
        cluster.command("restore", str(self.directory), "--to", revision)
        cluster.start(*cluster.nodes)
        restored = cluster.export()
        cluster.mark()
        faults = [f"the restored cluster lacks {line[:120]}" for line in sorted(live - restored)]
        faults += [f"only the restored cluster has {it[:120]}" for it in sorted(restored - live)]
        evidence = f"{len(live)} equal keys in a new cluster; verified {self._checks} times"
        return judge(RESTORE_CLAIM, faults, evidence)

    def _reaches(self, revision: int) -> bool:
        """Whether the archive covers everything up to a revision, or is broken and never will."""
        shown = self._machine.attempt(find_quorate(), "backup", "show", "--json", "archive")
        spans = json.loads(shown.stdout)["spans"] if shown.returncode == 0 else []
        return bool(spans) and (spans[0]["to"]["revision"] >= revision or is_broken(spans))


def is_broken(spans: list[Json]) -> bool:
    """A second span alone is not a gap: a new base can be ahead of the logs for a moment."""
    return any(span["gap"] or span["line"] != 1 for span in spans)
