"""Background work, and the resources that a client releases when it closes."""

from __future__ import annotations

import asyncio
import functools
import inspect
import sys
from collections.abc import Callable, Coroutine
from types import FunctionType, MethodType
from typing import Any, Protocol, TypeVar, cast

from .errors import closed

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Coroutine[Any, Any, Any]])

CLEANUP_SECONDS = 2.0
"""How long a shutdown waits for leases that are being revoked."""


class Resource(Protocol):
    """Something that stays open until it is released, such as a lease."""

    async def release(self) -> None:
        """End it."""


class Resources:
    """The open resources and the background tasks of one client."""

    def __init__(self) -> None:
        self.open: set[Resource] = set()
        self.closing: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[Any]] = set()

    def is_busy(self) -> bool:
        """Return whether anything still needs the connection."""
        return bool(self.open or self._tasks)

    def refuse_if_closing(self) -> None:
        """Keep new work from starting once `close` was called."""
        if self.closing:
            raise closed()

    def spawn(self, work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
        """Start work that continues even if its caller is cancelled."""
        return self.track(asyncio.create_task(work, name=name))

    def track(self, task: asyncio.Task[T]) -> asyncio.Task[T]:
        """Make `release` wait for a task."""
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(ignore_outcome)
        return task

    async def release(self) -> None:
        """Release everything side by side, so that an outage delays `close` only once."""
        pending: list[Coroutine[Any, Any, Any]] = [item.release() for item in self.open]
        if self._tasks:
            pending.append(asyncio.wait(set(self._tasks), timeout=CLEANUP_SECONDS))
        await asyncio.gather(*pending, return_exceptions=True)
        await cancel(*self._tasks)


def ignore_outcome(future: asyncio.Future[Any]) -> None:
    """Keep asyncio from logging the error of a future that may never be awaited."""
    if not future.cancelled():
        future.exception()


async def cancel(*tasks: asyncio.Future[Any]) -> None:
    """Cancel tasks and wait until they have ended."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def race(*work: Coroutine[Any, Any, T]) -> T:
    """Run coroutines until the first one returns or raises, then cancel the others."""
    tasks = [asyncio.create_task(coroutine) for coroutine in work]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        results = [task.result() for task in done]
        return results[0]
    finally:
        await cancel(*tasks)


def coroutine_function(method: F) -> F:
    """Make `inspect` and `unittest.mock` treat a method that returns a coroutine as async."""
    if sys.version_info >= (3, 12):
        return inspect.markcoroutinefunction(method)
    return cast("F", _MarkedFunction(method))


class _MarkedFunction:
    """Before Python 3.12, only a flag in a function's code makes it a coroutine function."""

    __class__ = FunctionType  # type: ignore[assignment]

    def __init__(self, method: Callable[..., object]) -> None:
        functools.update_wrapper(self, method)
        self.__wrapped__ = method
        flags = method.__code__.co_flags | inspect.CO_COROUTINE
        self.__code__ = method.__code__.replace(co_flags=flags)

    def __get__(self, instance: object, _: type | None = None) -> object:
        return self if instance is None else MethodType(self, instance)

    def __call__(self, *arguments: object, **named: object) -> object:
        return self.__wrapped__(*arguments, **named)
