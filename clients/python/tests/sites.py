"""Mock nodes at different distances, whose faults a test can switch on."""

import asyncio
import contextlib

import msgpack
from support import listening
from websockets.exceptions import ConnectionClosed

FAR_SECONDS = 0.3


class Site:
    """A node. `relays` is "near", "unreachable" (only if the leader is), or "never"."""

    def __init__(self, number):
        self.id = number
        self.address = ""
        self.delay = FAR_SECONDS
        self.leader = None
        self.relays = "unreachable"
        self.revision = 1
        self.store = 0
        self.is_reachable = True
        self.ignores = set()
        self.requests = []

    async def open(self, socket, _request):
        await asyncio.sleep(self.delay)
        if not self.is_reachable:
            await socket.wait_closed()

    async def handle(self, socket):
        requests = msgpack.Unpacker()
        hello = {}
        with contextlib.suppress(ConnectionClosed):
            async for message in socket:
                requests.feed(message)
                for number, operation, *_ in requests:
                    [(name, arguments)] = operation.items()
                    hello = hello or arguments
                    self.requests.append(name)
                    if self.is_reachable and name not in self.ignores:
                        await socket.send(msgpack.packb([number, self.answer(name, hello)]))

    def serves(self, hello):
        if self.leader is self:
            return True
        if not self.leader or "relay" not in hello or self.relays == "never":
            return False
        return self.relays == "near" or hello.get("unreachable") == self.leader.id

    def answer(self, name, hello):
        leader = self.leader and {"id": self.leader.id, "address": self.leader.address}
        session = 0 if hello["session"] == 0 else 7
        asks_for_relay = "relay" in hello and self.relays != "never"
        needs_leader = name == "put" or (name == "hello" and (session or asks_for_relay))
        if needs_leader and not self.serves(hello):
            code = "not_leader" if leader else "no_leader"
            told = {"cluster": "mock", "store": self.store}
            return {"error": {"code": code, "message": "on purpose", "leader": leader, **told}}
        ok = {"node": self.id, "role": "leader" if self.serves(hello) else "follower"}
        if name == "hello":
            ok.update(session=session, limits={}, cluster="mock", leader=leader, store=self.store)
        elif name in ("put", "get"):
            ok.update(revision=self.revision)
        return {"ok": ok}


@contextlib.asynccontextmanager
async def sites():
    """Yield a far leader, a far follower, and a follower beside the client."""
    nodes = [Site(number) for number in (1, 2, 3)]
    nodes[2].delay = 0
    nodes[2].relays = "near"
    async with contextlib.AsyncExitStack() as stack:
        for node in nodes:
            serving = listening(node.handle, process_request=node.open)
            node.address = await stack.enter_async_context(serving)
            node.leader = nodes[0]
        yield nodes
