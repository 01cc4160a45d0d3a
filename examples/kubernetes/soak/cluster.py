"""The store, as an operator sees it: through the command line and its files."""

import json
import shutil
from pathlib import Path

from api import Json
from machine import ExampleError, Machine
from store import Node, Store

MIB = 1 << 20
HISTORY_BYTES = 8 * MIB

# With the defaults, the log and the history would grow for hours, and look like a leak.
SMALL_LIMITS = f"""
[raft]
snapshot_entries = 2_000
trailing_entries = 1_000

[storage]
segment_bytes = {MIB}
history_bytes = {HISTORY_BYTES}
min_free_bytes = {32 * MIB}
"""


class Cluster(Store):
    """Three nodes with small limits, and a fourth that is sometimes a member."""

    def __init__(self, machine: Machine, name: str, binary: str | None = None) -> None:
        super().__init__(machine, name, binary)
        self.settings += SMALL_LIMITS
        self.write_config()
        self.guest = self.new_node(4, self._quorate)

    def command(self, *arguments: str) -> str:
        """Runs `quorate`, and returns its standard output. Fails if the command does."""
        result = self._machine.attempt(self._quorate, "--timeout-ms=60000", *arguments)
        if result.returncode != 0:
            what = f"quorate {' '.join(arguments)} has exited with {result.returncode}"
            raise ExampleError(f"{what}:\n{result.stdout[-1000:]}{result.stderr}")
        return result.stdout

    def ask(self, *arguments: str) -> Json:
        """Runs `quorate --json`, and returns its answer."""
        return dict(json.loads(self.command("--json", *arguments)))

    def export(self, *arguments: str) -> set[str]:
        """Returns a line for each key and its value."""
        records = map(json.loads, self.command("export", *arguments).splitlines())
        times = ("ttl_ms", "expires_ms")
        return {json.dumps({k: v for k, v in it.items() if k not in times}) for it in records}

    def mark(self) -> int:
        """Makes a write, and returns its revision."""
        return int(self.ask("put", "long-run/mark", "")["revision"])

    def trouble(self) -> list[str]:
        """Returns why the cluster is not well: nothing if all nodes vote and have no alarm."""
        result = self._machine.attempt(self._quorate, "status", "--json")
        if result.returncode != 0:
            return [result.stderr.strip() or result.stdout.strip()]
        status = json.loads(result.stdout)
        health = status["health"]
        found = []
        if health["verdict"] != "healthy" or health["voters_up"] != len(self.nodes):
            found.append(f"{health['verdict']}, with {health['voters_up']} voters up")
        for node in status["nodes"]:
            if "error" in node:
                found.append(f"{node['address']}: {node['error']}")
            elif alarms := node["status"]["alarms"]:
                found.append(f"n{node['status']['node']} has the alarms {alarms}")
        if found:
            return found
        # This also compares the hashes of the nodes' states.
        doctor = self._machine.attempt(self._quorate, "doctor")
        return [] if doctor.returncode == 0 else [doctor.stdout + doctor.stderr]

    def wait_until_well(self) -> None:
        """Waits until there is no trouble."""
        try:
            self._machine.wait_for("a healthy cluster without alarms", lambda: not self.trouble())
        except ExampleError as error:
            raise ExampleError("\n".join([str(error), *self.trouble()])) from error

    def data(self, node: Node) -> Path:
        """Returns a node's data directory."""
        return self._machine.directory / node.name

    def erase(self, node: Node) -> None:
        """Deletes a node's files. The directory stays, because it may be a mount point."""
        for path in list(self.data(node).iterdir()):
            if path.is_dir():
                shutil.rmtree(path, ignore_errors=True)
            else:
                path.unlink(missing_ok=True)

    def join(self, node: Node) -> None:
        """Starts a new member, which has an empty directory."""
        others = [f"127.0.0.1:{other.api.port}" for other in self.nodes if other is not node]
        self.launch(node, "--join", ",".join(others))

    def replace(self, node: Node) -> None:
        """Replaces a stopped member as docs/operate/members.md says."""
        self.command("member", "replace", str(node.number), "--yes")
        self.erase(node)
        self.join(node)
