"""Background work, and the resources that a client releases when it closes."""

from __future__ import annotations

import asyncio
import functools
import inspect
import sys
import threading
from collections.abc import Callable, Coroutine
from contextvars import copy_context
from types import FunctionType, MethodType
from typing import Any, NamedTuple, Protocol, TypeVar, cast

from .blocks import BLOCKS
from .clock import now
from .errors import closed

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Coroutine[Any, Any, Any]])

CLEANUP_SECONDS = 2.0
"""How long a shutdown waits for leases that are being revoked."""
REVOKING = "quorate revoke"
"""The name of the tasks that end leases and claims."""
POLL_SECONDS = 0.01
"""How often a shutdown checks whether other tasks and threads have finished."""


class Resource(Protocol):
    """Something that stays open until it is released, such as a lease."""

    async def release(self) -> None:
        """End it."""


class User(NamedTuple):
    """The task or thread that works under a resource."""

    owner: object
    has_block: bool
    """Whether a `with` block will release the resource when the work has ended."""
    interrupt: Callable[[], None]
    """Asks the work to end."""


class Resources:
    """The open resources and the background tasks of one client."""

    def __init__(self) -> None:
        self.open: set[Resource] = set()
        self.users: dict[Resource, User] = {}
        self.renewals: set[asyncio.Task[None]] = set()
        self.claims = 0
        """How many takes are under way. Each may bring an item that must be given back."""
        self.closing: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Task[Any]] = set()

    def is_busy(self) -> bool:
        """Return whether anything still needs the connection."""
        return bool(self.open or self._tasks or self.claims)

    def is_revoking(self) -> bool:
        """Return whether a lease that was released has yet to end in the cluster."""
        return any(task.get_name() == REVOKING for task in self._tasks)

    def refuse_if_closing(self) -> None:
        """Keep new work from starting once `close` was called."""
        if self.closing:
            raise closed()

    def spawn(self, work: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
        """Start work that continues even if its caller is cancelled or loses a lock."""
        context = copy_context()
        context.run(BLOCKS.set, ())
        return self.track(context.run(asyncio.create_task, work, name=name))

    def track(self, task: asyncio.Task[T]) -> asyncio.Task[T]:
        """Make `release` wait for a task."""
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(ignore_outcome)
        return task

    def is_in_use(self, resource: Resource) -> bool:
        """Return whether the task or thread that took a resource still runs."""
        user = self.users.get(resource)
        return user is not None and runs(user.owner)

    def blocks(self) -> dict[Resource, User]:
        """Return the resources under which a block is running."""
        users = self.users.copy()
        return {held: user for held, user in users.items() if user.has_block and runs(user.owner)}

    def forget_user(self, owner: object) -> None:
        """Let `release` take the resources of a task without waiting for it."""
        for resource, user in self.users.copy().items():
            if user.owner is owner:
                del self.users[resource]

    async def end_blocks(self, seconds: float) -> None:
        """Ask the running blocks to end, and wait for that."""
        for user in self.blocks().values():
            user.interrupt()
        await poll(lambda: not self.blocks(), seconds)

    async def release_unused(self) -> None:
        """Release what the program's ended tasks and threads have left behind."""
        unused = [resource for resource in self.open if not self.is_in_use(resource)]
        await asyncio.gather(*[resource.release() for resource in unused], return_exceptions=True)

    async def release(self) -> None:
        """Release everything side by side, so that an outage delays `close` only once.

        What a block still works under is left to expire.
        """
        idle = self.open - self.blocks().keys()
        pending: list[Coroutine[Any, Any, Any]] = [resource.release() for resource in idle]
        if self._tasks:
            pending.append(asyncio.wait(set(self._tasks), timeout=CLEANUP_SECONDS))
        await asyncio.gather(*pending, return_exceptions=True)
        await cancel(*self._tasks, *self.renewals)


def runs(owner: object) -> bool:
    """Return whether a task or a thread still runs."""
    if isinstance(owner, threading.Thread):
        return owner.is_alive()
    return isinstance(owner, asyncio.Task) and not owner.done()


async def poll(condition: Callable[[], bool], seconds: float) -> bool:
    """Wait for a condition that no event reports. Return whether it holds."""
    until = now() + seconds
    while not condition() and now() < until:  # noqa: ASYNC110 - only at a shutdown
        await asyncio.sleep(POLL_SECONDS)
    return condition()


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
