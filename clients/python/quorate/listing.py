"""Reads ranges of several pages while other clients write.

Pages can be read at the revision of the first one, but only while the nodes keep it.
Watching first needs no old revision: the changes that arrive are merged into the pages.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Iterator
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from .clock import timeout
from .errors import Compacted, NotExecuted
from .shapes import PageArguments
from .transport import SILENCE_SECONDS
from .watch import Change, Watcher
from .watch_pool import PROGRESS_SECONDS
from .wire import Arguments, Entry, Result, prefix_end

if TYPE_CHECKING:
    from .client import Client

NO_OLD_REVISION = frozenset({"compacted", "unsupported"})
"""The revision is gone, or the node keeps no history."""
READ_ATTEMPTS = 5
FIRST_REVISION = 2
"""The first revision of a store that can have changes."""
MAX_PAGE_ENTRIES = 1 << 30
"""Keeps a huge `limit` within the integers of the protocol."""


@dataclass(slots=True)
class Listing:
    """The entries of a prefix, by key."""

    entries: dict[bytes, Entry]
    revision: int
    gap: Compacted | None = None
    """Set if the watch fell behind. Then some entries may be older than `revision`."""
    is_sorted: bool = True
    last_key: bytes = b""
    """While the entries are sorted, no key is above this one."""

    def in_order(self) -> dict[bytes, Entry]:
        """Return the entries, sorted by key. Only a new key before the last costs a sort."""
        if not self.is_sorted:
            self.entries = {key: self.entries[key] for key in sorted(self.entries)}
            self.last_key = next(reversed(self.entries), b"")
            self.is_sorted = True
        return self.entries

    def add(self, page: Result) -> None:
        """Add the entries of the next page."""
        for entry in page["entries"]:
            self.entries[entry.key] = entry
        self.last_key = next(reversed(self.entries), b"")

    def apply(self, change: Change) -> Entry | None:
        """Apply a change, and return the entry that it replaces."""
        key = change.entry.key
        if change.kind != "put":
            return self.entries.pop(key, None)
        previous = self.entries.get(key)
        if key > self.last_key:
            self.last_key = key
        elif previous is None:
            self.is_sorted = False
        self.entries[key] = change.entry
        return previous


async def scan(pages: AsyncGenerator[Result, None]) -> AsyncGenerator[Entry, None]:
    """Yield the entries of pages."""
    async with contextlib.aclosing(pages):
        async for page in pages:
            for entry in page["entries"]:
                yield entry


async def pages(client: Client, keys: Arguments, limit: int | None) -> AsyncGenerator[Result, None]:
    """Yield a range page by page, at one revision. Raise `Compacted` once that is gone."""
    if limit == 0:
        return
    page = await _page(client, {**keys, "limit": min(limit or 0, MAX_PAGE_ENTRIES)})
    revision = page["revision"]
    store = client._session.store
    while True:
        yield page
        if limit is not None:
            limit -= len(page["entries"])
        if not page["more"] or limit == 0:
            return
        rest = {**after_page(page, keys), "limit": min(limit or 0, MAX_PAGE_ENTRIES)}
        page = await _page(client, {**rest, "revision": revision})
        if store not in (0, client._session.store):
            reason = f"revision {revision} belongs to a store that was replaced"
            raise Compacted(reason, FIRST_REVISION)


async def read_all(client: Client, prefix: bytes) -> tuple[list[Entry], int]:
    """Read a prefix at one revision."""
    keys = {"prefix": prefix}
    entries: list[Entry] = []
    revision = 0
    try:
        async for page in pages(client, keys, None):
            entries += page["entries"]
            revision = revision or page["revision"]
        return entries, revision
    except NotExecuted as error:
        if not entries or error.code not in NO_OLD_REVISION:
            raise
    entries.clear()
    listing = await _read_all_merged(client, keys)
    return list(listing.in_order().values()), listing.revision


def after_page(page: Result, keys: Arguments) -> Arguments:
    """Return the part of the range that comes after a page."""
    start = page["entries"][-1].key + b"\0"
    end = prefix_end(keys["prefix"]) if "prefix" in keys else keys.get("end")
    rest = {"start": start, "keys_only": keys.get("keys_only", False)}
    return rest if end is None else {**rest, "end": end}


async def _page(client: Client, arguments: Arguments) -> Result:
    return await client.call("range", PageArguments(arguments))


async def _read_all_merged(client: Client, keys: Arguments) -> Listing:
    attempts = 0
    while True:
        with client._watcher(keys) as watcher:
            listing = await list_and_merge(client, keys, watcher)
        if not listing.gap:
            return listing
        attempts += 1
        if attempts == READ_ATTEMPTS:
            reason = "these keys change faster than this client can read them"
            raise Compacted(reason, listing.gap.revision)


async def list_and_merge(client: Client, keys: Arguments, watcher: Watcher) -> Listing:
    """List a range. The watcher is left with every change after the listing's revision."""
    await reach(client, watcher, 0)
    page = await _page(client, keys)
    listing = Listing({}, page["revision"])
    listing.add(page)
    if not page["more"]:
        return listing
    # Only the last change of each key counts, so memory does not grow with the writes.
    latest: dict[bytes, Change] = {}
    watcher.divert(lambda change: latest.update({change.key: change}))
    while page["more"]:
        page = await _page(client, after_page(page, keys))
        listing.add(page)
    try:
        await reach(client, watcher, page["revision"])
    except Compacted as gap:
        return replace(listing, revision=page["revision"], gap=gap)
    watcher.divert(None)
    for change in latest.values():
        listing.apply(change)
    listing.revision = watcher.next_revision - 1
    return listing


async def reach(client: Client, watcher: Watcher, revision: int) -> None:
    """Wait within the deadline until a watch has begun and has reached a revision."""
    # A watch needs this long to notice a silent node, however short the deadline of calls is.
    seconds = client._deadline + PROGRESS_SECONDS + SILENCE_SECONDS
    try:
        async with timeout(seconds):
            await watcher.reach(revision)
    except asyncio.TimeoutError:
        reason = f"no answer within {seconds:g} s: {watcher.trouble}"
        raise NotExecuted("unreachable", reason) from None


def differences(old: Listing, new: Listing) -> Iterator[Change]:
    """Yield the changes that turn one listing into another."""
    for entry in new.in_order().values():
        previous = old.entries.get(entry.key)
        if previous != entry:
            yield Change("put", entry, entry.mod_revision, previous)
    for key in sorted(old.entries.keys() - new.entries.keys()):
        yield Change("delete", Entry(key, b"", 0, new.revision, 0), new.revision, old.entries[key])
