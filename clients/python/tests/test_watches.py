"""Lists are of one revision, and watches miss nothing."""

import asyncio
import signal
import tracemalloc

import pytest
from support import SMALL_FILES

import quorate
from quorate import Txn, testing, watch


@pytest.fixture(scope="module")
def endpoints():
    settings = (
        "history_bytes = 67_108_864\n[limits]\nrange_page_entries = 10\nwatches_per_session = 3\n"
    )
    with testing.Cluster(more=SMALL_FILES + settings) as cluster:
        yield cluster.endpoints


class Writer:
    """Changes both ends of a prefix after each page that a client reads."""

    def __init__(self, db, prefix, compacts):
        self.states = {}
        self._state = {}
        self._db = db
        self._call = db.call
        self._prefix = prefix
        self._compacts = compacts
        self._round = 0

    async def start(self):
        await self.write(puts=range(40), deletes=[])
        self._db.call = self._call_then_write

    async def write(self, puts, deletes):
        self._round += 1
        txn = Txn()
        for number in puts:
            txn.put(self._key(number), str(self._round))
            self._state[self._key(number)] = str(self._round)
        for number in deletes:
            txn.delete(self._key(number))
            self._state.pop(self._key(number), None)
        revision = (await self._db.transaction(txn)).revision
        self.states[revision] = sorted(self._state.items())
        return revision

    def _key(self, number):
        return f"{self._prefix}{number:02}".encode()

    async def _call_then_write(self, name, *arguments):
        result = await self._call(name, *arguments)
        if name == "range":
            await self.write(puts=[0, 99], deletes=[self._round % 8])
            revision = await self.write(puts=[0, 99], deletes=[])
            if self._compacts:
                await self._call("compact", {"revision": revision})
        return result


def pairs(entries):
    return [(entry.key, entry.text) for entry in entries]


@pytest.mark.parametrize("compacts", [False, True])
async def test_read_all_is_of_the_revision_that_it_names(endpoints, compacts):
    async with quorate.connect(endpoints) as db:
        writer = Writer(db, f"all{compacts}/", compacts)
        await writer.start()
        entries, revision = await db.read_all(prefix=f"all{compacts}/")
        assert pairs(entries) == writer.states[revision]


async def test_a_scan_is_of_one_revision(endpoints):
    async with quorate.connect(endpoints) as db:
        writer = Writer(db, "scan/", compacts=False)
        await writer.start()
        assert pairs([entry async for entry in db.scan(prefix="scan/")]) in writer.states.values()


async def test_a_scan_that_outlasts_the_history_fails(endpoints):
    async with quorate.connect(endpoints) as db:
        await Writer(db, "long/", compacts=True).start()
        with pytest.raises(quorate.Compacted):
            _ = [entry async for entry in db.scan(prefix="long/")]


async def test_follow_begins_although_no_old_revision_is_kept(endpoints):
    async with quorate.connect(endpoints) as db:
        writer = Writer(db, "follow/", compacts=True)
        await writer.start()
        view = {}
        last = None
        async for change in db.follow("follow/"):
            last = last or await writer.write(puts=[50], deletes=[])
            assert change.previous == view.pop(change.key, None)
            if change.kind == "put":
                view[change.key] = change.entry
            if change.revision == last:
                break
        assert sorted(pairs(view.values())) == writer.states[last]


async def test_follow_yields_what_differs_after_a_gap(endpoints, monkeypatch):
    monkeypatch.setattr(watch, "BUFFER_BYTES", 1)
    async with quorate.connect(endpoints) as db:
        await db.put("gap/a", "1")
        changes = db.follow("gap/")
        await anext(changes)
        await db.put("gap/b", "1")
        await db.delete("gap/a")
        await db.put("gap/b", "2")
        await db.call("compact", {"revision": await db.put("gap/b", "3")})
        seen = [await anext(changes) for _ in range(3)]
        assert pairs(change.entry for change in seen) == [
            (b"gap/b", "1"),
            (b"gap/b", "3"),
            (b"gap/a", ""),
        ]


async def test_a_slow_reader_is_bounded_misses_nothing_and_delays_no_other(endpoints):
    async with quorate.connect(endpoints) as db:
        first = await db.put("big", "")
        slow = db.watch(key="big", from_revision=first)
        quick = db.watch(key="big", from_revision=first + 1)
        await anext(slow)
        tracemalloc.start()
        for _ in range(56):
            assert await db.put("big", bytes(500_000)) == (await anext(quick)).revision
        used, _ = tracemalloc.get_traced_memory()
        tracemalloc.stop()
        assert used < 18_000_000
        for revision in range(first + 1, first + 57):
            assert (await anext(slow)).revision == revision


async def test_more_watches_than_a_connection_takes(endpoints):
    async with quorate.connect(endpoints) as db:
        revision = await db.put("crowd", "")
        watches = [db.watch(key="crowd", from_revision=revision) for _ in range(20)]
        changes = await asyncio.gather(*map(anext, watches))
        assert [change.revision for change in changes] == [revision] * 20


async def test_compacted_is_raised_although_one_node_is_down(endpoints, unused_address):
    async with quorate.connect([endpoints, unused_address]) as db:
        await db.put("old", "")
        await db.call("compact", {"revision": await db.put("old", "")})
        with pytest.raises(quorate.Compacted):
            await anext(db.watch(prefix="old", from_revision=1))


async def test_a_buffer_may_be_reused_after_it_was_passed(endpoints):
    async with quorate.connect(endpoints) as db:
        revision = await db.put("user1", "")
        await db.put("user2", "")
        buffer = bytearray(b"user1")
        readers = [
            db.scan(prefix=buffer),
            db.follow(memoryview(buffer)),
            db.watch(prefix=buffer, from_revision=revision),
        ]
        lock = db.lock("buffer", holder=buffer)
        assert buffer == b"user1"
        buffer[:] = b"user2"
        assert [(await anext(reader)).key for reader in readers] == [b"user1"] * 3
        async with lock:
            assert (await db.get(lock.key)).value == b"user1"


async def test_watches_leave_a_node_that_is_paused():
    with testing.Cluster(nodes=3) as cluster:
        async with quorate.connect(cluster.endpoints, deadline=40) as db:
            await db.put("a", "1")
            watches = [db.follow("a") for _ in range(5)]
            await asyncio.gather(*map(anext, watches))
            cluster._processes[1].send_signal(signal.SIGSTOP)
            await db.put("a", "2")
            assert [(await anext(changes)).value for changes in watches] == [b"2"] * 5
