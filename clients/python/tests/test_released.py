"""A program written against version 0.9.0. It uses every name that the manual shows.

Do not change it: whatever fails here also breaks users' programs.
"""

import asyncio
import copy
import dataclasses
import logging
import math
import pickle
import shutil
from datetime import timedelta

import pytest

import quorate
from quorate import Change, Committed, Entry, Txn, sync, testing

NAMES = "Change Client Committed Compacted Entry Lease Lock Lost NotExecuted QuorateError Txn"


def test_names():
    assert {*NAMES.split(), "Queue", "Unknown", "connect"} <= set(quorate.__all__)
    assert {"CallReport", "Counts", "Item", "ListedItem"} <= set(quorate.__all__)


def test_values():
    row = {"key": b"k", "value": b"[1]", "create_revision": 2, "mod_revision": 3, "version": 4}
    entry = Entry(b"k", b"[1]", 2, 3, 4)
    assert entry == Entry.of(row) == Entry(**row, lease=0)
    assert entry.text == "[1]"
    assert entry.json() == [1]
    change = Change(kind="put", entry=entry, revision=3, previous=None)
    assert change == Change("put", entry, 3)
    assert change.kind == "put"
    assert change.key == b"k"
    assert change.value == b"[1]"
    assert dataclasses.astuple(Committed(succeeded=True, revision=3, results=[])) == (True, 3, [])


def test_entries_and_changes_behave_like_frozen_dataclasses():
    entry = Entry(b"k", b"v", 2, 3, 4)
    change = Change("put", entry, 3)
    assert dataclasses.astuple(change) == ("put", (b"k", b"v", 2, 3, 4, 0), 3, None)
    assert dataclasses.asdict(dataclasses.replace(entry, lease=7))["lease"] == 7
    assert len({change, pickle.loads(pickle.dumps(change)), copy.deepcopy(change)}) == 1
    assert repr(entry).startswith("Entry(key=b'k', value=b'v', create_revision=2")
    with pytest.raises(AttributeError):
        entry.value = b""


def test_errors():
    refused = quorate.NotExecuted(code="no_leader", message="wait")
    assert str(refused) == f"{refused.code}: {refused.message}" == "no_leader: wait"
    assert refused.may_retry
    compacted = quorate.Compacted(message="gone", revision=5)
    assert isinstance(compacted, quorate.NotExecuted)
    assert compacted.revision == 5
    unknown = quorate.Unknown(session=1, id=2, reason="late")
    assert str(unknown) == f"outcome unknown (session {unknown.session}, id {unknown.id}): late"
    for error in (refused, unknown, quorate.Lost("lost")):
        assert isinstance(error, quorate.QuorateError)


def every_operation(entry):
    return (
        Txn()
        .if_value(key=entry.key, value="other", op="!=")
        .if_absent(key="none")
        .if_present(key=entry.key)
        .if_unchanged(key=entry.key, mod_revision=entry.mod_revision)
        .if_created_at(key=entry.key, create_revision=entry.create_revision)
        .put(key="t", value="1", lease=0)
        .append(key="t", value="0")
        .increment(key="t", by=2)
        .get(key="t")
        .delete(key="t")
        .delete_range(prefix="t")
        .transaction(txn=Txn().delete_range(start="t", end="u"))
        .otherwise()
        .get("t")
    )


async def use_times_to_live(db, run):
    assert await run(db.ttl(key="expires")) is None
    assert await run(db.touch(key="expires")) is False
    await run(db.put("expires", "1"))
    assert await run(db.ttl("expires")) == math.inf
    assert await run(db.touch("expires", ttl=timedelta(minutes=10))) is True
    assert 0 < await run(db.ttl("expires")) <= 600
    assert await run(
        db.transaction(Txn().put("expires", 9, ttl=3600).increment("expires", ttl=3600))
    )
    assert await run(db.touch("expires")) is True
    assert 600 < await run(db.ttl("expires")) <= 3600


async def use_calls(db, run):
    """Use the methods that both clients have. `run` turns what they return into an awaitable."""
    revision = await run(db.put(key="k", value="1", lease=0))
    assert await run(db.append(key="k", value=b"0")) == 2
    assert await run(db.increment(key="k", by=-3)) == 7
    assert (await run(db.get(key="k", consistency="stale", revision=revision))).text == "1"
    entry = await run(db.within(deadline=20).get("k"))
    txn = every_operation(entry)
    assert txn.arguments.keys() == {"compare", "success", "failure"}
    assert (await run(db.transaction(txn=txn))).results[3]["entry"]["value"] == b"12"
    assert await run(db.put_if(key="k", value="8", expect=entry)) is True
    assert await run(db.delete_if(key="k", expect="8")) is True
    assert await run(db.delete(key="k")) is False
    assert await run(db.put_if("k", "9", None)) is True
    assert await run(db.delete_range(prefix="k")) == 1
    assert await run(db.delete_range(start="k", end="l")) == 0
    assert await run(db.put_if("once", "", None, ttl=600))
    assert await run(db.put("once", 1, ttl=600))
    assert await run(db.delete("once"))
    assert await run(db.increment("balance", 50, ttl=600)) == 50
    paid = await run(db.spend(key="balance", amount=30, txn=Txn().get("balance")))
    assert paid
    assert (paid.succeeded, paid.is_short, len(paid.results)) == (True, False, 1)
    assert (await run(db.spend("balance", 30))).is_short
    assert await run(db.delete("balance"))
    await use_times_to_live(db, run)
    assert await run(db.transaction(Txn().if_value("expires", 9, ">").if_value("expires", 11, "<")))
    assert await run(db.delete_range(start="expires", to_end=True)) >= 1
    assert [(write.operation, write.key) for write in db.unresolved()] == []
    assert await run(db.call(name="ping", arguments={}, deadline=20)) == {}
    assert (await run(db.members()))[0]["role"] == "voter"
    assert (await run(db.status()))["role"] == "leader"
    with pytest.raises(quorate.Unknown, match="forgotten"):
        await run(db.resolve(unknown=quorate.Unknown(12345, 1, "")))


async def test_asyncio_calls(endpoints):
    states = []
    connecting = quorate.connect(
        endpoints=[endpoints],
        token=None,
        token_file=None,
        cluster="test",
        ca=None,
        cert=None,
        cert_key=None,
        lazy=False,
        relay=None,
        learn_members=True,
        deadline=20,
        sessionless=False,
        on_state=states.append,
    )
    async with await connecting as db:
        assert isinstance(db, quorate.Client)
        await use_calls(db, asyncio.create_task)
    await db.close()
    assert states[0] == "connected"
    assert states[-1] == db.state == "closed"


async def test_asyncio_lists_and_watches(endpoints):
    async with quorate.connect(endpoints) as db:
        await db.put("w", "1")
        entries, revision = await db.read_all(prefix="w")
        assert [entry async for entry in db.scan(prefix="w")] == entries
        assert [entry async for entry in db.scan(start="w", end="x")] == entries
        following = db.follow(prefix="w")
        assert await anext(following) == Change("put", entries[0], revision)
        await db.put("w", "2")
        expected = Change("put", await db.get("w"), revision + 1, entries[0])
        assert await anext(following) == expected
        await following.aclose()
        for keys in ({"key": "w"}, {"prefix": "w"}, {"start": "w", "end": "x"}):
            changes = db.watch(**keys, from_revision=revision + 1, previous=True)
            assert await anext(changes) == expected
            await changes.aclose()


async def test_asyncio_leases_and_locks(endpoints):
    async with quorate.connect(endpoints) as db:
        async with db.lease(ttl=30) as lease:
            await lease.put(key="leased", value="")
            assert (await lease.during(work=db.get("leased"))).lease == lease.number
            assert not await lease.claim(key="leased", value="")
            assert await db.put_if("leased", "", "", lease=lease.number)
            assert not await lease.lost(wait=0)
            assert lease.ttl == 30
            await lease.release()
            await lease.lost()
            assert lease.is_lost
        async with db.lock(name="a", ttl=30, holder="me", wait=20) as lock:
            assert await db.get(lock.key) == Entry(
                lock.key, b"me", lock.fence, lock.fence, 1, lock.lease.number
            )
            assert (await lock.transaction(txn=Txn())).succeeded
        for taking in (lock.acquire(), asyncio.wait_for(lock.acquire(), 20)):
            await taking
            assert not lock.is_lost
            await lock.release()
            await lock.lost()
            assert await db.get(lock.key) is None
        assert await lock.try_acquire()
        await lock.release()


async def test_asyncio_views_and_registrations(endpoints):
    async with quorate.connect(endpoints) as db:
        view = db.view("services/", wait=20)
        await view.ready(wait=20)
        async with db.watch("services/") as changes:
            await changes.ready()
            registration = db.register(key="services/a", value="up", ttl=30, wait=20)
            await registration.ready()
            revision = (await changes.next(wait=20)).revision
        while not view.get("services/a"):
            await view.changed(wait=20)
        assert (list(view.entries()), view.revision) == ([b"services/a"], revision)
        assert [entry.text for entry in view.entries().values()] == ["up"]
        assert view.age >= 0
        await view.close()
        async with db.follow("services/") as changes:
            assert [change.value for change in await changes.existing()] == [b"up"]
            assert changes.is_caught_up
        assert [it.value async for it in db.scan("services/", limit=1, keys_only=True)] == [b""]
        await registration.close()
        assert await db.get("services/a") is None


async def test_asyncio_elections_and_queues(endpoints):
    async with quorate.connect(endpoints) as db:
        election = db.election("planner", ttl=30)
        queue = db.queue("mails", ttl=30, retry_delay=600, max_attempts=5, dead="failed")
        async with election.campaign("me") as leading, election.leaders() as leaders:
            assert [await leaders.next(wait=20)] == await election.candidates()
            assert (await election.leader()).text == "me"
            queued = await queue.put("[1]", Txn().if_held(leading))
            assert queued.succeeded
        async with await queue.take(wait=20) as item:
            assert (item.number, item.attempts, item.text) == (queued.number, 1, "[1]")
            assert not item.lease.is_lost
            await item.acknowledge(Txn().increment("mailed"))
        await queue.put("later", delay=600)
        await queue.put("fails")
        await (await queue.try_take()).give_back(delay=600)
        assert await queue.count() == (2, 2)


async def test_asyncio_pipelines_and_listed_items(endpoints):
    async with quorate.connect(endpoints) as db:
        orders, invoices = db.queue("orders", retry_delay=0), db.queue("invoices")
        assert await db.transaction(Txn().enqueue(queue="orders", value="1"))
        await (await orders.take()).give_back_untried()
        await (await orders.take()).give_back(error=ValueError("out of stock"))
        async with await orders.take() as item:
            assert isinstance(item, quorate.Item)
            assert item.attempts == 2
            assert "out of stock" in item.last_error
            txn = Txn().acknowledge(item=item).enqueue("invoices", item.value, delay=600)
            assert await db.transaction(txn)
        counts = await invoices.counts()
        assert counts == (counts.ready, counts.taken, counts.delayed) == (0, 0, 1)
        [listed] = [listed async for listed in invoices.items(state="delayed")]
        assert (listed.state, listed.value, listed.text) == ("delayed", b"1", "1")
        assert (listed.attempts, listed.last_error) == (0, None)
        assert listed.due.tzinfo
        assert await invoices.cancel(number=listed.number) is True
        assert await invoices.cancel(listed.number) is False


async def test_asyncio_worker(endpoints):
    async def handle(item):
        return Txn().put("handled", item.text)

    async with quorate.connect(endpoints) as db, db.watch(key="handled") as changes:
        await db.queue("tasks").put("1")
        worker = asyncio.create_task(db.queue("tasks").work(handler=handle))
        assert (await changes.next(wait=20)).value == b"1"
        worker.cancel()
        await asyncio.wait([worker])


def test_blocking_worker_and_listed_items(endpoints):
    def handle(item):
        if item.text == "stop":
            raise SystemExit
        return Txn().enqueue("printed", item.text)

    with sync.connect(endpoints) as db:
        pages, printed = db.queue("pages"), db.queue("printed", retry_delay=0)
        pages.put("1")
        pages.put("stop")
        with pytest.raises(SystemExit):
            pages.work(handler=handle)
        printed.take().give_back_untried()
        printed.take().give_back(error="no paper")
        [listed] = printed.items()
        assert (listed.text, listed.attempts, listed.last_error) == ("1", 1, "no paper")
        assert printed.cancel(listed.number)
        assert printed.counts() == (0, 0, 0)


def test_environment_traces_and_log(endpoints, monkeypatch, caplog):
    monkeypatch.setenv("QUORATE_ENDPOINTS", endpoints)
    reports = []
    with sync.connect(on_call=reports.append) as db:
        db.put("traced", "")
        report = reports[-1]
        assert isinstance(report, quorate.CallReport)
        assert (report.operation, report.outcome, report.code) == ("put", "done", None)
        assert report.attempts >= 1
        assert report.duration > 0
        db.queue("traced", max_attempts=1).put("")
        with caplog.at_level(logging.WARNING, logger="quorate"):
            db.queue("traced", max_attempts=1).take().give_back()
    assert "quorate" in {record.name for record in caplog.records}


def test_blocking_views_elections_and_queues(endpoints):
    with sync.connect(endpoints, lazy=True) as db:
        with db.register("workers/a", "up", ttl=30), db.view("workers/") as view:
            assert view.get("workers/a").text == "up"
        with db.election("boss").campaign("me") as leading, db.lease(ttl=30) as lease:
            assert lease.claim("shard", "me")
            assert db.queue("jobs").put("1", Txn().if_held(leading))
        with db.queue("jobs").take(wait=20) as item:
            item.acknowledge()
        assert db.queue("jobs").try_take() is None


def test_blocking_client(endpoints):
    with sync.connect(endpoints=endpoints, token=None, ca=None, deadline=20, on_state=None) as db:
        assert isinstance(db, sync.Client)
        asyncio.run(use_calls(db, lambda result: asyncio.sleep(0, result)))
        revision = db.put("s", "1")
        [entry] = db.scan(prefix="s", start=None, end=None)
        watch = db.watch(
            key="s", prefix=None, start=None, end=None, from_revision=revision, previous=False
        )
        for changes in (watch, db.follow(prefix="s")):
            assert next(changes).entry == entry
            changes.close()
        with db.lock(name="b", ttl=30, holder=b"me", wait=20) as lock:
            assert isinstance(lock, sync.Lock)
            assert lock.fence > revision
            assert not lock.is_lost
            assert lock.transaction(txn=Txn()).succeeded
    db.close()
    assert db.state == "closed"


def test_a_cluster_that_requires_tokens():
    with testing.Cluster(tokens=True) as cluster:
        token = cluster.create_token("app", "--role", "writer", "--queue", "mail")
        with sync.connect(cluster.endpoints, token=lambda: token) as db:
            db.queue("mail").put("1")
            with pytest.raises(quorate.NotExecuted, match="permission_denied"):
                db.put("other", "")
        with sync.connect(cluster.endpoints, token=cluster.admin_token) as db:
            assert db.delete_range(all=True) >= 1


def test_testing(quorate_cluster):
    assert isinstance(quorate_cluster, testing.Cluster)
    assert shutil.which(testing.binary())
    assert testing.PATIENCE > 0
    with testing.Cluster(nodes=1, more="") as cluster:
        cluster.kill(node=1)
        with pytest.raises(ValueError, match="node 1 does not run"):
            cluster.kill(1)
        cluster.start(node=1)
        cluster.start()
        assert cluster.endpoints in cluster.log(node=1)
        cluster.stop()
