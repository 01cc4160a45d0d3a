"""The first and last steps of both scripts: starting, inserting rows, and checking them."""

import itertools
import threading
import time
from contextlib import ExitStack

from database import Database, Server
from machine import ExampleError, wait_for
from runner import say
from store import Store


class Writer(threading.Thread):
    """An application that inserts numbered rows and remembers the acknowledged ones."""

    def __init__(self, database: Database) -> None:
        super().__init__()
        self.acknowledged: list[int] = []
        self.times: list[float] = []
        self._database = database
        self._finished = threading.Event()

    def run(self) -> None:
        """Inserts rows until `finish` is called."""
        numbers = itertools.count(1)
        while not self._finished.wait(0.05):
            number = next(numbers)
            if self._database.write(f"INSERT INTO ledger VALUES ({number})"):
                self.acknowledged.append(number)
                self.times.append(time.monotonic())

    def wait_for_rows(self, count: int) -> None:
        """Waits until `count` more rows are acknowledged."""
        goal = len(self.acknowledged) + count
        wait_for("acknowledged rows", lambda: len(self.acknowledged) >= goal)

    def longest_pause(self) -> float:
        """Returns the most seconds that have passed between two acknowledged rows."""
        return max(later - earlier for earlier, later in itertools.pairwise(self.times))

    def finish(self) -> None:
        """Stops after the current row."""
        self._finished.set()
        self.join()


def start_store(store: Store, cleanup: ExitStack) -> None:
    """Starts Quorate's nodes."""
    for node in store.nodes:
        cleanup.callback(node.process.kill)
        node.process.start()
    leader = wait_for("a Quorate leader that serves etcd's API", store.leader)
    say(f"Quorate runs at {','.join(store.addresses())}; {leader.name} leads")


def start_database(database: Database, cleanup: ExitStack) -> Writer:
    """Starts PostgreSQL's servers, creates the table, and starts a client that inserts rows."""
    for server in database.servers:
        cleanup.callback(server.kill)
        server.patroni.start()
    wait_for("a synchronous replica", lambda: database.find("synchronous"))
    wait_for("a second replica", lambda: database.find("asynchronous"))
    create = "CREATE TABLE IF NOT EXISTS ledger (number integer PRIMARY KEY)"
    wait_for("the table", lambda: database.write(create))
    say("PostgreSQL runs with a primary and two replicas; a client inserts rows")
    writer = Writer(database)
    writer.start()
    cleanup.callback(writer.finish)
    writer.wait_for_rows(20)
    return writer


def check_rows(database: Database, server: Server, acknowledged: list[int]) -> None:
    """Checks that a server has every acknowledged row, once it has the last one."""
    last = f"SELECT number FROM ledger WHERE number = {acknowledged[-1]}"
    wait_for(f"{server.name} to catch up", lambda: database.read(server, last))
    stored = wait_for("the rows", lambda: database.read(server, "SELECT number FROM ledger"))
    missing = set(acknowledged) - set(map(int, stored))
    if missing:
        raise ExampleError(f"{server.name} lacks the acknowledged rows {sorted(missing)}")
    say(f"{server.name} has all {len(acknowledged)} acknowledged rows")
