"""Reads ranges of several pages while other clients write.

Pages can be read at the revision of the first one, but only while the nodes keep it.
Watching first needs no old revision: the changes that arrive are merged into the pages.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from .clock import timeout
from .errors import Compacted, NotExecuted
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

    def in_order(self) -> list[Entry]:
        """Return the entries, sorted by key."""
        return [self.entries[key] for key in sorted(self.entries)]

    def add(self, page: Result) -> None:
        """Add the entries of a page."""
        self.entries.update((row["key"], Entry.of(row)) for row in page["entries"])

    def apply(self, change: Change) -> Entry | None:
        """Apply a change, and return the entry that it replaces."""
        previous = self.entries.pop(change.key, None)
        if change.kind == "put":
            self.entries[change.key] = change.entry
        return previous


async def scan(client: Client, keys: Arguments, limit: int | None) -> AsyncGenerator[Entry, None]:
    """Yield a range page by page, at one revision. Raise `Compacted` once that is gone."""
    if limit == 0:
        return
    page = await client.call("range", {**keys, "limit": min(limit or 0, MAX_PAGE_ENTRIES)})
    revision = page["revision"]
    store = client._session.store
    while True:
        for row in page["entries"]:
            yield Entry.of(row)
        if limit is not None:
            limit -= len(page["entries"])
        if not page["more"] or limit == 0:
            return
        rest = {**after_page(page, keys), "limit": min(limit or 0, MAX_PAGE_ENTRIES)}
        page = await _page_at(client, rest, revision, store)


async def read_all(client: Client, prefix: bytes) -> Listing:
    """Read a prefix at one revision."""
    keys = {"prefix": prefix}
    page = await client.call("range", keys)
    listing = Listing({}, page["revision"])
    listing.add(page)
    store = client._session.store
    while page["more"]:
        try:
            page = await _page_at(client, after_page(page, keys), listing.revision, store)
        except NotExecuted as error:
            if error.code not in NO_OLD_REVISION:
                raise
            return await _read_all_merged(client, keys)
        listing.add(page)
    return listing


def after_page(page: Result, keys: Arguments) -> Arguments:
    """Return the part of the range that comes after a page."""
    start = page["entries"][-1]["key"] + b"\0"
    end = prefix_end(keys["prefix"]) if "prefix" in keys else keys.get("end")
    rest = {"start": start, "keys_only": keys.get("keys_only", False)}
    return rest if end is None else {**rest, "end": end}


async def _page_at(client: Client, keys: Arguments, revision: int, store: int) -> Result:
    """Read at a revision of `store`. Raise `Compacted` if that revision, or that store, is gone."""
    page = await client.call("range", {**keys, "revision": revision})
    if store not in (0, client._session.store):
        raise Compacted(f"revision {revision} belongs to a store that was replaced", FIRST_REVISION)
    return page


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
    page = await client.call("range", keys)
    listing = Listing({}, page["revision"])
    listing.add(page)
    if not page["more"]:
        return listing
    # Only the last change of each key counts, so memory does not grow with the writes.
    latest: dict[bytes, Change] = {}
    watcher.divert(lambda change: latest.update({change.key: change}))
    while page["more"]:
        page = await client.call("range", after_page(page, keys))
        listing.add(page)
    try:
        await reach(client, watcher, page["revision"])
    except Compacted as gap:
        return Listing(listing.entries, page["revision"], gap)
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
    for entry in new.in_order():
        previous = old.entries.get(entry.key)
        if previous != entry:
            yield Change("put", entry, entry.mod_revision, previous)
    for key in sorted(old.entries.keys() - new.entries.keys()):
        yield Change("delete", Entry(key, b"", 0, new.revision, 0), new.revision, old.entries[key])
