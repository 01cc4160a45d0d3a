"""Helpers that several test files share."""

import asyncio
import contextlib

import msgpack
from websockets.asyncio.server import serve
from websockets.exceptions import ConnectionClosed

SMALL_FILES = "[storage]\npreallocate_bytes = 1_048_576\n"


async def wait_queue(db, name):
    return [entry async for entry in db.scan(prefix=f"lock/{name}/")]


async def wait_queue_reaches(db, name, length):
    while len(await wait_queue(db, name)) != length:
        await asyncio.sleep(0.02)


@contextlib.asynccontextmanager
async def listening(handle, **options):
    """Serve websockets on loopback, and yield the address."""
    server = await serve(handle, "127.0.0.1", 0, **options)
    try:
        yield f"127.0.0.1:{next(iter(server.sockets)).getsockname()[1]}"
    finally:
        # The server's own end would take ten seconds if a handshake had just begun.
        server.close()
        await asyncio.gather(*(socket.wait_closed() for socket in server.connections))


@contextlib.asynccontextmanager
async def fake_server(answer):
    """Serve a websocket on loopback that answers each message with `answer(message)`."""

    async def handle(socket):
        with contextlib.suppress(ConnectionClosed):
            async for message in socket:
                await socket.send(answer(message))

    async with listening(handle) as address:
        yield address


def fake_node(answer):
    """Serve the protocol. `answer(name, arguments)` returns a result, or `None` for success."""

    def reply(number, operation, *_):
        [(name, arguments)] = operation.items()
        session = 0 if arguments.get("session") == 0 else 7
        success = {"ok": {"session": session, "limits": {}, "cluster": "fake"}}
        return msgpack.packb([number, answer(name, arguments) or success])

    def replies(message):
        requests = msgpack.Unpacker()
        requests.feed(message)
        return b"".join(reply(*request) for request in requests)

    return fake_server(replies)


def error(code):
    return {"error": {"code": code, "message": "on purpose"}}
