#!/usr/bin/env python3
"""Moves Patroni from etcd to Quorate, and checks that PostgreSQL does not fail over."""

import base64
import json
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from database import Database, Server
from etcd import Etcd
from machine import ExampleError, Process, find_quorate, free_ports, request, run, wait_for
from runner import main, say
from steps import check_rows, start_database, start_store
from store import Store

LEADER_KEY = base64.b64encode(b"/service/example/leader").decode()
# The lock must outlast Patroni's restart, and the machine may be busy.
TTL_SECONDS = 120


def read_lock(port: int) -> dict[str, str]:
    """Returns the leader key with its lease and revisions."""
    body = json.dumps({"key": LEADER_KEY})
    found = wait_for("the lock", lambda: request("POST", port, "/v3/kv/range", body).get("kvs"))
    return dict(found[0])


def lease_seconds(port: int) -> int:
    """Returns the time to live that the lock's lease was granted with."""
    body = json.dumps({"ID": read_lock(port)["lease"]})
    return int(request("POST", port, "/v3/kv/lease/timetolive", body).get("grantedTTL", 0))


def identity(primary: Server) -> dict[str, str]:
    """Returns what a failover or a demotion would change."""
    status = wait_for(f"{primary.name} to be the primary", lambda: primary.status("primary"))
    return {name: status[name] for name in ("timeline", "postmaster_start_time")}


def check_same(what: str, before: object, after: object) -> None:
    """Fails if the move has changed something."""
    if before != after:
        raise ExampleError(f"{what} changed from {before} to {after}")


def copy(command: list[str], directory: Path, cleanup: ExitStack) -> Process:
    """Copies etcd to Quorate. Returns the process that keeps following it."""
    follower = Process(command, directory / "migrate.log")
    cleanup.callback(follower.kill)
    follower.start()

    def is_following() -> bool:
        follower.check()
        return "following etcd" in follower.output()

    wait_for("the copy", is_following)
    say("Quorate has a copy, and follows etcd")
    return follower


def restart_patroni(database: Database, store: Store) -> None:
    """Restarts each Patroni on Quorate. A paused Patroni leaves PostgreSQL and the lock alone."""
    database.configure(store.addresses())
    for server in database.servers:
        server.patroni.terminate()
    for server in database.servers:
        server.patroni.wait_for_exit()
        server.patroni.start()
    wait_for("each Patroni", lambda: all(server.status("health") for server in database.servers))


def switch(finish: list[str], directory: Path, etcd: Etcd, store: Store) -> dict[str, str]:
    """Freezes etcd, opens Quorate and stops etcd. Returns the lock, which both must have."""
    lock = read_lock(etcd.port)
    say(run(finish, directory / "finish.log").strip())
    etcd.process.kill()
    check_same("the lock", lock, read_lock(store.nodes[0].port))
    say("Quorate has the lock, with the same holder, lease and revisions")
    return lock


def check_lock_kept(old: dict[str, str], port: int) -> None:
    """Checks that the restarted Patroni takes the lock over, and that it was never free."""
    wait_for("Patroni's new lease", lambda: read_lock(port)["lease"] != old["lease"])
    new = read_lock(port)
    for name in ("value", "create_revision"):
        check_same(f"the lock's {name}", old[name], new[name])


def start_etcd(etcd: Etcd, cleanup: ExitStack) -> None:
    """Starts the store that Patroni leaves."""
    cleanup.callback(etcd.process.kill)
    etcd.process.start()
    wait_for("etcd", etcd.is_ready)
    say(f"etcd runs at {etcd.address}")


def run_steps(directory: Path, cleanup: ExitStack) -> None:
    """Runs the steps in their order."""
    ports = free_ports()
    etcd, store = Etcd(directory, ports), Store(directory, ports)
    database = Database(directory, ports, [etcd.address])
    start_etcd(etcd, cleanup)
    start_store(store, cleanup)
    writer = start_database(database, cleanup)
    primary = wait_for("a primary", lambda: database.find("primary"))
    before = identity(primary)
    primary.patronictl("edit-config", "--force", f"--set=ttl={TTL_SECONDS}")
    wait_for("a longer lease", lambda: lease_seconds(etcd.port) == TTL_SECONDS)
    migrate = [find_quorate(), "migrate", "--from", etcd.address]
    follower = copy(migrate, directory, cleanup)

    paused = time.monotonic()
    # Otherwise the primary's Patroni would stop PostgreSQL when it exits or loses its store.
    primary.patronictl("pause", "--wait")
    lock = switch([*migrate, "--finish"], directory, etcd, store)
    restart_patroni(database, store)
    check_lock_kept(lock, store.nodes[0].port)
    primary.patronictl("resume", "--wait")
    say(f"Patroni uses Quorate; automatic failover was off for {time.monotonic() - paused:.1f} s")
    follower.wait_for_exit()

    writer.wait_for_rows(20)
    writer.finish()
    check_same("the primary", before, identity(primary))
    say(f"{primary.name} stayed the primary; inserts paused for {writer.longest_pause():.1f} s")
    for server in database.servers:
        check_rows(database, server, writer.acknowledged)


if __name__ == "__main__":
    sys.exit(main(__doc__, run_steps, "PostgreSQL did not fail over, and no row is missing"))
