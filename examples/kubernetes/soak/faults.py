"""Events in which a process, the network or a disk fails. Each returns what it has done."""

import shutil
import signal

from soak.archive import FOLLOWER
from soak.cluster import MIB
from soak.scene import Scene
from store import Node

DISK_ERROR = 74
DAMAGED = 76


def kill_leader(scene: Scene) -> str:
    """Kills the leader."""
    return kill(scene, scene.cluster.leader())


def kill_follower(scene: Scene) -> str:
    """Kills a node that does not lead."""
    return kill(scene, scene.any_follower())


def kill(scene: Scene, node: Node) -> str:
    """Writes must go on without the node."""
    who = scene.describe(node)
    scene.machine.kill(node.name)
    scene.load.wait_for_writes()
    scene.let_pass(0, 10)
    scene.cluster.start(node)
    return f"killed {who}"


def kill_all(scene: Scene) -> str:
    """Kills all nodes at once."""
    for node in scene.cluster.nodes:
        scene.machine.send_signal(node.name, signal.SIGKILL)
    for node in scene.cluster.nodes:
        scene.machine.kill(node.name)
    scene.let_pass(0, 3)
    scene.cluster.start(*scene.cluster.nodes)
    return "killed all nodes"


def freeze(scene: Scene) -> str:
    """Stops a node for a while, as when a virtual machine is paused."""
    node = scene.any_node()
    who = scene.describe(node)
    scene.machine.send_signal(node.name, signal.SIGSTOP)
    scene.let_pass(2, 8)
    scene.machine.send_signal(node.name, signal.SIGCONT)
    return f"froze {who} with SIGSTOP"


def partition(scene: Scene) -> str:
    """Cuts the leader off from its peers, while clients still reach it."""
    assert scene.sandbox
    cluster = scene.cluster
    old = cluster.leader()
    others = [node for node in cluster.nodes if node is not old]
    scene.alarms.allow("cannot_reconnect", *cluster.nodes)
    with scene.sandbox.cut_off(old.name, [node.peer_port for node in cluster.nodes]):
        scene.machine.wait_for("a new leader", lambda: any(map(Node.is_leader, others)))
        scene.let_pass(2, 10)
    return f"cut off the leader {old.name}"


def low_disk(scene: Scene) -> str:
    """Nearly fills a node's disk. Writes must go on."""
    assert scene.sandbox
    node = scene.cluster.nodes[-1]
    who = scene.describe(node)
    scene.alarms.allow("low_space", node)
    with scene.sandbox.full_disk(scene.cluster.data(node), free_bytes=20 * MIB):
        scene.alarms.require("low_space", node)
        scene.load.wait_for_writes()
    return f"nearly filled the disk of {who}"


def full_disk(scene: Scene) -> str:
    """Fills a node's disk. The node may exit, and writes must go on."""
    assert scene.sandbox
    node = scene.cluster.nodes[-1]
    who = scene.describe(node)
    scene.alarms.allow("low_space", node)
    scene.machine.allow_exit(node.name)
    with scene.sandbox.full_disk(scene.cluster.data(node), free_bytes=0):
        scene.alarms.require("low_space", node)
        scene.load.wait_for_writes()
        scene.let_pass(5, 30)
        stop_after_disk_error(scene, node)
    scene.cluster.start(node)
    return f"filled the disk of {who}, and restarted it"


def lose_directory(scene: Scene) -> str:
    """Deletes the files of a running node, and follows docs/incidents/node.md."""
    node = scene.any_node()
    who = scene.describe(node)
    scene.alarms.allow("directory_lost", node)
    # While it is replaced, the configuration lists a node that is not a member.
    scene.alarms.allow("not_members", *scene.cluster.nodes)
    scene.machine.allow_exit(node.name)
    scene.cluster.erase(node)
    scene.alarms.require("directory_lost", node)
    scene.load.wait_for_writes()
    stop_after_disk_error(scene, node)
    scene.cluster.replace(node)
    return f"deleted the data of {who}, and replaced it"


def stop_after_disk_error(scene: Scene, node: Node) -> None:
    """Stops a node that may have exited already, because it could not write."""
    scene.machine.send_signal(node.name, signal.SIGTERM)
    scene.machine.wait_for_exit(node.name, (0, DISK_ERROR))


def damage_log(scene: Scene) -> str:
    """Damages a node's log. The node must refuse to start, and is replaced."""
    node = scene.any_node()
    scene.alarms.allow("not_members", *scene.cluster.nodes)
    scene.machine.stop(node.name)
    with min(scene.cluster.data(node).glob("log/*.wal")).open("r+b") as segment:
        # Every log is longer than this, even that of a member that has just joined.
        segment.seek(2000)
        segment.write(b"damage")
    scene.cluster.launch(node)
    scene.machine.wait_for_exit(node.name, (DAMAGED,))
    scene.cluster.replace(node)
    return f"damaged the log of {node.name}, and replaced it"


def damage_checkpoint(scene: Scene) -> str:
    """Damages a node's checkpoint. The node must get the state again."""
    node = scene.any_node()
    data = scene.cluster.data(node)
    scene.alarms.allow("lacks_state", node)
    scene.cluster.command("snapshot")
    scene.machine.stop(node.name)
    with (data / "state" / "db").open("r+b") as file:
        # Most of the file is unused, so damage in one place would seldom matter.
        for offset in range(2048, file.seek(0, 2), 4096):
            file.seek(offset)
            file.write(b"damage")
    scene.cluster.start(node)
    set_aside = list(data.glob("state.damaged-*"))
    for directory in set_aside:
        shutil.rmtree(directory)
    # sled takes some damaged files for empty ones, and then the node has nothing to set aside.
    return f"damaged the checkpoint of {node.name}, which {'kept' if set_aside else 'dropped'} it"


def kill_archive_follower(scene: Scene) -> str:
    """Kills `backup follow`, and restarts it once the nodes raise `archive_lags`."""
    scene.alarms.allow("archive_lags", *scene.cluster.nodes)
    scene.machine.kill(FOLLOWER)
    scene.alarms.require("archive_lags", *scene.cluster.nodes)
    scene.archive.follow()
    return "killed the archive's follower"


def hide_archive(scene: Scene) -> str:
    """Takes the archive's directory away, as when its disk is unmounted."""
    scene.alarms.allow("archive_lags", *scene.cluster.nodes)
    away = scene.archive.directory.rename(scene.machine.directory / "archive.away")
    scene.alarms.require("archive_lags", *scene.cluster.nodes)
    away.rename(scene.archive.directory)
    return "took the archive's directory away"
