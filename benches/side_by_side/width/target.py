"""A running store, and the ways in which a job reaches it."""

import base64
import json
import os
import subprocess
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cached_property
from http.client import HTTPConnection
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import grpc
import quorate
import redis.asyncio
from aetcd.rpc import rpc_pb2 as pb

from generators import GRPC_OPTIONS, open_aetcd, tool
from results import REDIS
from stores import PATIENCE_SECONDS, BenchError, Node, Store, leader
from width.meter import Clock, Meter, children, expect
from width.sizes import PREFIX, Draw


def under(prefix: bytes = PREFIX) -> dict[str, Any]:
    """Returns the fields of etcd's requests that select a prefix."""
    return {"key": prefix, "range_end": prefix[:-1] + bytes([prefix[-1] + 1])}


def base64_of(data: bytes) -> str:
    """Encodes bytes as etcd's JSON does."""
    return base64.b64encode(data).decode()


class Target:
    """Quorate or its peer. Calls go to the leader, and all that is opened ends with `stack`."""

    def __init__(
        self, store: Store, nodes: list[Node], etcd: Store, draw: Draw, stack: ExitStack
    ) -> None:
        self.store = store
        self.is_quorate = store.is_quorate
        self.nodes = nodes
        #: Where etcd's tools are, and the source of a move to Quorate.
        self.etcd = etcd
        self.draw = draw
        self.stack = stack
        self.node = nodes[0] if store.name == REDIS else leader(nodes)
        self.folder = self.node.log.parent
        self.value = draw.text(100)
        #: A revision that the fixture has chosen for reads of the past.
        self.old_revision = 0
        self.token: str | None = None
        self._last_name = 0

    def new_name(self) -> str:
        """Returns a name for a key or a file that no other row uses."""
        self._last_name += 1
        return f"{self.draw.key(self._last_name, b'').hex()[-8:]}{self._last_name}"

    def meter(self, units: float = 0, client: Clock | None = None) -> Meter:
        """Returns a meter for these nodes. The client is this process, unless a clock is given."""
        return Meter([*self.nodes], units, client) if client else Meter([*self.nodes], units)

    def command_meter(self, units: float = 0) -> Meter:
        """Returns a meter whose client is the commands that end meanwhile."""
        return self.meter(units, children)

    # gRPC

    @cached_property
    def channel(self) -> Any:
        """A connection for gRPC, without TLS."""
        return self.stack.enter_context(grpc.insecure_channel(self.node.address, GRPC_OPTIONS))

    def _method(self, name: str, shape: str = "unary_unary") -> Any:
        message = name.partition("/")[2].replace("Compact", "Compaction")
        request, response = (getattr(pb, message + it) for it in ("Request", "Response"))
        path = f"/etcdserverpb.{name}"
        return getattr(self.channel, shape)(path, request.SerializeToString, response.FromString)

    def call(self, name: str, request: object) -> Any:
        """Makes a call such as `KV/Put`."""
        return self._method(name)(request, PATIENCE_SECONDS)

    def calls(self, name: str, requests: Iterable[object], in_flight: int) -> list[Any]:
        """Makes many calls, of which some are under way together."""
        method = self._method(name)
        futures = []
        for request in requests:
            futures.append(method.future(request, PATIENCE_SECONDS))
            if len(futures) >= in_flight:
                futures[-in_flight].result()
        return [future.result() for future in futures]

    @contextmanager
    def stream(self, name: str) -> Iterator[tuple[Callable[[Any], None], Iterator[Any]]]:
        """Opens a stream. Yields the function that sends, and the replies."""
        outbox: SimpleQueue[Any] = SimpleQueue()
        replies = self._method(name, "stream_stream")(iter(outbox.get, None), PATIENCE_SECONDS)
        try:
            yield outbox.put, replies
        finally:
            replies.cancel()
            outbox.put(None)

    def range(self, **fields: object) -> Any:
        """Reads a key or a range."""
        return self.call("KV/Range", pb.RangeRequest(**fields))

    def count(self, prefix: bytes = PREFIX) -> int:
        """Counts the keys of a prefix."""
        return int(self.range(**under(prefix), count_only=True).count)

    def put(self, key: bytes, value: bytes) -> int:
        """Writes a key, and returns the revision."""
        return int(self.call("KV/Put", pb.PutRequest(key=key, value=value)).header.revision)

    def put_all(self, entries: Iterable[tuple[bytes, bytes]]) -> int:
        """Writes keys in transactions of 100, and returns the last revision."""
        puts = [{"request_put": {"key": key, "value": value}} for key, value in entries]
        batches = (pb.TxnRequest(success=puts[at : at + 100]) for at in range(0, len(puts), 100))
        return int(max(reply.header.revision for reply in self.calls("KV/Txn", batches, 8)))

    def fill(self, count: int, value: bytes, prefix: bytes = PREFIX) -> int:
        """Gives that many keys one value, and returns the last revision."""
        return self.put_all((self.draw.key(n, prefix), value) for n in range(count))

    # HTTP and JSON

    @cached_property
    def web(self) -> HTTPConnection:
        """A connection that stays open between requests."""
        connection = HTTPConnection(self.node.address, timeout=PATIENCE_SECONDS)
        self.stack.callback(connection.close)
        return connection

    def http(self, method: str, path: str, body: bytes | None = None) -> bytes:
        """Makes a request that must succeed."""
        self.web.request(method, path, body)
        response = self.web.getresponse()
        data = response.read()
        expect(response.status == 200 or data)
        return data

    def json(self, path: str, **fields: object) -> Any:
        """Calls etcd's API as JSON."""
        body = json.dumps(fields, default=base64_of).encode()
        return json.loads(self.http("POST", f"/v3/{path}", body))

    # Programs

    def start(self, *command: object, **streams: Any) -> "subprocess.Popen[bytes]":
        """Starts a program, which keeps its files in the store's folder."""
        environment = {**os.environ, "XDG_STATE_HOME": str(self.folder)}
        words = list(map(str, command))
        process = subprocess.Popen(words, cwd=self.folder, env=environment, **streams)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def run(self, *command: object, stdin: bytes = b"") -> bytes:
        """Runs a program that must succeed, and returns all that it prints."""
        pipe = subprocess.PIPE
        process = self.start(*command, stdin=pipe, stdout=pipe, stderr=pipe)
        printed, logged = process.communicate(stdin, 2 * PATIENCE_SECONDS)
        if process.returncode != 0:
            raise BenchError(f"{process.args!r} failed: {printed[-500:]!r} {logged[-500:]!r}")
        return printed + logged

    def etcd_tool(self, name: str) -> Path:
        """Returns the path of etcdctl or etcdutl."""
        return Path(self.etcd.command[0]).with_name(name)

    def words(self, line: str) -> list[object]:
        """Returns a whole command of `quorate` or `etcdctl`, whichever belongs to the store."""
        if self.is_quorate:
            program, ca = [self.store.command[0], "--timeout-ms=60000"], "--ca"
        else:
            program, ca = [str(self.etcd_tool("etcdctl")), "--command-timeout=60s"], "--cacert"
        trust = [ca, self.node.ca] if self.node.ca else []
        return [*program, f"--endpoints={self.node.url}", *trust, *line.split()]

    def command(self, ours: str, theirs: str = "", stdin: bytes = b"") -> bytes:
        """Runs a command of `quorate`, or one of `etcdctl`, which by default has the same words."""
        return self.run(*self.words(ours if self.is_quorate else theirs or ours), stdin=stdin)

    @cached_property
    def node_js(self) -> "subprocess.Popen[bytes]":
        """The process of jobs.mjs. It serves all rows on this store, so its code gets warm."""
        pipe = subprocess.PIPE
        return self.start("node", "--expose-gc", tool("jobs.mjs"), stdin=pipe, stdout=pipe)

    def python(self) -> Any:
        """Returns the store's usual client for asyncio, which `async with` connects."""
        if self.is_quorate:
            return quorate.connect(self.node.address, deadline=PATIENCE_SECONDS)
        if self.store.name == REDIS:
            return redis.asyncio.from_url(f"redis://{self.node.address}", max_connections=1000)
        return open_aetcd(self.node)
