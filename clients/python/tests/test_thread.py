"""No caller waits for ever for the blocking client's thread, if that has ended or is blocked."""

import sys
import threading
import time
from concurrent.futures import Future

import pytest

import quorate
from quorate import background, sync

PATIENCE = 30


def start(function):
    """Call a function on a daemon thread, so that a hang fails one test and not the whole run."""
    result = Future()

    def work():
        try:
            result.set_result(function())
        except BaseException as error:
            result.set_exception(error)

    threading.Thread(target=work, daemon=True).start()
    return result


def test_connect_fails_if_the_thread_cannot_start_its_loop(endpoints, monkeypatch):
    def refuse():
        raise OSError("on purpose")

    monkeypatch.setattr(background, "Loop", refuse)
    error = start(lambda: sync.connect(endpoints, deadline=600)).exception(PATIENCE)
    assert str(error) == "closed: the client's thread has ended with OSError"


def test_connect_fails_if_a_callback_ends_the_thread(endpoints):
    connecting = start(lambda: sync.connect(endpoints, deadline=600, on_state=sys.exit))
    assert "ended with SystemExit" in str(connecting.exception(PATIENCE))


def test_the_end_of_the_thread_wakes_every_caller(endpoints):
    db = sync.connect(endpoints, deadline=600)
    held = db.lock("ended", ttl=600)
    held.acquire()
    changes = db.watch("nothing")
    view = db.view("nothing")
    view.ready()
    waits = [db.lock("ended").acquire, db.queue("empty").take, changes.__next__, view.changed]
    waiting = [start(wait) for wait in waits]
    losing = start(held.lost)
    while len(db._background._waiting) < 5:
        time.sleep(0.01)
    db._background.post(sys.exit)
    for wait in [*waiting, start(lambda: db.put("a", "1"))]:
        assert "thread has ended with SystemExit" in str(wait.exception(PATIENCE))
    losing.result(PATIENCE)
    assert (held.is_lost, db.state) == (True, "closed")
    start(db.close).result(PATIENCE)


def test_a_blocked_thread_keeps_no_caller_and_does_nothing_that_was_refused(endpoints):
    with sync.connect(endpoints, deadline=PATIENCE) as db:
        hasty = db.within(0.2)
        held = db.lock("expiring", ttl=2)
        held.acquire()
        db.queue("blocked").put("job")
        goes_on = threading.Event()
        db._background.post(goes_on.wait)
        try:
            calls = [
                lambda: hasty.increment("never"),
                lambda: hasty.put("never", "", ttl=600),
                lambda: list(hasty.scan("a")),
                lambda: hasty.read_all("a"),
                hasty.unresolved,
                hasty.lease().__enter__,
                hasty.lock("blocked", ttl=600).try_acquire,
                db.lock("blocked", ttl=600, wait=0.2).acquire,
                hasty.queue("blocked", ttl=600).try_take,
                hasty.election("a").leader,
                hasty.follow("a").existing,
                lambda: hasty.watch("a").ready(),
            ]
            for call in [start(call) for call in calls]:
                assert str(call.exception(PATIENCE)) == f"timeout: {background.STUCK}"
            start(held.lost).result(PATIENCE)
        finally:
            goes_on.set()
        held.release()
        assert db.get("never") is None
        with db.lock("blocked", wait=PATIENCE):
            assert db.queue("blocked").take(wait=PATIENCE).text == "job"


def test_a_write_that_a_blocked_thread_has_sent_is_unknown(endpoints):
    with sync.connect(endpoints, deadline=PATIENCE) as db:
        session = db._background.client._session
        submit = session.submit
        goes_on = threading.Event()

        def submit_and_block(call):
            session.submit = submit
            submit(call)
            assert call.id
            goes_on.wait()

        session.submit = submit_and_block
        try:
            unknown = start(lambda: db.within(0.2).increment("sent")).exception(PATIENCE)
        finally:
            goes_on.set()
        assert isinstance(unknown, quorate.Unknown)
        assert db.resolve(unknown)["number"] == 1


@pytest.mark.parametrize("callback", ["on_state", "token"])
def test_connect_gives_up_on_a_callback_that_blocks(endpoints, callback):
    goes_on = threading.Event()
    blocked = []

    def block(*_):
        if threading.current_thread().name == "quorate":
            blocked.append(threading.current_thread())
            goes_on.wait()
        return "token"

    try:
        connecting = start(lambda: sync.connect(endpoints, deadline=3, **{callback: block}))
        assert background.STUCK in str(connecting.exception(PATIENCE))
    finally:
        goes_on.set()
    blocked[0].join(PATIENCE)
    assert not blocked[0].is_alive()
