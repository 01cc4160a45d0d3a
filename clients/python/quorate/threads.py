"""Threads of the operating system, even if gevent has replaced threads with greenlets.

An event loop needs a real thread: asyncio allows one running loop in each, and all greenlets of
a thread see it. A greenlet that waits for that thread must still let the others run.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import selectors
import sys
import threading
from collections.abc import Callable
from typing import Any

LONGEST_WAIT_SECONDS = 86_400.0
"""Longer waits are made in steps, because each platform limits a timeout."""


def original(module: str, name: str) -> Any:
    """Return a member of the standard library as it was before gevent replaced it."""
    if monkey := sys.modules.get("gevent.monkey"):
        return monkey.get_original(module, name)
    return getattr(importlib.import_module(module), name)


def start_thread(run: Callable[[], None], name: str) -> threading.Thread | None:
    """Start a real daemon thread. Return it, unless gevent keeps it from being joined."""

    def run_and_clean_up() -> None:
        try:
            run()
        finally:
            _close_hub()

    eventlet = sys.modules.get("eventlet.patcher")
    if eventlet and eventlet.is_monkey_patched("thread"):
        raise RuntimeError(
            "the blocking client does not work under eventlet: use gevent or threads"
        )
    if "gevent.monkey" in sys.modules:
        # Two threads that make their first hubs at once can deadlock in gevent's imports.
        sys.modules["gevent"].get_hub()
    if _has_greenlets():
        original("_thread", "start_new_thread")(run_and_clean_up, ())
        return None
    thread = threading.Thread(target=run_and_clean_up, name=name, daemon=True)
    thread.start()
    return thread


def _close_hub() -> None:
    """Close the files of the hub that gevent's sockets make in each thread."""
    hubs = sys.modules.get("gevent.hub")
    hub = hubs._get_hub() if hubs else None
    if hub:  # The hub runs only if a callback of the program has waited for something.
        hub.destroy(destroy_loop=True)
    elif hub is not None:
        hub.loop.destroy()


class Signal:
    """Wakes the one thread that waits for it. Any thread may set it, also more than once."""

    __slots__ = ("_unset", "is_set")

    def __init__(self) -> None:
        self.is_set = False
        self._unset = threading.Lock()
        self._unset.acquire()

    def set(self) -> None:
        """End the wait, now or in advance."""
        self.is_set = True
        try:  # noqa: SIM105 - this runs for each call
            self._unset.release()
        except RuntimeError:
            pass

    def wait(self, seconds: float) -> bool:
        """Return whether it was set in time."""
        while not self.is_set and seconds > 0:
            self._block(min(seconds, LONGEST_WAIT_SECONDS))
            seconds -= LONGEST_WAIT_SECONDS
        return self.is_set

    def _block(self, seconds: float) -> None:
        self._unset.acquire(timeout=seconds)


class _GreenletSignal(Signal):
    """Uses the one way that is safe to wake a greenlet from another thread: an async watcher."""

    __slots__ = ("_mutex", "_watcher")

    def __init__(self) -> None:
        self.is_set = False
        self._mutex = original("_thread", "RLock")()
        self._watcher: Any = None

    def set(self) -> None:
        """End the wait, now or in advance."""
        with self._mutex:
            self.is_set = True
            if self._watcher is not None:
                self._watcher.send()

    def _block(self, seconds: float) -> None:
        woken = sys.modules["gevent.event"].Event()
        watcher = sys.modules["gevent"].get_hub().loop.async_()
        try:
            watcher.start(woken.set)
            self._watcher = watcher
            if not self.is_set:
                woken.wait(seconds)
        finally:
            with self._mutex:
                self._watcher = None
            watcher.stop()
            watcher.close()


def new_signal() -> Signal:
    """Return a signal for the caller. gevent may patch a program late, as gunicorn does."""
    return _GreenletSignal() if _has_greenlets() else Signal()


def _has_greenlets() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and monkey.is_module_patched("threading")


def _new_selector() -> selectors.BaseSelector:
    """Return a selector other than epoll, whose registrations a forked child would share."""
    if not hasattr(selectors, "PollSelector"):
        return selectors.SelectSelector()

    class Selector(selectors.PollSelector):
        # gevent's `poll` waits in another greenlet. If the program's exit ends the thread there,
        # the interpreter crashes.
        _selector_cls = original("select", "poll")

    return Selector()


class Loop(asyncio.SelectorEventLoop):
    """The event loop of a blocking client. It must be made on the thread that runs it."""

    def __init__(self) -> None:
        super().__init__(_new_selector())

    async def getaddrinfo(self, host: Any, port: Any, **options: int) -> Any:
        """Resolve a name without asyncio's pool, for whose threads the program's exit waits."""
        found: asyncio.Future[Any] = self.create_future()

        def deliver(setter: Callable[[Any], object], outcome: object) -> None:
            with contextlib.suppress(RuntimeError):  # The loop has closed.
                self.call_soon_threadsafe(lambda: found.done() or setter(outcome))

        def resolve() -> None:
            try:
                deliver(found.set_result, original("socket", "getaddrinfo")(host, port, **options))
            except Exception as error:
                deliver(found.set_exception, error)

        start_thread(resolve, "quorate resolver")
        return await found
