"""The programs that make the loads. Each raises an error unless its requests have succeeded."""

import asyncio
import csv
import json
import os
import random
import re
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import aetcd
import quorate

from results import Figures, Load
from stores import BenchError, Node, output

KEYS = 10_000
VALUE = b"v" * 256
#: A `RangeRequest` for the key `key`, and a `PutRequest` that sets it to `VALUE`.
RANGE_REQUEST = b"\x0a\x03key"
PUT_REQUEST = RANGE_REQUEST + b"\x12\x80\x02" + VALUE
#: No proxy, no limit on answers, and a connection for each channel.
GRPC_OPTIONS = (
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_receive_message_length", -1),
    ("grpc.use_local_subchannel_pool", 1),
)


def tool(name: str) -> Path:
    """Returns a file that the script `run` has installed."""
    return Path(os.environ["BENCH_TOOLS"], name)


def number_in(text: str, pattern: str) -> float:
    """Returns the number that the pattern's group matches."""
    found = re.search(pattern, text)
    if found is None:
        raise BenchError(f"{pattern!r} is not in this output: {text}")
    return float(found[1])


def report_of(printed: str) -> Any:
    """Reads the JSON of `quorate bench` or of the Go program."""
    found = json.loads(printed)
    if found["failed"] or found.get("not_found") or not found["completed"]:
        raise BenchError(f"requests failed: {printed}")
    return found


def figures_of(printed: str) -> Figures:
    """Returns the rate and the latency of such a report."""
    found = report_of(printed)
    return {"per_second": found["per_second"], "p99_ms": found["latency_ms"]["p99"]}


def quorate_bench(node: Node, load: Load, seconds: int, *more: str) -> Figures:
    """Loads Quorate over its own protocol, with the binary that the node runs."""
    command = [node.command[0], "bench", load.operation, "--json", f"--endpoints={node.address}"]
    shape = [f"--clients={load.connections}", f"--outstanding={load.in_flight}", f"--keys={KEYS}"]
    return figures_of(output(*command, *shape, f"--seconds={seconds}", "--warm-up=0", *more))


def go_client(node: Node, load: Load, seconds: int, *more: str) -> Figures:
    """Loads a store with etcd's Go client, as etcd's own benchmark tool does."""
    command = [tool("etcd_load"), f"-operation={load.operation}", f"-endpoints={node.address}"]
    shape = [f"-clients={load.connections}", f"-outstanding={load.in_flight}", "-keys=1"]
    return figures_of(output(*command, *shape, f"-seconds={seconds}", *more))


def run_h2load(node: Node, operation: str, *options: str) -> str:
    """Repeats a put or a get of the key `key` by gRPC, and returns the report."""
    method, message = ("Put", PUT_REQUEST) if operation == "put" else ("Range", RANGE_REQUEST)
    headers = ["--header=content-type: application/grpc", "--header=te: trailers"]
    with tempfile.NamedTemporaryFile(buffering=0) as body:
        body.write(b"\0" + len(message).to_bytes(4, "big") + message)
        url = f"{node.url}/etcdserverpb.KV/{method}"
        return output("h2load", *options, *headers, f"--data={body.name}", url)


def h2load(node: Node, load: Load, seconds: int) -> Figures:
    """Loads a store by gRPC. h2load ignores gRPC's status, so the effects are counted."""
    run_h2load(node, "put", "--requests=1")
    answer_bytes = number_in(run_h2load(node, "get", "--requests=1"), r"\((\d+)\) data")
    if answer_bytes < len(VALUE):
        raise BenchError("a get by gRPC did not return the value")
    before = node.revision()
    streams = load.in_flight // load.connections
    shape = [f"--clients={load.connections}", f"--max-concurrent-streams={streams}"]
    with tempfile.NamedTemporaryFile("r") as log:
        options = [*shape, f"--duration={seconds}", f"--log-file={log.name}"]
        report = run_h2load(node, load.operation, *options)
        micros = sorted(int(line.split()[2]) for line in log)
    if load.operation == "put":
        effects = float(node.revision() - before)
    else:
        effects = number_in(report, r"\((\d+)\) data") / answer_bytes
    done = number_in(report, r"(\d+) done")
    if not 0 < done <= effects or number_in(report, r"(\d+) failed"):
        raise BenchError(f"only {effects:.0f} requests took effect: {report}")
    return {
        "per_second": done / seconds,
        "p50_ms": micros[len(micros) // 2] / 1000,
        "p99_ms": micros[len(micros) * 99 // 100] / 1000,
    }


def redis_benchmark(node: Node, load: Load, seconds: int) -> Figures:
    """Loads Redis with its own tool. That takes only a count, so a short run finds the rate."""
    port = node.address.partition(":")[2]

    def run(count: int) -> dict[str, str]:
        shape = ["-c", load.connections, "-P", load.in_flight // load.connections, "-n", count]
        data = ["-t", "set", "-r", KEYS, "-d", len(VALUE)]
        report = output("redis-benchmark", "-p", port, "--csv", *shape, *data)
        return next(csv.DictReader(report.splitlines()))

    rate = float(run(50 * load.in_flight)["rps"])
    found = run(load.in_flight * max(1, round(rate * seconds / load.in_flight)))
    counts = output("redis-cli", "-p", port, "info", "commandstats")
    if not re.search(r"cmdstat_set:.*rejected_calls=0,failed_calls=0", counts):
        raise BenchError(f"requests failed: {counts}")
    return {"per_second": float(found["rps"]), "p99_ms": float(found["p99_latency_ms"])}


def node_js(node: Node, load: Load, seconds: int) -> Figures:
    """Loads a store with the package for Node.js that the load names."""
    words = [load.generator, node.address, load.operation, load.in_flight, seconds]
    return {"per_second": float(output("node", tool("node_load.mjs"), *words))}


def open_aetcd(node: Node) -> Any:
    """Returns aetcd's client, which `async with` connects."""
    host, _, port = node.address.partition(":")
    return aetcd.Client(host, int(port), options=dict(GRPC_OPTIONS))


def python(node: Node, load: Load, seconds: int) -> Figures:
    """Loads a store with the package for Python that the load names."""

    async def run() -> float:
        opened = open_aetcd(node) if load.generator == "aetcd" else quorate.connect(node.address)
        async with opened as db:

            async def put() -> None:
                await db.put(b"key", VALUE)

            async def get() -> None:
                if await db.get(b"key") is None:
                    raise BenchError("the key is missing")

            await put()
            return await rate_of(put if load.operation == "put" else get, load.in_flight, seconds)

    return {"per_second": asyncio.run(run())}


async def rate_of(call: Callable[[], Awaitable[None]], tasks: int, seconds: int) -> float:
    """Repeats a call in each task, and returns the calls a second."""
    began = time.monotonic()

    async def repeat() -> int:
        completed = 0
        while time.monotonic() - began < seconds:
            await call()
            completed += 1
        return completed

    counts = await asyncio.gather(*(repeat() for _ in range(tasks)))
    return sum(counts) / (time.monotonic() - began)


async def paced_puts(node: Node, rate: int, value_bytes: int, seconds: int) -> None:
    """Spreads puts by gRPC evenly over the time, with at most 32 in flight."""
    async with open_aetcd(node) as db:
        began = time.monotonic()
        under_way = []
        for n in range(rate * seconds):
            await asyncio.sleep(began + n / rate - time.monotonic())
            key = b"/registry/%08d" % (n * 7919 % rate)
            under_way.append(asyncio.ensure_future(db.put(key, random.randbytes(value_bytes))))
            if len(under_way) == 32:
                await under_way.pop(0)
        await asyncio.gather(*under_way)
