"""Elections among programs: the line of a lock, kept under `election/NAME/`."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .lease import checked_ttl_ms
from .line import PLACE_NAME
from .lock import Lock
from .wire import Data, Entry, as_bytes

if TYPE_CHECKING:
    from .client import Client


@dataclass(frozen=True, slots=True)
class Candidate:
    """A program that leads, or waits to lead."""

    value: bytes
    fence: int
    """A number above that of every earlier candidate."""
    lease: int
    """Revoking this lease removes the candidate."""

    @property
    def text(self) -> str:
        """The value as text."""
        return self.value.decode()


class Election:
    """An election with a name. Candidates of all languages lead in the order of their arrival.

    >>> async with db.election("scheduler").campaign("10.0.0.7:7000") as leading:
    ...     await leading.transaction(Txn().increment("rounds"))
    """

    def __init__(self, client: Client, name: str, ttl: float) -> None:
        checked_ttl_ms(ttl)
        self._client = client
        self._name = as_bytes(name).decode()
        self._prefix = f"election/{self._name}/".encode()
        self._ttl = ttl

    def campaign(self, value: Data, *, wait: float | None = None) -> Lock:
        """Return the leadership as a lock, for `async with`. Others can read `value`."""
        return Lock(self._client, self._name, self._ttl, value, wait, kind="election")

    async def leader(self) -> Candidate | None:
        """Return the current leader, if there is one."""
        return next(iter(await self.candidates()), None)

    async def candidates(self) -> list[Candidate]:
        """Return the leader, then the waiting candidates in order."""
        entries, _ = await self._client.read_all(self._prefix)
        return self._in_order(entries)

    async def leaders(self) -> AsyncGenerator[Candidate | None, None]:
        """Yield the current leader, then each new one. Short-lived leaders may be skipped."""
        reported: list[Candidate] | None = None
        async with self._client.view(self._prefix) as view:
            while True:
                first = self._in_order(view.entries().values())[:1]
                if first != reported:
                    reported = first
                    yield first[0] if first else None
                await view.changed()

    def _in_order(self, entries: Iterable[Entry]) -> list[Candidate]:
        candidates = [
            Candidate(entry.value, entry.create_revision, entry.lease)
            for entry in entries
            if PLACE_NAME.fullmatch(entry.key, len(self._prefix))
        ]
        return sorted(candidates, key=lambda candidate: candidate.fence)
