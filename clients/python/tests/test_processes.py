"""Forks, exits, signals and `close` never hang a program or leave it in a wait queue."""

import contextlib
import signal
import subprocess
import sys
import textwrap
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import quorate
from quorate import sync, testing

PRELUDE = """
import asyncio, os, signal, sys, threading
import quorate
from quorate import sync
signal.signal(signal.SIGINT, signal.default_int_handler)
db = sync.connect(sys.argv[1])
"""


@contextlib.contextmanager
def program(endpoints, source):
    """Run a program. After the block its input is closed, and it must end without a complaint."""
    script = PRELUDE + textwrap.dedent(source)
    command = [sys.executable, "-W", "ignore:This process", "-c", script, endpoints]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            yield process
            _, errors = process.communicate(timeout=30)
        finally:
            process.kill()
    assert errors == ""
    assert process.returncode == 0


def wait_for_keys(db, prefix, count):
    until = time.monotonic() + 30
    while len(list(db.scan(prefix=prefix))) != count:
        assert time.monotonic() < until
        time.sleep(0.02)


def test_forked_children_connect_again_and_leave_the_parent_alone(endpoints):
    source = """
        shared = db.lock("children")
        db.put("forks", "0")
        changes = db.follow("forks")
        next(changes)
        with db, db.lock("parent") as lock, db.lease() as lease:
            for _ in range(3):
                if os.fork() == 0:
                    signal.alarm(30)
                    with shared:
                        db.increment("forks")
                    assert lock.is_lost and lease.is_lost
                    try:
                        next(changes)
                    except quorate.NotExecuted as error:
                        sys.exit("fork" not in str(error))
            assert [os.wait()[1] for _ in range(3)] == [0, 0, 0]
            assert [next(changes).value for _ in range(3)] == [b"1", b"2", b"3"]
            lease.put("still", "here")
            lock.transaction(quorate.Txn().increment("forks"))
    """
    with program(endpoints, source):
        pass
    with sync.connect(endpoints) as db:
        assert db.get("forks").text == "4"


@pytest.mark.parametrize("ending", ["", "db.close()"])
def test_a_program_exits_with_open_iterators(endpoints, ending):
    source = f"""
        revision = db.put("exit", "")
        readers = [db.follow("e"), db.scan(prefix=""), db.watch(key="exit", from_revision=revision)]
        print(len([next(reader) for reader in readers]), flush=True)
        {ending}
    """
    with program(endpoints, source) as process:
        assert process.stdout.readline() == "3\n"


def test_ctrl_c_in_a_watch_is_a_keyboard_interrupt(endpoints):
    source = """
        db.put("interrupt", "")
        try:
            for change in db.follow("interrupt"):
                threading.Timer(0.1, os.kill, [os.getpid(), signal.SIGINT]).start()
        except KeyboardInterrupt:
            print(db.increment("usable"), flush=True)
    """
    with program(endpoints, source) as process:
        assert process.stdout.readline() == "1\n"


WAITERS = {
    "interrupted": """
        try:
            db.lock("held", ttl=600).__enter__()
        except KeyboardInterrupt:
            pass
    """,
    "daemon thread at exit": """
        threading.Thread(target=db.lock("held", ttl=600).__enter__, daemon=True).start()
        sys.stdin.read()
    """,
    "task at the end of its loop": """
        async def main():
            db = await quorate.connect(sys.argv[1])
            waiter = asyncio.create_task(db.lock("held", ttl=600).acquire())
            await asyncio.to_thread(sys.stdin.read)
        asyncio.run(main())
    """,
}


@pytest.mark.parametrize("waiter", WAITERS)
def test_a_program_that_ends_leaves_the_wait_queue(endpoints, waiter):
    with sync.connect(endpoints) as db, db.lock("held", wait=30):
        with program(endpoints, WAITERS[waiter]) as process:
            wait_for_keys(db, "lock/held/", 2)
            if waiter == "interrupted":
                process.send_signal(signal.SIGINT)
        wait_for_keys(db, "lock/held/", 1)


def test_close_wakes_every_thread(endpoints):
    with sync.connect(endpoints) as holder, holder.lock("close"), ThreadPoolExecutor(5) as pool:
        db = sync.connect(endpoints)
        waiting = [
            pool.submit(next, db.watch(prefix="none")),
            pool.submit(next, db.follow("none")),
            pool.submit(db.lock("close", ttl=600).__enter__),
        ]
        wait_for_keys(holder, "lock/close/", 2)
        for closing in [pool.submit(db.close), pool.submit(db.close)]:
            closing.result(30)
        for future in waiting:
            with pytest.raises(quorate.NotExecuted, match="closed"):
                future.result(30)
        wait_for_keys(holder, "lock/close/", 1)


def test_a_callback_that_calls_its_client_is_refused(endpoints, caplog):
    db = sync.connect(endpoints, on_state=lambda state: state == "closed" and db.get("a"))
    db.close()
    assert "`on_state` must not call the client" in caplog.text


def test_two_of_three_nodes_serve_after_the_thread_that_started_them_has_ended():
    cluster = testing.Cluster(nodes=3)
    try:
        with ThreadPoolExecutor(1) as pool:
            list(pool.map(cluster.start, [1, 2]))
        with sync.connect(cluster.endpoints, deadline=30) as db:
            assert db.increment("n") == 1
    finally:
        cluster.stop()


def test_a_forked_child_has_a_current_view_and_leaves_the_parents_item(endpoints):
    source = """
        view = db.view("viewed")
        assert view.get("viewed") is None
        queue = db.queue("forked")
        queue.put("first")
        with queue.take() as item:
            if os.fork() == 0:
                signal.alarm(30)
                db.put("viewed", "1")
                queue.put("second")
                while not view.get("viewed"):
                    view.changed()
                sys.exit(view.get("viewed").text != "1" or queue.take().text != "second")
            assert os.wait()[1] == 0
            item.acknowledge()
    """
    with program(endpoints, source):
        pass


def test_a_write_that_ctrl_c_interrupts_can_be_resolved():
    with testing.Cluster() as cluster:
        source = f"""
            def interrupt():
                while not db._client._session._sent:
                    os.sched_yield()
                signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
            node = {cluster._processes[1].pid}
            os.kill(node, signal.SIGSTOP)
            threading.Thread(target=interrupt).start()
            try:
                db.increment("n")
            except KeyboardInterrupt as error:
                os.kill(node, signal.SIGCONT)
                print(bool(db.resolve(error.__cause__)) == bool(db.get("n")), flush=True)
        """
        with program(cluster.endpoints, source) as process:
            assert process.stdout.readline() == "True\n"


def test_a_child_forked_in_an_outage_serves_its_parents_view_with_its_age():
    with testing.Cluster() as cluster:
        source = f"""
            db.put("flag", "on")
            view = db.view("flag")
            view.ready()
            os.kill({cluster._processes[1].pid}, signal.SIGKILL)
            age = view.age
            if os.fork() == 0:
                signal.alarm(25)
                os._exit(view.get("flag").text != "on" or not age <= view.age < 600)
            assert os.wait()[1] == 0
        """
        with program(cluster.endpoints, source):
            pass


HOLDERS = {
    "blocking": "db.lock('left', ttl=600).acquire()",
    "registration": "db.register('lock/left/a', '', ttl=600).ready()",
    "asyncio": """
        async def main():
            db = await quorate.connect(sys.argv[1])
            await db.register("lock/left/a", "", ttl=600).ready()
            await db.lock("left", ttl=600).acquire()
        asyncio.run(main())
    """,
}


@pytest.mark.parametrize("holder", HOLDERS)
def test_a_program_that_ends_without_close_leaves_no_lock(endpoints, holder):
    with program(endpoints, HOLDERS[holder]):
        pass
    with sync.connect(endpoints) as db:
        wait_for_keys(db, "lock/left/", 0)
