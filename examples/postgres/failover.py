#!/usr/bin/env python3
"""Runs PostgreSQL under Patroni on Quorate, kills both leaders, and checks every row."""

import argparse
import itertools
import shutil
import signal
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from pathlib import Path

from database import TTL_SECONDS, Database, Server
from machine import ExampleError, free_ports, wait_for
from store import Store

STARTED = time.monotonic()
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def say(text: str) -> None:
    """Prints a line of the timeline."""
    print(f"{time.monotonic() - STARTED:5.1f} s  {text}", flush=True)


class Writer(threading.Thread):
    """An application that inserts numbered rows and remembers the acknowledged ones."""

    def __init__(self, database: Database) -> None:
        super().__init__()
        self.acknowledged: list[int] = []
        self._database = database
        self._finished = threading.Event()

    def run(self) -> None:
        """Inserts rows until `finish` is called."""
        numbers = itertools.count(1)
        while not self._finished.wait(0.05):
            number = next(numbers)
            if self._database.write(f"INSERT INTO ledger VALUES ({number})"):
                self.acknowledged.append(number)

    def wait_for_rows(self, count: int) -> None:
        """Waits until `count` more rows are acknowledged."""
        goal = len(self.acknowledged) + count
        wait_for("acknowledged rows", lambda: len(self.acknowledged) >= goal)

    def finish(self) -> None:
        """Stops after the current row."""
        self._finished.set()
        self.join()


def start(store: Store, database: Database, cleanup: ExitStack) -> None:
    """Starts all servers and creates the table."""
    for node in store.nodes:
        cleanup.callback(node.process.kill)
        node.process.start()
    leader = wait_for("a Quorate leader that serves etcd's API", store.leader)
    say(f"Quorate runs at {','.join(store.addresses())}; {leader.name} leads")
    for server in database.servers:
        cleanup.callback(server.kill)
        server.patroni.start()
    wait_for("a synchronous replica", lambda: database.find("synchronous"))
    wait_for("a second replica", lambda: database.find("asynchronous"))
    create = "CREATE TABLE IF NOT EXISTS ledger (number integer PRIMARY KEY)"
    wait_for("the table", lambda: database.write(create))
    say("PostgreSQL runs with a primary and two replicas; a client inserts rows")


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


def check_rows(database: Database, server: Server, acknowledged: list[int]) -> None:
    """Checks that a server has every acknowledged row, once it has the last one."""
    last = f"SELECT number FROM ledger WHERE number = {acknowledged[-1]}"
    wait_for(f"{server.name} to catch up", lambda: database.read(server, last))
    stored = wait_for("the rows", lambda: database.read(server, "SELECT number FROM ledger"))
    missing = set(acknowledged) - set(map(int, stored))
    if missing:
        raise ExampleError(f"{server.name} lacks the acknowledged rows {sorted(missing)}")
    say(f"{server.name} has all {len(acknowledged)} acknowledged rows")


def run(directory: Path) -> None:
    """Runs the example, and stops every process however it ends."""
    ports = free_ports()
    store = Store(directory, ports)
    database = Database(directory, ports, store.addresses())
    with ExitStack() as cleanup:
        try:
            start(store, database, cleanup)
            writer = Writer(database)
            writer.start()
            cleanup.callback(writer.finish)
            writer.wait_for_rows(20)
            primary = kill_primary(database, writer)
            kill_store_leader(store, primary, writer)
            writer.finish()
            for server in database.servers:
                check_rows(database, server, writer.acknowledged)
        finally:
            # A second Ctrl-C must not interrupt the cleanup.
            for number in STOP_SIGNALS:
                signal.signal(number, signal.SIG_IGN)


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keep", action="store_true", help="keep the configurations and logs")
    keep = parser.parse_args().keep
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    directory = Path(tempfile.mkdtemp(prefix="quorate-postgres-"))
    # PostgreSQL may run as another user, which must reach its own subdirectory.
    directory.chmod(0o711)
    try:
        run(directory)
        say("OK: no acknowledged row is missing")
        return 0
    except KeyboardInterrupt:
        say("interrupted; all servers are stopped")
        return 130
    except (ExampleError, OSError) as error:
        print(f"failed: {error}", file=sys.stderr)
        keep = keep or any(directory.glob("*.log"))
        return 1
    finally:
        if keep:
            print(f"the configurations and logs are in {directory}", file=sys.stderr)
        else:
            shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())
