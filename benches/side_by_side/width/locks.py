"""Locks and elections. Each waiter has a connection of its own."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from functools import partial
from typing import Any

import grpc
from aetcd.rpc import rpc_pb2 as pb

from generators import GRPC_OPTIONS
from results import REDIS, Cost
from width.drivers import go, js
from width.leases import grants
from width.meter import LONG_SECONDS, expect
from width.rows import ONE, TASKS, WAITERS, either, rows
from width.target import Target

Hold = Callable[[], AbstractAsyncContextManager[object]]

LOCK = ("/v3lockpb.Lock/Lock", "/v3lockpb.Lock/Unlock")
ELECTION = ("/v3electionpb.Election/Campaign", "/v3electionpb.Election/Resign")


async def contend(target: Target, waiters: Sequence[Hold]) -> Cost:
    """Counts the hand-overs. A holder that takes the lock again at once does not make one."""
    holders: list[Hold] = []

    async def take_turns(hold: Hold) -> None:
        while time.monotonic() < end:
            async with hold():
                meter.units += holders[-1:] != [hold]
                holders.append(hold)
                await asyncio.sleep(0)
                expect(holders[-1] is hold)

    with target.meter() as meter:
        end = time.monotonic() + LONG_SECONDS
        await asyncio.gather(*map(take_turns, waiters))
    return meter.cost


@asynccontextmanager
async def hold_by_service(channel: Any, paths: tuple[str, str], ask: bytes) -> AsyncIterator[None]:
    """Holds a lock or a leadership. aetcd lacks these messages, so they are cut by hand."""
    take, give_back = map(channel.unary_unary, paths)
    reply = await take(ask)
    yield
    # The reply's first field is its header. The second, which names what is held, is the first
    # field of the request that gives it back.
    await give_back(b"\x0a" + reply[2 + reply[1] + 1 :])


async def by_service(target: Target, size: int, paths: tuple[str, str]) -> Cost:
    """Competes through etcd's service for locks or for elections."""
    name = target.new_name().encode()
    waiters = []
    async with AsyncExitStack() as stack:
        for lease in grants(target, size):
            channel = grpc.aio.insecure_channel(target.node.address, GRPC_OPTIONS)
            await (await stack.enter_async_context(channel)).channel_ready()
            # Both requests have the name as field 1, and the lease as field 2.
            ask = pb.RangeRequest(key=name).SerializeToString()
            ask += pb.LeaseGrantRequest(ID=lease).SerializeToString()
            waiters.append(partial(hold_by_service, channel, paths, ask))
        return await contend(target, waiters)


async def python_waiters(target: Target, size: int, is_election: bool = False) -> Cost:
    """Competes with Quorate's client, or with redis-py's lock, which polls."""
    name = target.new_name()
    async with AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(target.python()) for _ in range(size)]
        if is_election:
            return await contend(
                target, [partial(it.election(name).campaign, "") for it in clients]
            )
        options = {} if target.is_quorate else {"timeout": 10, "sleep": 0.01}
        return await contend(target, [partial(it.lock, name, **options) for it in clients])


async def python_free(target: Target, size: int) -> Cost:
    """Takes and releases locks that nobody else wants, in `size` tasks."""
    names = [target.new_name() for _ in range(size)]
    options = {} if target.is_quorate else {"timeout": 10}
    async with target.python() as db:

        async def call() -> None:
            name = names.pop()
            async with db.lock(name, **options):
                pass
            names.append(name)

        return await target.meter().repeat_async(call, tasks=size)


def cli_lock(target: Target, size: int) -> Cost:
    """Runs a command under a free lock, `size` times."""
    with target.command_meter(size) as meter:
        for _ in range(size):
            expect(b"held" in target.command("lock job -- echo held"))
    return meter.cost


BY_LOCK, BY_ELECTION = (partial(by_service, paths=it) for it in (LOCK, ELECTION))

ROWS = [
    *rows(ONE, WAITERS, "hand-over", {
        "lock.waiters.grpc": BY_LOCK,
        "lock.waiters.python": either(python_waiters, BY_LOCK),
        "lock.waiters.js": either(js("waiters", "lock"), BY_LOCK),
        "lock.waiters.go": go("lock", "--clients={size} --outstanding={size}"),
        "lock.election.grpc": BY_ELECTION,
        "lock.election.python": either(partial(python_waiters, is_election=True), BY_ELECTION),
        "lock.election.js": either(js("waiters", "election"), BY_ELECTION),
    }),
    *rows(ONE, (2, 20), "lock", {"lock.free.cli": cli_lock}),
    *rows(ONE, WAITERS, "hand-over", {"lock.polled.python": python_waiters}, REDIS),
    *rows(ONE, TASKS, "lock", {"lock.free.python": python_free}, REDIS),
]  # fmt: skip
