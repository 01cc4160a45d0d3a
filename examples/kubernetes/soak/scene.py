"""Everything that an event can touch."""

import random
import time
from dataclasses import dataclass

from control_plane import ControlPlane
from deployment import Deployment
from machine import Machine
from soak.alarms import Alarms
from soak.archive import Archive
from soak.cluster import Cluster
from soak.load import Load
from soak.sandbox import Sandbox
from store import Node


@dataclass
class Scene:
    """The running system."""

    machine: Machine
    cluster: Cluster
    control_plane: ControlPlane
    deployment: Deployment
    archive: Archive
    load: Load
    alarms: Alarms
    sandbox: Sandbox | None
    chance: random.Random

    def any_node(self) -> Node:
        """Chooses a node."""
        return self.chance.choice(self.cluster.nodes)

    def any_follower(self) -> Node:
        """Chooses a node that does not lead."""
        leader = self.cluster.leader()
        return self.chance.choice([node for node in self.cluster.nodes if node is not leader])

    def describe(self, node: Node) -> str:
        """Returns a node's name with its role."""
        return f"the {'leader' if node is self.cluster.leader() else 'follower'} {node.name}"

    def let_pass(self, least_seconds: float, most_seconds: float) -> None:
        """Lets a fault or a pause last for a random time. Fails if a server exits meanwhile."""
        end = time.monotonic() + self.chance.uniform(least_seconds, most_seconds)
        self.machine.wait_for("time to pass", lambda: time.monotonic() > end)
