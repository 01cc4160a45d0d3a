"""The obvious code is right: truth values, usual types, loops, losses and `close`."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import pytest
from manual_node import manual_node, until
from support import wait_queue

import quorate
from quorate import Txn, sync

MINUTE = timedelta(minutes=1)


def test_results_are_true_if_they_succeeded(endpoints):
    with sync.connect(endpoints) as db:
        assert not db.transaction(Txn().if_present("missing"))
        assert db.transaction(Txn())
        assert db.lock("truth").acquire() is True


def test_a_name_means_the_same_in_every_type(endpoints):
    with sync.connect(endpoints) as db, db.lock("jobs/7"), db.lock("7"):
        for name in (b"jobs/7", bytearray(b"jobs/7"), Path("jobs/7"), 7):
            assert not db.lock(name).try_acquire()
        for make in (db.lock, db.election, db.queue):
            with pytest.raises(TypeError, match="name"):
                make(object())


def test_durations_and_integers_are_accepted(endpoints):
    with sync.connect(endpoints, deadline=MINUTE) as db:
        db.within(MINUTE).put("number", 9, ttl=MINUTE)
        assert db.put_if("number", -10, 9)
        assert db.increment("number") == -9
        with db.lock("timed", ttl=MINUTE, wait=MINUTE) as lock, db.lease(MINUTE) as lease:
            assert lock.lease.ttl == lease.ttl == 60
        db.queue("timed", ttl=MINUTE).put(5)
        assert db.queue("timed").take(wait=MINUTE).json() == 5
        with pytest.raises(TypeError):
            db.put("number", True)


def test_integers_in_conditions_compare_as_numbers_and_digits_in_text_are_refused(endpoints):
    with sync.connect(endpoints) as db:
        db.put("ann", 9)
        assert not db.transaction(Txn().if_value("ann", 50, ">"))
        assert db.transaction(Txn().if_value("ann", 50, "<").if_value("ann", b"50", ">"))
        assert db.transaction(Txn().if_value("ann", "2027-01-08 10:00", ">"))
        for text in ("50", "50.00", " -50\n", "$1,000", "1e3", ""):
            with pytest.raises(ValueError, match="pass an integer to compare numbers, or b'"):
                Txn().if_value("ann", text, ">")


def test_a_delete_needs_bounds_or_an_explicit_word(quorate_cluster):
    with sync.connect(quorate_cluster.endpoints) as db:
        for key in "abc":
            db.put(key, "")
        for keys in (
            {},
            {"prefix": ""},
            {"prefix": None},
            {"start": "a", "end": None},
            {"start": "a", "end": b""},
            {"start": "", "end": "z"},
            {"prefix": "a", "all": True},
        ):
            for target in (db, Txn()):
                with pytest.raises(ValueError, match="all=True"):
                    target.delete_range(**keys)
        assert db.delete_range(start="c", to_end=True) == 1
        assert db.delete_range(start="b", end="c") == 1
        assert db.delete_range(all=True) == 1


def test_a_missing_lease_or_revision_does_not_mean_none(endpoints):
    with sync.connect(endpoints) as db:
        for lease in (db.lease(), db.lock("not held").lease):
            with pytest.raises(RuntimeError, match="not been granted"):
                db.put("missing", "", lease=lease.number)
        for call in (
            lambda: db.put("missing", "", lease=None),
            lambda: db.put_if("missing", "", None, lease=None),
            lambda: db.get("missing", revision=None),
            lambda: db.watch("missing", from_revision=None),
            lambda: Txn().put("missing", "", lease=None),
            lambda: Txn().if_unchanged("missing", None),
        ):
            with pytest.raises(TypeError, match="must be an integer"):
                call()
        with db.lease() as ended:
            pass
        with pytest.raises(quorate.NotExecuted, match="not_found"):
            db.put("missing", "", lease=ended.number)
        assert db.get("missing") is None


def test_an_item_guards_a_transaction(endpoints):
    with sync.connect(endpoints) as db:
        db.queue("guard").put("")
        with db.queue("guard").take() as item:
            while_held = Txn().if_held(item)
            assert db.transaction(while_held)
        assert not db.transaction(while_held)


def test_a_view_does_not_call_a_key_outside_its_prefix_absent(endpoints):
    with sync.connect(endpoints) as db, db.view("flags/") as view:
        assert view.get("flags/dark") is None
        with pytest.raises(ValueError, match="outside this view"):
            view.get("dark")


def test_a_wait_that_times_out_loses_nothing(endpoints):
    with sync.connect(endpoints) as db, db.view("w") as view, db.lock("w") as lock:
        changes = db.watch("w")
        for wait in (changes.next, view.changed):
            with pytest.raises(TimeoutError):
                wait(wait=0.01)
        assert lock.lost(wait=0.01) is lock.lease.lost(wait=0.01) is False
        db.put("w", "1")
        assert changes.next(wait=60).value == b"1"
        assert view.changed(wait=60)


async def test_a_timeout_does_not_end_the_loop_over_leaders(endpoints):
    async with quorate.connect(endpoints) as db:
        election = db.election("loop")
        leaders = election.leaders()
        assert await anext(leaders) is None
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(leaders), 0.01)
        assert await election.campaign("me").acquire()
        assert (await anext(leaders)).text == "me"
        del leaders
        await until(lambda: all(task.get_name() != "quorate view" for task in asyncio.all_tasks()))


def test_a_second_loop_over_a_failed_watch_fails_too(endpoints):
    with sync.connect(endpoints) as db:
        first = db.put("gap", "")
        db.put("gap", "")
        db.call("compact", {"revision": db.put("gap", "")})
        changes = db.watch("gap", from_revision=first)
        for _ in range(2):
            with pytest.raises(quorate.Compacted):
                list(changes)


async def test_a_lost_lease_warns_once_and_sends_no_write(caplog):
    async with manual_node() as node, quorate.connect(node.address) as db:
        async with db.lease(60) as released:
            pass
        async with db.lease(2) as lost:
            # Only now, because a slow grant needs a renewal.
            node.held.add("lease_keep_alive")
            assert await lost.lost()
        for write in (lost.put, lost.claim, released.put):
            with pytest.raises(quorate.NotExecuted, match="not_found"):
                await write("a", "")
        assert node.all("put") == node.all("transaction") == []
    assert caplog.messages == [f"lease {lost.number} was lost before it was released"]


async def test_a_lock_or_item_whose_time_is_up_warns_once_and_refuses_writes(endpoints, caplog):
    async with quorate.connect(endpoints) as db:
        lock = db.lock("late")
        await lock.acquire()
        await db.queue("late").put("")
        item = await db.queue("late").take()
        lock.lease._held_until = item.lease._held_until = 0
        for write in (lock.transaction, item.acknowledge):
            with pytest.raises(quorate.Lost):
                await write(Txn().put("late", ""))
        for held in (lock, item):
            assert not await db.transaction(Txn().if_held(held))
        await lock.release()
        assert await db.get("late") is None
    assert sorted(text.partition("/")[0] for text in caplog.messages) == ["lock", "queue"]


async def test_close_keeps_a_lock_until_its_block_has_ended(endpoints, caplog):
    async def work():
        async with db.lock("busy"):
            try:
                inside.set()
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0.2)
                seen.extend(await wait_queue(other, "busy"))

    seen = []
    inside = asyncio.Event()
    async with quorate.connect(endpoints) as db, quorate.connect(endpoints) as other:
        working = asyncio.create_task(work())
        await inside.wait()
        await db.close()
        with pytest.raises(quorate.Lost):
            await working
        assert (len(seen), await wait_queue(other, "busy"), caplog.messages) == (1, [], [])


def test_close_leaves_the_lock_of_a_block_that_does_not_end(endpoints):
    def work():
        with db.lock("stuck", ttl=600):
            inside.set()
            closed.wait(60)

    inside = threading.Event()
    closed = threading.Event()
    # The deadline is for `close`. A lazy connection and the lock may take longer.
    with sync.connect(endpoints, deadline=2, lazy=True) as db, ThreadPoolExecutor(1) as pool:
        working = pool.submit(work)
        assert inside.wait(60)
        db.close()
        with sync.connect(endpoints) as other:
            was_free = other.lock("stuck").try_acquire()
        closed.set()
        assert isinstance(working.exception(), quorate.Lost)
    assert not was_free


def test_close_by_a_signal_handler_keeps_the_lock_of_the_interrupted_block(endpoints):
    with sync.connect(endpoints, deadline=60) as db, sync.connect(endpoints) as other:
        lock = db.lock("handler", ttl=600).__enter__()
        db.close()
        assert lock.lost()
        with pytest.raises(quorate.NotExecuted, match="closed"):
            db.get("a")
        assert not other.lock("handler").try_acquire()
        with pytest.raises(quorate.Lost):
            lock.__exit__(None, None, None)
        assert other.lock("handler", wait=30).acquire()


@pytest.mark.parametrize("turn", [1, 2])
def test_the_fixture_has_no_keys_of_earlier_tests(quorate_cluster, turn):
    with sync.connect(quorate_cluster.endpoints) as db:
        assert db.increment("visits", turn) == turn
