"""Basic use of both clients and of the fixture."""

import asyncio
import os
import threading

import pytest

import quorate
from quorate import sync, testing


def test_the_fixture_serves_a_node(quorate_cluster):
    # This node outlives the file, so all other tests write to `endpoints`.
    with sync.connect(quorate_cluster.endpoints) as db:
        assert db.put("a", b"\x00\xff") > 0
        assert db.get("a").value == b"\x00\xff"
        assert db.get("none") is None
        assert db.increment("n", 2**62) == 2**62
        assert [entry.key for entry in db.scan(prefix="")] == [b"a", b"n"]
        assert db.transaction(quorate.Txn().if_absent("a").put("a", "1")).succeeded is False


def test_threads_share_a_blocking_client(endpoints):
    with sync.connect(endpoints) as db:
        threads = [
            threading.Thread(target=lambda: [db.increment("t") for _ in range(50)])
            for _ in range(8)
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert db.get("t").text == "400"


def test_a_blocking_watch_and_lock(endpoints):
    with sync.connect(endpoints) as db:
        revision = db.put("w/1", "x")
        changes = db.watch(prefix="w/", from_revision=revision)
        assert next(changes).value == b"x"
        changes.close()
        with db.lock("nightly") as lock:
            assert lock.transaction(quorate.Txn().put("under", "it")).succeeded
            with pytest.raises(asyncio.TimeoutError), db.lock("nightly", wait=0.2):
                pass
        lost = db.lock("nightly").__enter__()
        db.call("lease_revoke", {"lease": lost._lock.lease.number})
        while not lost.is_lost:
            pass
        with pytest.raises(quorate.Lost):
            lost.__exit__(None, None, None)


def test_json_and_entries(endpoints):
    with sync.connect(endpoints) as db:
        db.put("json", '{"a": [1]}')
        read = db.get("json")
        assert read.json() == {"a": [1]}
        assert db.put_if("json", "{}", read)
        assert not db.put_if("json", "[]", read)


def test_a_call_that_cannot_be_sent_is_refused_alone(endpoints):
    async def main():
        async with quorate.connect(endpoints) as db:
            long = (
                quorate.Txn()
                .put("1", bytes(900_000))
                .put("2", bytes(900_000))
                .put("3", bytes(900_000))
            )
            calls = [
                db.put("i", "1"),
                db.increment("c", 2**70),
                db.put("n", None),
                db.transaction(long),
                db.increment("good"),
            ]
            good, number, value, large, last = await asyncio.gather(*calls, return_exceptions=True)
            assert (type(good), last) == (int, 1)
            assert isinstance(number, OverflowError)
            assert isinstance(value, TypeError)
            assert large.code == "too_large"

    asyncio.run(main())


def test_close_ends_watches_leases_and_locks(endpoints):
    async def main():
        db = await quorate.connect(endpoints)
        other = await quorate.connect(endpoints)
        lease = await db.lease(30).__aenter__()
        await lease.put("lasts", "here")

        async def watch():
            async for _ in db.watch(prefix="nothing"):
                pass

        async def hold():
            async with db.lock("lasts", ttl=30):
                holds.set()
                await asyncio.sleep(60)

        holds = asyncio.Event()
        watching = asyncio.create_task(watch())
        holding = asyncio.create_task(hold())
        await holds.wait()
        await db.close()
        with pytest.raises(quorate.NotExecuted, match="closed"):
            await watching
        with pytest.raises(quorate.Lost):
            await holding
        assert await other.get("lasts") is None
        async with other.lock("lasts", wait=5):
            await other.close()

    with pytest.raises(quorate.Lost):
        asyncio.run(main())


def test_mistakes_are_named(endpoints):
    with pytest.raises(TypeError, match="token"):
        sync.connect(endpoints, token=5)
    with pytest.raises(FileNotFoundError, match=r"none\.pem"):
        sync.connect(endpoints, ca="none.pem")
    with pytest.raises(AttributeError, match="await"):
        quorate.connect(endpoints).get("a")
    db = sync.connect(endpoints)
    with pytest.raises(ValueError, match="deadline"):
        db.within(0).get("a")
    db.close()
    with pytest.raises(quorate.NotExecuted, match="closed"):
        db.get("a")


def test_an_unreachable_cluster_is_reported_in_time(unused_address):
    with pytest.raises(quorate.NotExecuted, match="unreachable") as refused:
        sync.connect(unused_address, deadline=0.3)
    assert refused.value.may_retry


def test_nothing_is_left_of_many_clients(endpoints):
    async def come_and_go(count):
        for _ in range(count):
            async with quorate.connect(endpoints) as db:
                await db.get("a")
        await asyncio.sleep(0.1)
        return len(os.listdir("/proc/self/fd")), len(asyncio.all_tasks())

    few, many = asyncio.run(come_and_go(10)), asyncio.run(come_and_go(200))
    # The collector may close what an earlier test has dropped, so the descriptors can get fewer.
    assert many[0] <= few[0]
    assert many[1] == few[1]


def test_a_cluster_for_a_test_of_a_failover():
    with testing.Cluster(nodes=3) as cluster, sync.connect(cluster.endpoints) as db:
        db.put("a", "1")
        cluster.kill(1)
        assert db.get("a").text == "1"
        cluster.start(1)


def test_clusters_whose_nodes_are_down_never_share_an_address():
    clusters = [testing.Cluster(nodes=15) for _ in range(40)]
    assert len({one for cluster in clusters for one in cluster.endpoints.split(",")}) == 600
