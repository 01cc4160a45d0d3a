"""With `relay`, a follower serves the client."""

import asyncio
import logging
import time

import msgpack
import pytest
from support import SMALL_FILES, fake_node
from websockets.asyncio.server import serve

import quorate
from quorate import sync, testing
from quorate.transport import SILENCE_SECONDS

STEADY = "[raft]\nelection_timeout_ms = 3000\n"


def connections(caplog):
    return [text.split()[-1] for text in caplog.messages if text.startswith("connected to")]


def wait_until_relayed(follower, caplog):
    """A follower redirects clients until it has caught up."""
    until = time.monotonic() + 20
    while connections(caplog) != [follower]:
        assert time.monotonic() < until, "the blocking client never stayed at the follower"
        caplog.clear()
        with sync.connect(follower, relay=True, deadline=30) as db:
            db.put("probe", "1")
    caplog.clear()


async def test_a_client_stays_at_a_follower(caplog):
    caplog.set_level(logging.INFO, "quorate")
    with testing.Cluster(3, SMALL_FILES + STEADY) as cluster:
        async with quorate.connect(cluster.endpoints, deadline=30) as db:
            leader = (await db.status())["node"]
        follower = cluster.endpoints.split(",")[leader % 3]
        await asyncio.to_thread(wait_until_relayed, follower, caplog)
        async with quorate.connect(follower, relay=True, deadline=30) as db:
            assert await db.append("log", "a") == 1
            assert connections(caplog) == [follower]


@pytest.mark.parametrize(
    ("options", "expected"),
    [({}, "near"), ({"relay": False}, "absent"), ({"relay": True}, "always")],
)
async def test_only_the_session_asks_for_relaying(options, expected):
    hellos = asyncio.Queue()

    def answer(name, arguments):
        if name != "hello":
            return {"ok": {"revision": 1}}
        hellos.put_nowait(arguments.get("relay", "absent"))
        return None

    async with fake_node(answer) as address, quorate.connect(address, **options) as db:
        watching = asyncio.ensure_future(anext(db.watch(key="a")))
        assert await hellos.get() == expected
        assert await hellos.get() == "absent"
        watching.cancel()


@pytest.mark.parametrize("slow", ["hello", "append"])
async def test_signs_of_life_keep_the_client_at_a_slow_node(slow):
    sockets = []
    ok = {"session": 7, "limits": {}, "cluster": "fake", "length": 1}

    async def handle(socket):
        sockets.append(socket)
        requests = msgpack.Unpacker()
        async for message in socket:
            requests.feed(message)
            for number, operation, *_ in requests:
                for _ in range(14 if slow in operation else 0):
                    await socket.send(b"")
                    await asyncio.sleep(SILENCE_SECONDS / 10)
                await socket.send(msgpack.packb([number, {"ok": ok}]))

    async with serve(handle, "127.0.0.1", 0) as server:
        port = next(iter(server.sockets)).getsockname()[1]
        async with quorate.connect(f"127.0.0.1:{port}", relay=True) as db:
            assert await db.append("log", "a") == 1
            assert len(sockets) == 1
