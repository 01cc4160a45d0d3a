"""Opens a websocket to one node, with or without TLS, and explains why that failed."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import functools
import logging
import os
import re
import ssl
from collections.abc import Callable, Mapping
from http import HTTPStatus
from socket import SOCK_STREAM
from types import MappingProxyType
from typing import Any, TypeAlias, cast

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, InvalidMessage, InvalidStatus
from websockets.frames import Frame, Opcode
from websockets.protocol import Event, State
from websockets.uri import parse_uri

from .attempts import Attempt, drop_others, first_open, has_opened
from .clock import now, timeout
from .errors import NotExecuted
from .secret import Token, redact
from .wire import (
    MAX_MESSAGE_BYTES,
    Arguments,
    Decoder,
    Leader,
    ProtocolError,
    Result,
    ShapeOf,
    decode,
    encode,
    leader_in,
    no_shape,
)

FileName: TypeAlias = str | os.PathLike[str]

SILENCE_SECONDS = 2.0
"""How long a node may be silent while a request waits for its answer."""
LONGEST_DIAL_SECONDS = 16.0
"""How long a connection may take to open. `dialer.py` decides how long its caller waits."""
CHECK_SECONDS = 0.1
"""How often a connection with calls is checked for silence."""
NEXT_IP_SECONDS = 0.25
"""How long one IP address of a host is tried before the next one joins in (RFC 8305)."""
IP_ADDRESS = re.compile(r"\[|(\d+\.){3}\d+:")
"""Begins an address whose host is one IP address, so that there is nothing to race."""
BUGS = (AttributeError, ImportError, NameError, NotImplementedError, TypeError)
"""Errors of a dial that no node and no network can cause."""
CLIENT_NAME = "quorate-python/0.10.0"

log = logging.getLogger("quorate")

# At level DEBUG websockets logs every frame, and the first frame carries the token.
_socket_log = logging.getLogger("quorate.websockets")
_socket_log.setLevel(logging.INFO)


class CannotDialError(Exception):
    """The process cannot open connections, so trying again or at another node is of no use."""

    def refusal(self) -> NotExecuted:
        """Return the error for a call that needs a connection."""
        error = NotExecuted("unsupported", str(self))
        error.__cause__ = self.__cause__
        return error


class Trust:
    """The CAs of a file or of the system, and the client's own certificate if it has one."""

    def __init__(
        self, ca: FileName | None, cert: FileName | None = None, cert_key: FileName | None = None
    ) -> None:
        self._ca = _existing("ca", ca)
        self._cert = _existing("cert", cert)
        self._cert_key = _existing("cert_key", cert_key)
        self._version = self._file_version()
        self._context = self._load()

    def context(self) -> ssl.SSLContext:
        """Return the context for a new connection. A file that has changed is read again."""
        # While the file is being replaced it may be missing or half written.
        with contextlib.suppress(OSError):
            version = self._file_version()
            if version != self._version:
                self._context = self._load()
                self._version = version
        return self._context

    def _load(self) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self._ca)
        if self._cert:
            # The empty password stops OpenSSL from prompting at the terminal for an encrypted key.
            context.load_cert_chain(self._cert, self._cert_key, password="")
        return context

    def _file_version(self) -> list[tuple[int, int, int]]:
        files = [os.stat(path) for path in (self._ca, self._cert, self._cert_key) if path]
        return [(file.st_ino, file.st_size, file.st_ctime_ns) for file in files]


def _existing(argument: str, path: FileName | None) -> str | None:
    if path is None:
        return None
    if path == "":
        raise ValueError(f"`{argument}` is empty: name a file, or pass None")
    if not os.path.exists(path):
        name = "<PEM text, not a file name>" if "-----" in str(path) else redact(str(path))
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), name)
    return os.path.abspath(path)


class Socket(ClientConnection):
    """A websocket that can send and receive without waking a task."""

    received_bytes = 0
    """Counted so that a long message is not mistaken for silence."""
    on_replies: Callable[[list[tuple[int, Result]]], None] | None = None
    """Takes the replies of valid, unfragmented messages. Other messages go to `replies`."""
    shape_of: ShapeOf = staticmethod(no_shape)
    address = ""
    opening_seconds = 0.0
    """How long the connection took to open, which is a measure of distance."""
    round_trip = 0.0
    """An upper bound of the seconds that a message needs to the node and back."""
    relay: Mapping[str, object] = MappingProxyType({})
    """What `hello` has asked of the node. Keepalives come only if it has asked for anything."""
    node = 0
    store = 0
    leader: Leader | None = None
    """The leader at the time of the welcome."""

    @property
    def is_follower(self) -> bool:
        """Whether the welcome has named another node as the leader."""
        return self.leader is not None and self.leader.id != self.node

    @property
    def patience(self) -> float:
        """How many seconds the node may be silent while a request waits for its answer."""
        return max(SILENCE_SECONDS, 3 * self.round_trip)

    def has_store(self, store: int) -> bool:
        """Return whether the node has that store, as far as is known."""
        return not store or self.store in (0, store)

    @functools.cached_property
    def _decoder(self) -> Decoder:
        return Decoder()

    @property
    def is_writable(self) -> bool:
        """Whether it is open, and everything that was sent has left its buffer."""
        is_open = self.protocol.state is State.OPEN and not self.transport.is_closing()
        return is_open and not self.transport.get_write_buffer_size()

    def send_now(self, message: bytearray) -> None:
        """Send without flow control. Check `is_writable` first."""
        self.protocol.send_binary(message)
        self.send_data()

    def process_event(self, event: Event) -> None:
        """Hand a message straight to `on_replies` if possible."""
        if not (self.on_replies and isinstance(event, Frame) and _is_whole_message(event)):
            super().process_event(event)
            return
        try:
            message = bytes(event.data)
            if not self._is_sign_of_life(message):
                self.on_replies(self._decoder.decode(message, self.shape_of))
        except ProtocolError:
            self.on_replies = None
            super().process_event(event)

    def data_received(self, data: bytes) -> None:
        """Count the bytes, then pass them on."""
        self.received_bytes += len(data)
        super().data_received(data)

    async def replies(self) -> list[tuple[int, Result]]:
        """Wait for the next message and decode it. A keepalive has no replies."""
        message = await self.recv(decode=False)
        return [] if self._is_sign_of_life(message) else decode(message, self.shape_of)

    def _is_sign_of_life(self, message: bytes) -> bool:
        return not message and bool(self.relay)

    async def first_result(self) -> Result:
        """Wait for the answer to a single request. Each keepalive extends the wait."""
        asked_at = now()
        while True:
            async with timeout(self.patience):
                replies = await self.replies()
            self.round_trip = min(self.round_trip, now() - asked_at)
            if replies:
                return replies[0][1]

    async def hello(
        self, session: int | None, token: Token, relay: Arguments | None = None
    ) -> Result:
        """Send the first request of a connection and return its result."""
        self.relay = relay or {}
        async with timeout(self.patience):
            await self.send(_encode_hello(session, token, self.relay))
        result = await self.first_result()
        if "error" in result:
            result["error"]["message"] = token.redact(result["error"]["message"])
        elif not result.get("ok", {}).keys() >= {"session", "limits", "cluster"}:
            raise ProtocolError
        else:
            self.node = result["ok"].get("node", 0)
            self.store = result["ok"].get("store", 0)
            self.leader = leader_in(result["ok"])
        return result

    async def leave(self) -> None:
        """Close without waiting for the node."""
        if self.transport.get_write_buffer_size():
            # A close frame would wait for a node that has stopped reading.
            self.transport.abort()
        await self.close()


def _is_whole_message(frame: Frame) -> bool:
    return frame.fin and frame.opcode is Opcode.BINARY


def _encode_hello(session: int | None, token: Token, relay: Mapping[str, object]) -> bytes:
    arguments = {"session": session, "token": token.reveal(), "client": CLIENT_NAME}
    return encode(0, "hello", {**arguments, **relay})


async def open_socket(address: str, tls: Trust | ssl.SSLContext | None) -> Socket:
    """Connect to a node directly, whatever proxy the environment names."""
    uri = f"{'wss' if tls else 'ws'}://{address}/v1/session"
    context = tls.context() if isinstance(tls, Trust) else tls
    started_at = now()
    try:
        if IP_ADDRESS.match(address):
            socket = await _open(uri, context)
        elif isinstance(asyncio.get_running_loop(), asyncio.BaseEventLoop):
            socket = await _open(uri, context, happy_eyeballs_delay=NEXT_IP_SECONDS)
        else:
            socket = await _open_at_any_ip(uri, context)
    except BUGS as bug:
        reason = f"this process cannot open a connection: {type(bug).__name__}: {bug}"
        raise CannotDialError(redact(reason)) from bug
    socket.address = address
    socket.opening_seconds = socket.round_trip = now() - started_at
    return socket


async def _open_at_any_ip(uri: str, context: ssl.SSLContext | None) -> Socket:
    """Race a host's IP addresses. Other loops than asyncio's, such as uvloop, cannot do that."""
    target = parse_uri(uri)
    found = await asyncio.get_running_loop().getaddrinfo(target.host, target.port, type=SOCK_STREAM)
    attempts: list[Attempt] = []
    socket = None
    try:
        for *_, (ip, *_) in found:
            attempts.append(asyncio.create_task(_open(uri, context, host=ip)))
            pending = [attempt for attempt in attempts if not attempt.done()]
            await asyncio.wait(pending, timeout=NEXT_IP_SECONDS, return_when="FIRST_COMPLETED")
            if any(map(has_opened, attempts)):
                break
        socket = await first_open(attempts)
        return socket
    finally:
        drop_others(attempts, socket)


async def _open(uri: str, context: ssl.SSLContext | None, **tcp: Any) -> Socket:
    connection = await connect(
        uri,
        ssl=context,
        proxy=None,
        compression=None,
        max_size=MAX_MESSAGE_BYTES,
        open_timeout=LONGEST_DIAL_SECONDS,
        close_timeout=0,
        ping_interval=None,
        logger=_socket_log,
        create_connection=Socket,
        **tcp,
    )
    return cast(Socket, connection)


def explain(error: Exception, is_encrypted: bool) -> str:
    """Say why a connection failed, and what to do if that is known."""
    text = str(error) or "no answer"
    if isinstance(error, InvalidStatus):
        if error.response.status_code == HTTPStatus.UPGRADE_REQUIRED:
            return f"{text}: the node requires TLS, pass `ca=`"
        body = bytes(error.response.body or b"")[:300].decode(errors="replace")
        return " ".join([text, *body.split()])
    if isinstance(error, ConnectionClosed) and not error.rcvd and not error.sent:
        return f"the connection was lost: {error.__cause__ or 'the other side closed it'}"
    if isinstance(error, InvalidMessage):
        hint = " Does it require `cert=`?" if is_encrypted else ""
        return f"{text}: is this the client address of a Quorate node?{hint}"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"{text}: check the host name, and pass the cluster's CA as `ca=`"
    return f"{text} (with TLS)" if is_encrypted else text
