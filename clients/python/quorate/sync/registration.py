"""Registrations of the blocking client."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING

from .. import registration
from ..background import PerProcess
from ..errors import NotExecuted

if TYPE_CHECKING:
    from .client import Client


class Registration:
    """A key that exists while its block is open. See `quorate.Registration`."""

    def __init__(self, client: Client, make: Callable[[], registration.Registration]) -> None:
        self._client = client
        self._registrations = PerProcess(make)

    def ready(self) -> bool:
        """Begin, and wait until the key has been written, even through an outage. Return true."""
        own = self._registrations.get()
        return self._client._take(own.ready(), lambda _: own.close(), own._wait)

    def close(self) -> None:
        """Delete the key. A forked child leaves its parent's key alone."""
        if not self._registrations.is_inherited:
            # A client that was closed has ended it already.
            with contextlib.suppress(NotExecuted):
                self._client._run(self._registrations.get().close())

    def __enter__(self) -> Registration:
        self.ready()
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
