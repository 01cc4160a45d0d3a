"""Elections among programs: the wait queue of a lock, kept under `election/NAME/`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .clock import Duration, checked_ttl_ms
from .lock import Lock
from .streams import Stream
from .wait_queue import PLACE_NAME
from .wire import Entry, Name, Value, as_name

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

    def __init__(self, client: Client, name: Name, ttl: Duration) -> None:
        checked_ttl_ms(ttl)
        self._client = client
        self._name = as_name(name)
        self._prefix = f"election/{self._name}/".encode()
        self._ttl = ttl

    def campaign(self, value: Value, *, wait: Duration | None = None) -> Lock:
        """Return the leadership as a lock, for `async with`. Others can read `value`."""
        return Lock(self._client, self._name, self._ttl, value, wait, kind="election")

    async def leader(self) -> Candidate | None:
        """Return the current leader, if there is one."""
        return next(iter(await self.candidates()), None)

    async def candidates(self) -> list[Candidate]:
        """Return the leader, then the waiting candidates in order."""
        entries, _ = await self._client.read_all(self._prefix)
        return self._in_order(entries)

    def leaders(self) -> Leaders:
        """Yield the current leader, then each new one. Short-lived leaders may be skipped."""
        return Leaders(self)

    def _in_order(self, entries: Iterable[Entry]) -> list[Candidate]:
        candidates = [
            Candidate(entry.value, entry.create_revision, entry.lease)
            for entry in entries
            if entry.lease and PLACE_NAME.fullmatch(entry.key, len(self._prefix))
        ]
        return sorted(candidates, key=lambda candidate: candidate.fence)


class Leaders(Stream[Candidate | None]):
    """The leaders of an election, and `None` while there is none. See `Election.leaders`."""

    def __init__(self, election: Election) -> None:
        super().__init__(election._client)
        self._election = election
        self._view = election._client.view(election._prefix)
        self._reported: list[Candidate] | None = None

    async def ready(self) -> None:
        """Wait until the candidates have been read, even through an outage."""
        await self._view.ready()

    async def aclose(self) -> None:
        """End it. A loop that waits for a leader ends as well."""
        await super().aclose()
        await self._view.close()

    async def _next(self) -> Candidate | None:
        await self._view.ready()
        while (first := self._first()) == self._reported:
            await self._view.changed()
        self._reported = first
        return first[0] if first else None

    def _first(self) -> list[Candidate]:
        return self._election._in_order(self._view.entries().values())[:1]

    def __del__(self) -> None:
        if self._view._task:
            self._call_soon(self._view._task.cancel)
