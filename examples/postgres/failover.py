#!/usr/bin/env python3
"""Runs PostgreSQL under Patroni on Quorate, kills both leaders, and checks every row."""

import sys
import time
from contextlib import ExitStack
from pathlib import Path

from database import TTL_SECONDS, Database, Server
from machine import ExampleError, free_ports, wait_for
from runner import main, say
from steps import Writer, check_rows, start_database, start_store
from store import Store


def kill_primary(database: Database, writer: Writer) -> Server:
    """Kills the primary, waits for its successor, and restarts it. Returns the successor."""
    old = wait_for("a primary", lambda: database.find("primary"))
    old.kill()
    say(f"killed the primary {old.name}; its lock expires within {TTL_SECONDS} s")
    new = wait_for("a new primary", lambda: database.find("primary"))
    writer.wait_for_rows(1)
    say(f"{new.name} is the new primary and accepts writes; restarting {old.name}")
    old.patroni.start()
    return new


def kill_store_leader(store: Store, primary: Server, writer: Writer) -> None:
    """Kills Quorate's leader, and checks that PostgreSQL keeps its primary."""
    before = wait_for("the primary", lambda: primary.status("primary"))
    old = wait_for("a Quorate leader", store.leader)
    old.process.kill()
    say(f"killed Quorate's leader {old.name}")
    new = wait_for("a new Quorate leader", store.leader)
    say(f"{new.name} leads; writing for longer than the lock lasts without a renewal")
    deadline = time.monotonic() + TTL_SECONDS + 2
    while time.monotonic() < deadline:
        writer.wait_for_rows(1)
    after = wait_for(f"{primary.name} to be the primary", lambda: primary.status("primary"))
    # Patroni restarts a primary to demote it.
    if after["postmaster_start_time"] != before["postmaster_start_time"]:
        raise ExampleError(f"{primary.name} was demoted when Quorate changed its leader")
    say(f"{primary.name} stayed the primary")


def run_steps(directory: Path, cleanup: ExitStack) -> None:
    """Runs the steps in their order."""
    ports = free_ports()
    store = Store(directory, ports)
    database = Database(directory, ports, store.addresses())
    start_store(store, cleanup)
    writer = start_database(database, cleanup)
    primary = kill_primary(database, writer)
    kill_store_leader(store, primary, writer)
    writer.finish()
    for server in database.servers:
        check_rows(database, server, writer.acknowledged)


if __name__ == "__main__":
    sys.exit(main(__doc__, run_steps, "no acknowledged row is missing"))
