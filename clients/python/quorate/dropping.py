"""Closes a client that the program has dropped without `close`.

Calls, watches, leases and locks refer to their client, so a client in use is never dropped.
"""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Callable

from .session import BYE_SECONDS, Session


class Lifetime:
    """Shared by a client and its copies. The client's own tasks and thread do not refer to it."""

    def at_end(self, callback: Callable[..., object], *arguments: object) -> None:
        """Call a function once this object is freed. It may run on any thread, so must not wait."""
        weakref.finalize(self, callback, *arguments).atexit = False


def disconnect_soon(reference: weakref.ref[Session]) -> None:
    """Have the session's event loop run `disconnect`.

    The reference is weak, because a session may lead back to its client, through `on_state`.
    """
    session = reference()
    if session and not session.is_orphaned:
        with contextlib.suppress(RuntimeError):  # The loop has just closed.
            session._loop.call_soon_threadsafe(disconnect, session)


def disconnect(session: Session) -> None:
    """End a session. This starts no task, because the event loop may be about to end.

    Connections without watches close by themselves.
    """
    if session.number and not session.doubts.unresolved():
        session.post("bye", {}, BYE_SECONDS).add_done_callback(lambda _: session.stop())
    else:
        # The session expires later. Until then, another client can resolve its writes.
        session.stop()
