"""The blocking client has every name and parameter of the asyncio client."""

import inspect

import pytest

import quorate
from quorate import sync

RENAMED = {"aclose": "close", "asend": "send", "athrow": "throw"}


def parameters(member):
    if not callable(member):
        return None
    found = inspect.signature(member).parameters.values()
    return [(parameter.name, parameter.kind, parameter.default) for parameter in found]


def has_coroutines(kind):
    return inspect.isclass(kind) and inspect.getmembers(kind, inspect.iscoroutinefunction)


CLASSES = {name for name in quorate.__all__ if has_coroutines(getattr(quorate, name))}


@pytest.mark.parametrize("name", sorted(CLASSES - {"Connecting"}))
def test_a_blocking_class_has_all_members(name):
    original = getattr(quorate, name)
    blocking = getattr(sync, name)
    assert not has_coroutines(blocking)
    assert hasattr(blocking, "__enter__") == hasattr(original, "__aenter__")
    for member, value in inspect.getmembers(original):
        if not member.startswith("_"):
            twin = getattr(blocking, RENAMED.get(member, member))
            assert parameters(twin) == parameters(value), member


def test_both_connect_alike():
    assert {"Client", "Queue", "Watch"} <= CLASSES
    assert parameters(sync.connect) == parameters(quorate.connect)


def test_a_blocking_lock_without_a_block(endpoints):
    with sync.connect(endpoints) as db:
        lock = db.lock("plain")
        assert lock.try_acquire()
        assert not db.lock("plain").try_acquire()
        assert lock.lease.during(lambda: db.get(lock.key).lease) == lock.lease.number
        lock.release()
        lock.acquire()
        db.delete(lock.key)
        lock.lost()
        assert lock.is_lost
        with pytest.raises(quorate.Lost):
            lock.lease.during(lock.release)


def test_a_blocking_election_queue_and_view(endpoints):
    with sync.connect(endpoints) as db, db.view("done") as view:
        election = db.election("boss")
        leaders = election.leaders()
        assert next(leaders) is None
        with election.campaign("me") as leading:
            assert [next(leaders)] == election.candidates()
            assert election.leader().fence == leading.fence
        queue = db.queue("jobs", retry_delay=0)
        number = queue.put("[1]")
        with queue.take() as item:
            assert item.number == number
            assert item.json() == [1]
            assert queue.try_take() is None
        queue.try_take().acknowledge(quorate.Txn().increment("done"))
        assert queue.count() == (0, 0)
        view.changed()
        assert view.get("done").text == "1"
