"""The parts of the comparison. Each gives one store its turn in a round, in a new cluster."""

import asyncio
import signal
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import product

import generators
from results import ETCD, INSTALL, PEAK, REDIS, RELEASE, Figures, Load
from stores import Node, Store, cluster, follower, leader, redis, wait_for, written_mib

Turn = Iterator[tuple[Load, Figures]]

OPERATIONS = ("put", "get")
#: Requests in flight, and the connections that they share. The better peak counts.
SHAPES = ((1, 1), (64, 8), (PEAK, 32), (PEAK, 4))
#: Puts a second, and the bytes of each value.
PACES = ((20, 2000), (300, 2000), (2000, 200))
ROUND_TRIP_MS = 80
LARGE_KEYS = 50_000
LARGE_VALUE_BYTES = 10_000


def peaks(store: Store, seconds: int) -> Turn:
    """Loads the leader as fast as it answers. The peaks get twice the time."""

    def loads(generator: str, operations: tuple[str, ...]) -> Iterator[tuple[Load, int]]:
        for operation, (in_flight, connections) in product(operations, SHAPES):
            length = 2 * seconds if in_flight == PEAK else seconds
            yield Load(operation, generator, in_flight, connections), length

    if store.name == REDIS:
        with redis(store) as node:
            for load, length in loads("redis-benchmark", ("put",)):
                yield load, generators.redis_benchmark(node, load, length)
        return
    with cluster(store) as nodes:
        generators.h2load(leader(nodes), Load("put", "h2load", 64, 8), 1)
        for load, length in loads("h2load", OPERATIONS):
            if not (store.is_quorate and load.in_flight == 64):
                yield load, generators.h2load(leader(nodes), load, length)
        for operation in OPERATIONS:
            load = Load(operation, "Go client", PEAK, 4)
            yield load, generators.go_client(leader(nodes), load, seconds)
        if store.is_quorate:
            generators.quorate_bench(
                leader(nodes), Load("get", "quorate bench", PEAK, 4), 1, "--prefill"
            )
            for load, length in loads("quorate bench", OPERATIONS):
                yield load, generators.quorate_bench(leader(nodes), load, length)


def clients(store: Store, seconds: int) -> Turn:
    """Runs the same small program with each store's usual client."""
    python, node_js = ("quorate", "quorate-client") if store.is_quorate else ("aetcd", "etcd3")
    with cluster(store) as nodes:
        for operation, tasks in product(OPERATIONS, (1, 100)):
            for package, generator in ((python, generators.python), (node_js, generators.node_js)):
                load = Load(operation, package, tasks)
                yield load, generator(leader(nodes), load, seconds)


def equal_work(store: Store, seconds: int) -> Turn:
    """Sends the same puts at the same pace to a follower, while a lease exists."""
    with cluster(store) as nodes:
        nodes[0].call("lease/grant", {"TTL": 3600})
        node = follower(nodes)
        asyncio.run(generators.paced_puts(node, 100, 200, 1))
        for rate, value_bytes in PACES:
            puts = rate * 3 * seconds
            written = written_mib()
            cpu = sum(map(Node.cpu_seconds, nodes))
            began = time.monotonic()
            asyncio.run(generators.paced_puts(node, rate, value_bytes, 3 * seconds))
            figures = {
                "per_second": puts / (time.monotonic() - began),
                "cpu_us_per_put": (sum(map(Node.cpu_seconds, nodes)) - cpu) * 1e6 / puts,
                "written_kib_per_put": (written_mib() - written) * 1024 / puts,
                "memory_mib": max(map(Node.own_mib, nodes)),
            }
            yield Load(f"{rate:,} of {value_bytes:,} bytes", "aetcd", 32), figures


def failover(store: Store, _: int) -> Turn:
    """Freezes the leader, and then kills the next one."""
    with cluster(store) as nodes:
        for fault, number in (("frozen", signal.SIGSTOP), ("killed", signal.SIGKILL)):
            # etcd shortens its first election timeout, and a thawed node must catch up.
            time.sleep(1.5)
            victim = leader(nodes)
            yield Load(fault, "JSON"), {"pause_s": pause(victim, number, follower(nodes))}
            victim.process.send_signal(signal.SIGCONT)


def pause(victim: Node, number: signal.Signals, survivor: Node) -> float:
    """Returns the seconds from a signal to the next put that succeeds within 200 ms."""

    def put() -> None:
        wait_for("a put", lambda: survivor.answers("kv/put", 0.2))

    put()
    victim.process.send_signal(number)
    began = time.monotonic()
    # The signal takes a moment to reach all threads.
    time.sleep(0.01)
    put()
    return time.monotonic() - began


def distance(store: Store, seconds: int) -> Turn:
    """Sends one call after another, with the nodes far apart."""
    with cluster(store, round_trip_ms=ROUND_TRIP_MS) as nodes:
        for operation in OPERATIONS:
            for place, find in (("the leader", leader), ("a follower", follower)):
                figures = generators.h2load(find(nodes), Load(operation, "h2load"), seconds)
                yield Load(f"{operation} at {place}", "h2load"), figures


def large_store(store: Store, _: int) -> Turn:
    """Fills one node, stops it, and starts it again."""
    with cluster(store, size=1) as [node]:
        # The Go program writes all keys before it reads them.
        data = [f"-keys={LARGE_KEYS}", f"-value-bytes={LARGE_VALUE_BYTES}"]
        generators.go_client(node, Load("get", "Go client"), 1, *data)
        node.stop()
        began = time.monotonic()
        node.start()
        node.wait_until_ready()
        figures = {"restart_s": time.monotonic() - began, "memory_mib": node.own_mib()}
        data_mb = LARGE_KEYS * LARGE_VALUE_BYTES // 1_000_000
        yield Load(f"{data_mb} MB", "Go client"), figures


@dataclass(frozen=True)
class Part:
    """A measurement, the stores that it compares, and its default number of rounds."""

    turn: Callable[[Store, int], Turn]
    stores: tuple[str, ...]
    rounds: int


PARTS = {
    "peaks": Part(peaks, (INSTALL, ETCD, RELEASE, REDIS), 3),
    "clients": Part(clients, (INSTALL, ETCD, RELEASE), 3),
    "equal-work": Part(equal_work, (INSTALL, ETCD, RELEASE), 3),
    # Timeouts and round trips decide these two, so a second build would show nothing new.
    "failover": Part(failover, (INSTALL, ETCD), 5),
    "distance": Part(distance, (INSTALL, ETCD), 1),
    "large-store": Part(large_store, (INSTALL, ETCD, RELEASE), 1),
}
