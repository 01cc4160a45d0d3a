"""Moving keys of 1 KB: into a restarted or new node, back in time, and from etcd."""

import subprocess
import time
from dataclasses import replace

from aetcd.rpc import rpc_pb2 as pb

from results import REDIS, Cost
from stores import Node, free_addresses, member_flags, wait_for
from width.backups import EMPTY, LARGE, LARGE_KEYS, large_entries, restore, restore_from, save
from width.meter import Meter, children, cost_of, expect
from width.rows import either, rows
from width.target import Target, base64_of, under


def start_again(target: Target, size: int, program: list[str]) -> Cost:
    """Stops the node, and times this program with the node's flags until it serves."""
    node = target.node
    node.stop()
    node.command = program + node.command[len(target.store.command) :]
    began = time.monotonic()
    node.start()
    node.wait_until_ready()
    cost = cost_of(node.cpu_seconds(), 0, time.monotonic() - began, units=size)
    everything = {name: base64_of(key) for name, key in under().items()}
    expect(int(node.call("kv/range", {**everything, "count_only": True})["count"]), size)
    return cost


def restart(target: Target, size: int) -> Cost:
    """Starts the node again."""
    return start_again(target, size, target.store.command)


def takeover(target: Target, size: int) -> Cost:
    """Starts Quorate on the directory of a stopped etcd."""
    with LARGE.running(target.etcd, target.etcd, target.draw, size) as source:
        return start_again(source, size, target.store.command)


def restore_and_start(target: Target, size: int) -> Cost:
    """Makes a directory from a database and starts on it, as a takeover does in one process."""
    restored, started = restore(target, size), restart(target, size)
    return Cost(restored.client + started.nodes, 0, restored.wall + started.wall)


def migrate(target: Target, size: int) -> Cost:
    """Copies a running etcd. Both its node and Quorate's count."""
    with LARGE.running(target.etcd, target.etcd, target.draw, size) as source:
        line = f"migrate --from {source.node.address}"
        with Meter([source.node, target.node], size, children) as meter:
            pipe = subprocess.PIPE
            copy = target.start(*target.words(line), stdout=pipe, stderr=subprocess.STDOUT)
            expect(any(b"following" in printed for printed in copy.stdout or ()))
            target.command(f"{line} --finish")
            copy.terminate()
            copy.wait()
    expect(target.count(), size)
    return meter.cost


def save_and_restore(target: Target, size: int) -> Cost:
    """Moves etcd in its own way: a snapshot is saved and restored, and a node starts on it."""
    path, saved = save(target, size, "")
    restored, started = restore_from(target, size, path), restart(target, size)
    wall = saved.wall + restored.wall + started.wall
    return Cost(saved.nodes + started.nodes, saved.client + restored.client, wall)


def on_etcd_only(target: Target, size: int) -> None:
    """Fills etcd, and leaves Quorate empty for the keys that move to it."""
    if not target.is_quorate:
        target.put_all(large_entries(target, size))


def new_member(target: Target, size: int) -> Cost:
    """Adds a learner, and waits until it has all keys."""
    client, peer = free_addresses(2)
    added = target.json("cluster/member/add", peerURLs=[f"http://{peer}"], isLearner=True)
    members = {it.get("name") or "new": it["peerURLs"][0] for it in added["members"]}
    flags = member_flags(target.folder / "new", f"http://{client}", peer, members)
    command = [*target.store.command, *flags, "--initial-cluster-state=existing"]
    target.put(b"last", target.value)

    def has_all_keys() -> bool:
        # A new member of an idle etcd may never get ready.
        target.put(b"busy", target.value)
        time.sleep(0.04)
        try:
            body = {"key": base64_of(b"last"), "serializable": True}
            return "kvs" in learner.call("kv/range", body, 0.5)
        except OSError:
            return False

    with target.meter(size) as meter:
        learner = Node([*command, "--log-level=error"], client, target.folder / "new.log")
        target.stack.callback(learner.kill)
        meter.nodes.append(learner)
        wait_for("the new member", has_all_keys)
    return meter.cost


def rollback(target: Target, size: int) -> Cost:
    """Brings back a deleted prefix. On etcd, this program lists the old keys and writes them."""
    revision = target.node.revision()
    target.call("KV/DeleteRange", pb.DeleteRangeRequest(**under()))
    with (target.command_meter if target.is_quorate else target.meter)(size) as meter:
        if target.is_quorate:
            target.command(f"rollback --prefix /k/ --to {revision} --yes")
        else:
            old = target.range(**under(), revision=revision).kvs
            target.put_all((it.key, it.value) for it in old)
    expect(target.count(), size)
    return meter.cost


def import_keys(target: Target, size: int) -> Cost:
    """Imports a file, beside `redis-cli --pipe`."""
    line = b'{"key":"%s","value":"%s"}\n' if target.is_quorate else b"SET %s %s\r\n"
    path = target.folder / "input"
    path.write_bytes(b"".join(line % entry for entry in large_entries(target, size)))
    redis_cli = ["redis-cli", "-u", f"redis://{target.node.address}"]
    with path.open("rb") as file, target.command_meter(size) as meter:
        command = target.words(f"import -q {path}") if target.is_quorate else [*redis_cli, "--pipe"]
        expect(target.start(*command, stdin=file, stdout=subprocess.DEVNULL).wait(), 0)
    expect(target.count() if target.is_quorate else int(target.run(*redis_cli, "dbsize")), size)
    return meter.cost


ROWS = [
    *rows(replace(LARGE, is_shared=False), LARGE_KEYS, "key", {
        "move.restart.cli": restart,
        "move.new-member.json": new_member,
        "move.rollback.cli": rollback,
    }),
    *rows(replace(EMPTY, fill=on_etcd_only), LARGE_KEYS, "key", {
        "move.takeover.cli": either(takeover, restore_and_start),
        "move.migrate.cli": either(migrate, save_and_restore),
    }),
    *rows(EMPTY, LARGE_KEYS, "key", {"move.import.cli": import_keys}, REDIS),
]  # fmt: skip
