"""Prints the client's CPU time for a call, beside redis-py's.

It needs the package `redis`, and `redis-server` on the path. Both servers sync every write.

Concurrent calls share messages. A single blocking call needs two thread switches, because the
connection has its own thread. These are the microseconds for a put / a get of 100 bytes, with
Python 3.11 on a busy machine with two cores. Compare within a row only.

    callers      Quorate      redis-py 8.2
    1 task       159 / 123    211 / 139
    256 tasks     16 /  17    123 / 106
    1 thread     293 / 266    162 / 114
    64 threads    83 /  82    179 / 169
"""

import asyncio
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from typing import Any

import redis
import redis.asyncio

import quorate
from quorate import sync, testing

VALUE = bytes(100)
ROUNDS = 3
ROUND_SECONDS = 0.3


@contextmanager
def redis_server() -> Iterator[str]:
    """Run a Redis server, and yield its URL."""
    unstarted = testing.Cluster()
    address = unstarted.endpoints
    host, port = address.split(":")
    command = f"redis-server --bind {host} --port {port} --appendonly yes --appendfsync always"
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(command.split(), cwd=folder, stdout=subprocess.DEVNULL) as server,
    ):
        try:
            while server.poll() is None:
                with socket.socket() as probe:
                    if probe.connect_ex((host, int(port))) == 0:
                        break
                time.sleep(0.02)
            yield f"redis://{address}"
        finally:
            server.kill()


async def measure(call: Callable[[], Any], callers: int, is_blocking: bool) -> float:
    """Return the microseconds of CPU time for one call."""
    until = time.monotonic() + ROUND_SECONDS

    async def task() -> int:
        count = 0
        while not count or time.monotonic() < until:
            await call()
            count += 1
        return count

    def thread(_: int) -> int:
        count = 0
        while not count or time.monotonic() < until:
            call()
            count += 1
        return count

    began = time.process_time()
    if is_blocking:
        with ThreadPoolExecutor(callers) as pool:
            calls = sum(pool.map(thread, range(callers)))
    else:
        calls = sum(await asyncio.gather(*[task() for _ in range(callers)]))
    return (time.process_time() - began) / calls * 1e6


async def compare(db: Any, other: Any, callers: int) -> None:
    """Measure both clients in turns, and print the medians."""
    is_blocking = isinstance(db, sync.Client)
    calls = {
        "put": partial(db.put, "key", VALUE),
        "get": partial(db.get, "key"),
        "redis-py set": partial(other.set, "key", VALUE),
        "redis-py get": partial(other.get, "key"),
    }
    # This opens redis-py's connections, which should not be counted.
    await measure(calls["redis-py set"], callers, is_blocking)
    costs: dict[str, list[float]] = {name: [] for name in calls}
    for _ in range(ROUNDS):
        for name, call in calls.items():
            costs[name].append(await measure(call, callers, is_blocking))
    medians = [f"{name} {statistics.median(cost):.0f} µs" for name, cost in costs.items()]
    print(f"{callers} {'threads' if is_blocking else 'tasks'}: {', '.join(medians)}")


async def main(endpoints: str, url: str) -> None:
    """Compare the asyncio clients, then the blocking ones."""
    other = redis.asyncio.from_url(url, max_connections=256)
    async with quorate.connect(endpoints) as db, other:
        for tasks in (1, 256):
            await compare(db, other, tasks)
    with sync.connect(endpoints) as blocking, redis.from_url(url) as other_blocking:
        for threads in (1, 64):
            await compare(blocking, other_blocking, threads)


if __name__ == "__main__":
    with testing.Cluster() as cluster, redis_server() as redis_url:
        asyncio.run(main(cluster.endpoints, redis_url))
