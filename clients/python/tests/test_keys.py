"""Keys that expire, claims, and scans with a limit."""

import asyncio

import pytest
from support import SMALL_FILES

import quorate
from quorate import sync, testing


@pytest.fixture(scope="module")
def endpoints():
    with testing.Cluster(more=SMALL_FILES + "[limits]\nrange_page_entries = 4\n") as cluster:
        yield cluster.endpoints


def test_a_key_ends_after_its_ttl(endpoints):
    with sync.connect(endpoints) as db, db.watch(key="brief") as changes:
        db.put("brief", "1", ttl=4)
        assert [next(changes).kind for _ in range(2)] == ["put", "delete"]


async def test_a_put_with_a_ttl_keeps_its_place_among_the_writes(endpoints):
    async with quorate.connect(endpoints) as db:
        await asyncio.gather(db.put("order", "first", ttl=600), db.put("order", "second"))
        assert (await db.get("order")).text == "second"


def test_a_write_that_fails_leaves_no_key_or_lease(endpoints):
    with sync.connect(endpoints) as db:
        before = len(db.call("leases", {})["leases"])
        for ttl in (0, -1, 0.5, float("nan"), float("inf")):
            with pytest.raises(ValueError, match="`ttl`"):
                db.put("never", "", ttl=ttl)
        with pytest.raises(TypeError, match="either"):
            db.put("never", "", ttl=5, lease=7)
        with pytest.raises(quorate.NotExecuted, match="ttl_ms"):
            db.put("never", "", ttl=1e15)
        with pytest.raises(quorate.NotExecuted, match="too_large"):
            db.put("never" * 2_000, "", ttl=600)
        assert not db.put_if("never", "", "", ttl=600)
        assert not db.delete("never")
        assert len(db.call("leases", {})["leases"]) == before


def test_a_claim_ends_with_its_lease(endpoints):
    with sync.connect(endpoints) as db:
        with db.lease() as lease:
            assert lease.claim("shard", "a")
            assert not lease.claim("shard", "b")
            assert db.put_if("shard", "c", db.get("shard"), lease=lease.number)
        assert db.put_if("shard", "d", None, ttl=600)
        assert db.get("shard").lease


def test_limit_and_keys_only_hold_across_pages(endpoints):
    with sync.connect(endpoints) as db:
        keys = [b"page/%d" % number for number in range(10)]
        for key in keys:
            db.put(key, "value")
        for limit in (0, 1, 4, 5, 10, 2**70, None):
            entries = list(db.scan("page/", limit=limit, keys_only=True))
            assert [entry.key for entry in entries] == keys[:limit]
            assert not any(entry.value for entry in entries)
        with pytest.raises(ValueError, match="limit"):
            db.scan("page/", limit=-1)


def test_text_comes_back_as_it_was_or_is_refused(endpoints):
    with sync.connect(endpoints) as db:
        text = "\ufeffe\u0301\0\r\n\U0001f600"
        db.put(text, text)
        assert db.get(text).text == text
        with pytest.raises(UnicodeEncodeError):
            db.put("\ud83d", "")


def leases(db):
    return {row["lease"] for row in db.call("leases", {})["leases"]}


def test_a_key_with_a_ttl_has_one_lease_however_often_it_is_written(endpoints):
    async def write_together():
        async with quorate.connect(endpoints) as db:
            await asyncio.gather(*[db.put("beat", "x", ttl=600) for _ in range(100)])

    with sync.connect(endpoints) as db:
        before = leases(db)
        for write in (
            lambda: asyncio.run(write_together()),
            lambda: [db.put("beat", "x", ttl=600) for _ in range(100)],
            lambda: [db.put_if("beat", "x", "x", ttl=600) for _ in range(100)],
            lambda: [db.put_if("beat", "x", None, ttl=600) for _ in range(100)],
        ):
            write()
            assert leases(db) - before == {db.get("beat").lease}
        db.delete("beat")
        assert leases(db) <= before


async def test_each_write_with_a_ttl_is_one_request(endpoints):
    async with quorate.connect(endpoints) as db:
        before = db._session._last_id
        await db.put("one/a", "", ttl=600)
        await db.put_if("one/b", "", None, ttl=600)
        await db.increment("one/c", ttl=600)
        assert await db.touch("one/a")
        assert db._session._last_id - before == 4
        for key in ("one/a", "one/b", "one/c"):
            assert 500 < await db.ttl(key) <= 600
