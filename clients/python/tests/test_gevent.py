"""Blocking clients work in a program that gevent has patched. Each test is a program."""

import subprocess
import sys
import textwrap

import pytest

PATCH = "from gevent import monkey; monkey.patch_all()\n"
IMPORTS = """
import asyncio, os, sys, time
import gevent, quorate
from quorate import sync
address = sys.argv[1].replace("127.0.0.1", "localhost")
"""


def run(endpoints, source, prelude=PATCH + IMPORTS):
    script = prelude + textwrap.dedent(source)
    command = [sys.executable, "-W", "ignore", "-c", script, endpoints]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr


@pytest.mark.parametrize("prelude", [PATCH + IMPORTS, IMPORTS + PATCH], ids=["early", "late"])
def test_several_clients_serve_many_greenlets(endpoints, prelude):
    source = """
        clients = [sync.connect(address, deadline=30) for _ in range(3)]
        clients[0].put("count", "0")
        changes = clients[0].watch(key="count")
        watching = gevent.spawn(lambda: [int(next(changes).value) for _ in range(120)])

        def count(db, lock):
            for _ in range(10):
                with lock:
                    db.put("count", str(int(db.get("count").text) + 1))

        locks = [(db, db.lock("count")) for db in clients]
        gevent.joinall([gevent.spawn(count, *pair) for pair in 4 * locks], raise_error=True)
        assert watching.get() == list(range(1, 121))
        clients[1].close()
    """
    run(endpoints, source, prelude)


def test_asyncio_runs_beside_a_client_and_around_one(endpoints):
    source = """
        async def main():
            async with quorate.connect(sys.argv[1]) as other:
                await other.put("beside", "1")
            with sync.connect(address) as inner:
                return inner.get("beside").text

        with sync.connect(address) as db:
            assert asyncio.run(main()) == db.get("beside").text == "1"
    """
    run(endpoints, source)


def test_a_waiter_that_is_killed_or_timed_out_leaves_the_wait_queue(endpoints):
    source = """
        def wait_for_contenders(length):
            while len(list(db.scan("lock/held/"))) != length:
                time.sleep(0.01)

        with sync.connect(address) as db, db.lock("held"):
            waiter = gevent.spawn(db.lock("held", ttl=600).acquire)
            wait_for_contenders(2)
            waiter.kill()
            with gevent.Timeout(0.2, False):
                db.lock("held", ttl=600).acquire()
            wait_for_contenders(1)
    """
    run(endpoints, source)


@pytest.mark.parametrize("prelude", [PATCH + IMPORTS, IMPORTS], ids=["parent", "child"])
def test_a_forked_worker_connects_again_whoever_has_patched(endpoints, prelude):
    source = """
        with sync.connect(address) as db:
            db.put("workers", "0")
            if os.fork() == 0:
                from gevent import monkey; monkey.patch_all()
                gevent.joinall([gevent.spawn(db.increment, "workers") for _ in range(20)])
                os._exit(0)
            assert os.wait()[1] == 0
            assert db.increment("workers") == 21
    """
    run(endpoints, source, prelude)


def test_closed_clients_leave_no_files_open(endpoints):
    source = """
        sync.connect(address).close()
        before = len(os.listdir("/dev/fd"))
        for _ in range(20):
            sync.connect(address).close()
        while len(os.listdir("/dev/fd")) > before:
            time.sleep(0.01)
    """
    run(endpoints, source)


def test_the_thread_of_a_client_never_runs_a_second_greenlet(endpoints):
    """A second greenlet there can crash the interpreter at exit, but only now and then."""
    source = """
        started = []
        db = sync.connect(address, on_state=lambda _: started.append(bool(gevent.get_hub())))
        assert started == [False]
    """
    run(endpoints, source)
