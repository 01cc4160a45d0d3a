"""Watches that catch up, and many watches that are current."""

import asyncio
import subprocess
from contextlib import ExitStack
from functools import partial
from itertools import islice
from typing import Any

from aetcd.rpc import rpc_pb2 as pb

from results import Cost
from width.drivers import go, js, rust
from width.meter import expect
from width.rows import FILLED, KEYS, ONE, WATCHERS, rows
from width.sizes import PREFIX
from width.target import Target, under

STREAMS = 10


def grpc_catch_up(target: Target, size: int) -> Cost:
    """Watches from the old revision until each key has had its event."""

    def call() -> None:
        with target.stream("Watch/Watch") as (send, replies):
            start = target.old_revision + 1
            send(pb.WatchRequest(create_request={**under(), "start_revision": start}))
            events: list[Any] = []
            while len(events) < size:
                events += next(replies).events
            expect(events[size - 1].kv.value, target.value)

    return target.meter().repeat(call, size)


async def python_catch_up(target: Target, size: int) -> Cost:
    """Does the same in Python."""
    start = target.old_revision + 1
    async with target.python() as db:
        with target.meter(size) as meter:
            if target.is_quorate:
                events = aiter(db.watch(PREFIX, from_revision=start))
            else:
                events = aiter(await db.watch_prefix(PREFIX, start_revision=start))
            for _ in range(size):
                event = await anext(events)
        expect((event if target.is_quorate else event.kv).value, target.value)
    return meter.cost


def cli_catch_up(target: Target, size: int) -> Cost:
    """Does the same with a command."""
    line = "watch --prefix /k/ --from" if target.is_quorate else "watch --prefix /k/ --rev"
    with target.command_meter(size) as meter:
        watch = target.start(*target.words(line), target.old_revision + 1, stdout=subprocess.PIPE)
        events = (line for line in watch.stdout or () if target.value in line)
        expect(len(list(islice(events, size))), size)
        watch.kill()
        watch.wait()
    return meter.cost


def grpc_watchers(target: Target, size: int, is_shared: bool) -> Cost:
    """Puts keys while many watches share ten streams. They watch one prefix, or one each."""
    name = target.new_name()
    prefixes = [f"/{name}/{0 if is_shared else n}/".encode() for n in range(size)]
    watchers = [range(n, size, STREAMS) for n in range(STREAMS)]
    # Each watch gets ten events of the shared prefix, or the first 200 get one of their own.
    puts = prefixes[:1] * 10 if is_shared else prefixes[:200]
    due = [sum(puts.count(prefixes[n]) for n in numbers) for numbers in watchers]
    with ExitStack() as stack:
        streams = [stack.enter_context(target.stream("Watch/Watch")) for _ in watchers]
        for (send, replies), numbers in zip(streams, watchers, strict=True):
            for n in numbers:
                send(pb.WatchRequest(create_request=under(prefixes[n])))
            expect(all(next(replies).created for _ in numbers))
        with target.meter(sum(due)) as meter:
            for prefix in puts:
                target.put(prefix + b"key", target.value)
            for (_, replies), missing in zip(streams, due, strict=True):
                while missing > 0:
                    missing -= len(next(replies).events)
                expect(missing, 0)
    return meter.cost


async def python_watchers(target: Target, size: int) -> Cost:
    """Puts a key, and waits until all its watches have the event."""
    key = target.new_name().encode()
    async with target.python() as db:
        if target.is_quorate:
            watches = [db.watch(key=key) for _ in range(size)]
            await asyncio.gather(*(watch.ready() for watch in watches))
        else:
            watches = [await db.watch(key) for _ in range(size)]
        streams = list(map(aiter, watches))

        async def call() -> None:
            await db.put(key, target.value)
            for stream in streams:
                event = await anext(stream)
            expect((event if target.is_quorate else event.kv).key, key)

        # The first event of a watch costs more than later ones.
        await call()
        return await target.meter().repeat_async(call, size)


ROWS = [
    *rows(FILLED, KEYS, "event", {
        "watch.catch-up.grpc": grpc_catch_up,
        "watch.catch-up.cli": cli_catch_up,
        "watch.catch-up.python": python_catch_up,
        "watch.catch-up.js": js("catchUp"),
    }),
    *rows(ONE, WATCHERS, "event", {
        "watch.shared.grpc": partial(grpc_watchers, is_shared=True),
        "watch.separate.grpc": partial(grpc_watchers, is_shared=False),
        "watch.shared.python": python_watchers,
        "watch.shared.js": js("watchers", "shared"),
        "watch.separate.js": js("watchers", "separate"),
        "watch.shared.rust": rust("watch", "--watchers={size}"),
        "watch.shared.go": go("watch", "--watchers={size}"),
    }),
    *rows(ONE, WATCHERS, "watch and second", {"watch.idle.js": js("watchers", "idle")}),
]  # fmt: skip
