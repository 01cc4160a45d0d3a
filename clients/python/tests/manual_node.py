"""A mock node that leaves chosen requests for the test to answer."""

import asyncio
import contextlib
import gc
from dataclasses import dataclass

import msgpack
from support import error
from websockets.asyncio.server import ServerConnection, serve
from websockets.exceptions import ConnectionClosed


@dataclass
class Request:
    socket: ServerConnection
    hello: dict
    id: int
    name: str
    arguments: dict
    acked: int = 0

    async def reply(self, result):
        await self.socket.send(msgpack.packb([self.id, result]))

    async def succeed(self, **fields):
        usual = {"revision": 1, "lease": self.id, "deleted": 1, "entries": [], "more": False}
        await self.reply({"ok": {**usual, "state": "turn", **fields}})

    async def refuse(self, code):
        await self.reply(error(code))


class ManualNode:
    def __init__(self, held, limits):
        self.address = ""
        self.held = set(held)
        self.limits = limits
        self.refused_tokens = set()
        self.requests = []
        self.sockets = set()
        self._waiting = asyncio.Queue()

    async def next(self):
        """Wait for the next request whose name is in `held`."""
        return await self._waiting.get()

    def all(self, name):
        return [request for request in self.requests if request.name == name]

    async def handle(self, socket):
        self.sockets.add(socket)
        values = msgpack.Unpacker()
        hello = {}
        with contextlib.suppress(ConnectionClosed):
            async for message in socket:
                values.feed(message)
                for number, operation, *acked in values:
                    [(name, arguments)] = operation.items()
                    hello = arguments if name == "hello" else hello
                    await self._take(Request(socket, hello, number, name, arguments, *acked))
        self.sockets.remove(socket)

    async def _take(self, request):
        self.requests.append(request)
        if request.hello["token"] in self.refused_tokens:
            await request.refuse("unauthenticated")
        elif request.name in self.held:
            self._waiting.put_nowait(request)
        else:
            asked = request.hello["session"]
            session = len(self.requests) if asked is None else asked
            token = request.hello["token"]
            await request.succeed(session=session, limits=self.limits, cluster="mock", token=token)


@contextlib.asynccontextmanager
async def manual_node(*held, **limits):
    node = ManualNode(held, limits)
    async with serve(node.handle, "127.0.0.1", 0, max_size=None) as server:
        node.address = f"127.0.0.1:{next(iter(server.sockets)).getsockname()[1]}"
        yield node
        # asyncio leaves the socket of a cancelled dial to the collector. The server waits for it.
        gc.collect()


async def cancelled(node, call):
    """Cancel a call once the node holds its request. Return that request."""
    task = asyncio.ensure_future(call)
    request = await node.next()
    task.cancel()
    await asyncio.wait({task})
    return request


async def round_trip(db):
    """Wait until both sides have handled all that the other could send."""
    for _ in range(2):
        await db.call("ping", {})


async def until(condition):
    while not condition():
        await asyncio.sleep(0.01)
