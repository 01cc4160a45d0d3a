"""Events that an operator causes, on purpose or by mistake. Each returns what it has done."""

import json
import shutil
import socket
import ssl

from accidents import delete_namespace, undo_a_delete
from machine import ExampleError, find_quorate
from soak.scene import Scene
from store import Node

REMOVED = 66
SETTINGS = "long-run/settings/"


def upgrade(scene: Scene) -> str:
    """Upgrades node by node as docs/upgrading.md says, and then starts the archive."""
    cluster = scene.cluster
    old = versions(scene)
    cluster.command("backup", "save", "before-upgrade.backup")
    for node in scene.chance.sample(cluster.nodes, len(cluster.nodes)):
        scene.let_pass(2, 5)
        node.binary = find_quorate()
        cluster.restart(node)
        scene.load.wait_for_writes()

    def has_newest_level() -> bool:
        level = cluster.ask("status")["level"]
        return bool(level["cluster"] == level["newest"])

    scene.machine.wait_for("the newest level", has_newest_level)
    scene.archive.follow()
    return f"upgraded from {old} to {versions(scene)}, and started the archive"


def versions(scene: Scene) -> str:
    """Returns the versions that the nodes report."""
    found = {node.api.call("GET", "/v1/status")["version"] for node in scene.cluster.nodes}
    return " and ".join(sorted(found))


def restart(scene: Scene) -> str:
    """Restarts a node with SIGTERM."""
    node = scene.any_node()
    who = scene.describe(node)
    scene.cluster.restart(node)
    return f"restarted {who}"


def transfer(scene: Scene) -> str:
    """Makes another node the leader."""
    node = scene.any_follower()
    scene.cluster.command("leader", "transfer", "--to", str(node.number))
    return f"transferred leadership to {node.name}"


def add_and_remove(scene: Scene) -> str:
    """Adds a fourth voter and removes it, as docs/operate/members.md says."""
    cluster = scene.cluster
    guest = cluster.guest
    number = str(guest.number)
    cluster.nodes.append(guest)
    scene.alarms.allow("not_members", *cluster.nodes)
    cluster.write_config()
    cluster.command("certs", "node", number, "--renew")
    addresses = [f"--client=127.0.0.1:{guest.api.port}", f"--peer=127.0.0.1:{guest.peer_port}"]
    cluster.command("member", "add", number, *addresses)
    cluster.join(guest)
    cluster.wait_until_well()
    if scene.chance.random() < 0.5:
        cluster.command("leader", "transfer", "--to", number)
    scene.load.wait_for_writes()
    who = scene.describe(guest)
    cluster.command("member", "remove", number, "--yes")
    scene.machine.wait_for_exit(guest.name, (REMOVED,))
    cluster.nodes.remove(guest)
    cluster.write_config()
    shutil.rmtree(cluster.data(guest))
    return f"added a member, and removed it as {who}"


def renew_certificates(scene: Scene) -> str:
    """Renews the certificates of all nodes, which must use them without a restart."""
    for node in scene.cluster.nodes:
        renew(scene, node)
    return "renewed the certificates of all nodes"


def wrong_certificate(scene: Scene) -> str:
    """Gives a node the peer certificate of another one, and then a new one of its own."""
    node, other = scene.chance.sample(scene.cluster.nodes, 2)
    who = scene.describe(node)
    certificates = scene.cluster.ca.parent
    scene.alarms.allow("cannot_restart", node)
    for name in ("peer.pem", "peer.key"):
        source = certificates / f"node-{other.number}" / name
        shutil.copy(source, certificates / f"node-{node.number}")
    scene.alarms.require("cannot_restart", node)
    renew(scene, node)
    return f"gave {who} the certificate of {other.name}"


def renew(scene: Scene, node: Node) -> None:
    """Renews a node's certificates, and waits until it presents the new one."""
    # A key and its certificate are two files, which do not match for a moment.
    scene.alarms.allow("cannot_restart", node)
    scene.cluster.command("certs", "node", str(node.number), "--renew")
    file = scene.cluster.ca.parent / f"node-{node.number}" / "client.pem"
    new = ssl.PEM_cert_to_DER_cert(file.read_text())

    def presents_it() -> bool:
        with (
            socket.create_connection(("127.0.0.1", node.api.port), timeout=30) as plain,
            node.api.tls.wrap_socket(plain, server_hostname="127.0.0.1") as connection,
        ):
            return connection.getpeercert(binary_form=True) == new

    scene.machine.wait_for(f"{node.name} to use its new certificate", presents_it)


def delete_prefix(scene: Scene) -> str:
    """Deletes a prefix by mistake, and undoes that with `rollback`."""
    cluster = scene.cluster
    values = [scene.chance.randbytes(scene.chance.randrange(300)).hex() for _ in range(300)]
    rows = [json.dumps({"key": f"{SETTINGS}{n}", "value": it}) for n, it in enumerate(values)]
    (scene.machine.directory / "settings.jsonl").write_text("\n".join(rows) + "\n")
    cluster.command("import", "settings.jsonl")
    before = cluster.export(SETTINGS)
    revision = cluster.mark()
    cluster.command("del", "--prefix", SETTINGS, "--yes")
    if len(before) != len(rows) or cluster.export(SETTINGS):
        raise ExampleError(f"the keys of {SETTINGS} were not all written, or not all deleted")
    scene.load.wait_for_writes()
    source = scene.chance.choice(["the history", "the archive"])
    options = ["--prefix", SETTINGS, "--to", str(revision), "--yes"]
    if source == "the archive":
        scene.archive.check()
        options += ["--from", str(scene.archive.directory)]
    cluster.command("rollback", *options)
    if differing := cluster.export(SETTINGS) ^ before:
        raise ExampleError(f"the rollback left differences, such as {min(differing)[:120]}")
    return f"deleted {len(before)} keys, and rolled them back from {source}"


def lose_namespace(scene: Scene) -> str:
    """Deletes a namespace by mistake, and brings it back."""
    undo_a_delete(scene.machine, scene.control_plane)
    delete_namespace(scene.machine, scene.control_plane.servers[1])
    return "deleted a namespace, and rolled it back"


def roll_out(scene: Scene) -> str:
    """Replaces all pods. The controllers can do that only if their watches have survived."""
    scene.deployment.update(scene.chance.randrange(2, 1 << 30))
    scene.machine.wait_for("the rolling update", scene.deployment.advance)
    return "replaced the pods of a Deployment"
