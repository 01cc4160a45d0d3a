"""Opens a websocket to one node, with or without TLS, and explains why that failed."""

from __future__ import annotations

import contextlib
import errno
import logging
import os
import ssl
from collections.abc import AsyncIterator
from http import HTTPStatus
from typing import cast

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import InvalidMessage, InvalidStatus

from .clock import timeout
from .secret import Token, redact
from .wire import MAX_MESSAGE_BYTES, ProtocolError, Result, decode, encode

SILENCE_SECONDS = 2.0
"""How long a node may be silent while it owes an answer."""
NEXT_IP_SECONDS = 0.25
"""How long one IP address of a host is tried before the next one joins in (RFC 8305)."""
CLIENT_NAME = "quorate-python/0.2.0"

log = logging.getLogger("quorate")

# At level DEBUG websockets logs every frame, and the first frame carries the token.
_socket_log = logging.getLogger("quorate.websockets")
_socket_log.setLevel(logging.INFO)


class Trust:
    """The CAs that may sign a node's certificate: those of a file, or those of the system."""

    def __init__(self, ca: str | os.PathLike[str] | None) -> None:
        if ca == "":
            raise ValueError("`ca` is empty: name the file of the CA, or pass None")
        if ca is not None and not os.path.exists(ca):
            name = "<PEM text, not a file name>" if "-----" in str(ca) else redact(str(ca))
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), name)
        self._path = None if ca is None else os.path.abspath(ca)
        self._version = self._file_version()
        self._context = ssl.create_default_context(cafile=self._path)

    def context(self) -> ssl.SSLContext:
        """Return the context for a new connection. A file that has changed is read again."""
        # While the file is being replaced it may be missing or half written.
        with contextlib.suppress(OSError):
            version = self._file_version()
            if version != self._version:
                self._context = ssl.create_default_context(cafile=self._path)
                self._version = version
        return self._context

    def _file_version(self) -> tuple[int, ...]:
        if self._path is None:
            return ()
        status = os.stat(self._path)
        return (status.st_ino, status.st_size, status.st_ctime_ns)


class Socket(ClientConnection):
    """A websocket that counts bytes, so that a long message is not mistaken for silence."""

    received_bytes = 0

    def data_received(self, data: bytes) -> None:
        """Count the bytes, then pass them on."""
        self.received_bytes += len(data)
        super().data_received(data)

    async def replies(self) -> list[tuple[int, Result]]:
        """Wait for the next message and decode it."""
        return decode(await self.recv(decode=False))

    async def hello(self, session: int | None, token: Token) -> Result:
        """Send the first request of a connection and return its result."""
        async with timeout(SILENCE_SECONDS):
            await self.send(_encode_hello(session, token))
            _, result = (await self.replies())[0]
        if "error" in result:
            result["error"]["message"] = token.redact(result["error"]["message"])
        elif not result.get("ok", {}).keys() >= {"session", "limits", "cluster"}:
            raise ProtocolError
        return result


def _encode_hello(session: int | None, token: Token) -> bytes:
    return encode(0, "hello", {"session": session, "token": token.reveal(), "client": CLIENT_NAME})


@contextlib.asynccontextmanager
async def dial(address: str, tls: Trust | ssl.SSLContext | None) -> AsyncIterator[Socket]:
    """Connect to a node directly, whatever proxy the environment names."""
    scheme = "wss" if tls else "ws"
    socket = await connect(
        f"{scheme}://{address}/v1/session",
        ssl=tls.context() if isinstance(tls, Trust) else tls,
        proxy=None,
        compression=None,
        max_size=MAX_MESSAGE_BYTES,
        open_timeout=SILENCE_SECONDS,
        close_timeout=0,
        ping_interval=None,
        happy_eyeballs_delay=NEXT_IP_SECONDS,
        logger=_socket_log,
        create_connection=Socket,
    )
    try:
        yield cast(Socket, socket)
    finally:
        if socket.transport.get_write_buffer_size():
            # A close frame would wait for a node that has stopped reading.
            socket.transport.abort()
        await socket.close()


def explain(error: Exception, is_encrypted: bool) -> str:
    """Say why a connection failed, and what to do if that is known."""
    text = str(error) or "no answer"
    if isinstance(error, InvalidStatus):
        if error.response.status_code == HTTPStatus.UPGRADE_REQUIRED:
            return f"{text}: the node requires TLS, pass `ca=`"
        body = bytes(error.response.body or b"")[:300].decode(errors="replace")
        return " ".join([text, *body.split()])
    if isinstance(error, InvalidMessage):
        return f"{text}: is this the client address of a Quorate node?"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"{text}: check the host name, and pass the cluster's CA as `ca=`"
    return f"{text} (with TLS)" if is_encrypted else text
